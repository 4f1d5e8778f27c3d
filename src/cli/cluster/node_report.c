/* Fetches node reports (node_report.h). Each node gets a thread, so that the timeouts of unreachable nodes do not add
 * up. */
#include "cli/cluster/node_report.h"

#include "cli/node_release.h"
#include "communication/resp.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

struct query {
    struct node_report *report;
    struct resp_client client;
    uint64_t deadline_ms;
    pthread_t thread;
    bool threaded;
};

/* Stores the array that `command` returns in `out`. Returns false after recording the cause of a failure. */
static bool fetch_array(struct query *q, const char *command, struct buf *out)
{
    struct node_report *r = q->report;
    slice_t word = slice_str(command), reply;
    r->status = resp_call(&q->client, q->deadline_ms, &word, 1, &reply);
    if (r->status == CALL_OK && reply.ptr[0] == '*') {
        buf_append_slice(out, reply);
        return true;
    }
    buf_append_slice(&r->refusal, r->status == CALL_OK ? reply : buf_slice(&q->client.refusal));
    snprintf(r->why, sizeof r->why, "%s", q->client.why);
    return false;
}

/* Returns false if the node stopped answering. An error reply, such as NOPERM, only leaves the section out. */
static bool fetch_info(struct query *q, const char *section)
{
    struct node_report *r = q->report;
    slice_t command[] = {SLICE_LIT("INFO"), slice_str(section)}, reply;
    struct resp_value v;
    r->status = resp_call(&q->client, q->deadline_ms, command, 2, &reply);
    if (r->status != CALL_OK) {
        snprintf(r->why, sizeof r->why, "%s", q->client.why);
        return false;
    }
    struct reader in = reader_of(reply);
    if (resp_next(&in, &v) && v.type != RT_ERROR) {
        buf_append_slice(&r->info, v.str);
    }
    return true;
}

/* Returns true if the node's release is older than NODE_RELEASE_MIN. A user who may not run INFO sees that only from
 * the node's own row, which a gateway or a removed node does not have. */
static bool is_too_old(const struct node_report *r)
{
    char release[32];
    slice_t text = node_report_info(r, "synaxis_version");
    if (text.len > 0) {
        snprintf(release, sizeof release, "%.*s", (int)text.len, (const char *)text.ptr);
        return strverscmp(release, NODE_RELEASE_MIN) < 0;
    }
    struct reader rows = reader_of(buf_slice(&r->nodes));
    struct resp_value v;
    resp_next(&rows, &v);
    for (slice_t row; (row = resp_take_value(&rows)).len > 0;) {
        if (slice_eq(resp_field_text(row, "state"), SLICE_LIT("self"))) {
            return resp_map_get(row, "newest_version", &v) && v.num < NODE_VERSION_MIN;
        }
    }
    return false;
}

static void *run_query(void *arg)
{
    struct query *q = arg;
    struct node_report *r = q->report;
    r->answered = fetch_array(q, "CLUSTER.NODES", &r->nodes) && fetch_array(q, "CLUSTER.GROUPS", &r->groups) &&
                  fetch_info(q, "server") && fetch_info(q, "synaxis") && fetch_info(q, "databases") &&
                  fetch_info(q, "upgrade");
    r->is_too_old = r->answered && is_too_old(r);
    if (r->is_too_old) {
        r->answered = false;
        resp_error(&r->refusal, "ERR",
                   "the node at %s:%u runs a release before " NODE_RELEASE_MIN
                   ": use that release's synaxis, or stop all nodes and start them with this release",
                   r->endpoint.host, r->endpoint.port);
    }
    resp_client_fini(&q->client);
    return NULL;
}

void node_reports_fetch(struct node_report *reports, uint32_t n, struct resp_login login, uint64_t timeout_ms)
{
    struct query *queries = xcalloc(n, sizeof *queries);
    for (uint32_t i = 0; i < n; i++) {
        struct query *q = &queries[i];
        q->report = &reports[i];
        q->deadline_ms = now_ms() + timeout_ms;
        resp_client_init(&q->client, &reports[i].endpoint, 1, login);
        q->threaded = i + 1 < n && pthread_create(&q->thread, NULL, run_query, q) == 0;
        if (!q->threaded) {
            run_query(q);
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        if (queries[i].threaded) {
            pthread_join(queries[i].thread, NULL);
        }
    }
    free(queries);
}

void node_report_fini(struct node_report *r)
{
    buf_fini(&r->nodes);
    buf_fini(&r->groups);
    buf_fini(&r->info);
    buf_fini(&r->refusal);
}

bool node_report_is_stopped(const struct node_report *r)
{
    return !r->answered && r->refusal.len == 0 && strstr(r->why, strerror(ECONNREFUSED)) != NULL;
}

slice_t node_report_info(const struct node_report *r, const char *name)
{
    char key[64];
    size_t len = (size_t)snprintf(key, sizeof key, "\n%s:", name);
    const uint8_t *at = r->info.len > 0 ? memmem(r->info.ptr, r->info.len, key, len) : NULL;
    if (at == NULL) {
        return SLICE_NONE;
    }
    at += len;
    const uint8_t *end = memchr(at, '\r', (size_t)(r->info.ptr + r->info.len - at));
    return end != NULL ? slice_of(at, (size_t)(end - at)) : SLICE_NONE;
}

slice_t info_field(slice_t line, const char *prefix)
{
    const uint8_t *at = line.len > 0 ? memmem(line.ptr, line.len, prefix, strlen(prefix)) : NULL;
    size_t len = 0;
    at = at != NULL ? at + strlen(prefix) : NULL;
    while (at != NULL && at[len] != ',' && at[len] != '\r') {
        len++;
    }
    return slice_of(at, len);
}
