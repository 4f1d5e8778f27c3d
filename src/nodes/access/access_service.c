/* The service that replicates users and their access rules (service.h). The user table is stored in group 0.
 *
 * A node without a replica of group 0 long-polls that group's leader. It sends the version that it has, and the leader
 * replies when the table has a different one. A change therefore reaches all nodes at once. */
#include "nodes/access/access_service.h"

#include "communication/resp.h"
#include "nodes/access/acl_update.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/auth/admission.h"
#include "nodes/node_state.h"
#include "nodes/services.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/config.h"
#include "utils/limits.h"

#include <stdlib.h>

/* How long a poll for the next table may wait, and the delay before a failed load or record of ACL_FILE is retried. */
enum { NEXT_TABLE_MS = 10000 };

/* --- The state machine */

static void *create(struct node *n, uint32_t group)
{
    (void)n, (void)group;
    struct access_machine *m = xcalloc(1, sizeof *m);
    return m;
}

static void destroy(void *m)
{
    access_machine_fini(m);
    free(m);
}

static uint64_t digest(const void *m)
{
    return ((const struct access_machine *)m)->digest;
}

static uint64_t snapshot_bytes(const void *m)
{
    return ((const struct access_machine *)m)->table.bytes;
}

static void begin_snapshot(void *m, struct buf *head, struct buf *files)
{
    (void)head, (void)files;
    access_machine_snapshot_begin(m);
}

static bool step_snapshot(void *m, size_t bytes, struct buf *out, uint8_t *id)
{
    *id = SERVICE_ACCESS;
    return access_machine_snapshot_step(m, bytes, out);
}

static void abort_snapshot(void *m)
{
    access_machine_snapshot_abort(m);
}

static bool restore_piece(void *m, uint8_t id, slice_t bytes)
{
    struct buf *b = &((struct access_machine *)m)->restored;
    buf_append_slice(b, bytes);
    return id == SERVICE_ACCESS && b->len <= 4 * (size_t)LIMIT_USERS_BYTES;
}

static bool restore_end(void *m)
{
    return access_machine_restore_end(m);
}

static bool is_ahead(const void *m, uint64_t index, uint64_t log_ms, uint64_t downtime_ms)
{
    (void)log_ms, (void)downtime_ms;
    return ((const struct access_machine *)m)->table.version > index;
}

static const struct machine_ops MACHINE = {
    .create = create,
    .free = destroy,
    .digest = digest,
    .state_hash = digest,
    .snapshot_bytes = snapshot_bytes,
    .snapshot_begin = begin_snapshot,
    .snapshot_step = step_snapshot,
    .snapshot_abort = abort_snapshot,
    .restore_piece = restore_piece,
    .restore_end = restore_end,
    .is_ahead = is_ahead,
};

/* --- Entries and queries */

/* Under PBFT, accepts any change that a node proposes under its own request ID. A faulty node can therefore do whatever
 * an administrator who connects to it could do. */
static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    struct reader r = reader_of(e->op);
    return g->id == 0 && origin_is(reader_u64(&r), e->origin) && r.ok;
}

/* Replies with 1 if the change was applied, and with 0 if the table had changed and the requester must start again. */
static void apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct request_id req;
    struct buf reply = {0};
    switch (access_machine_apply(g->machine[SERVICE_ACCESS], g->cluster_version, e->index, e->op, &req)) {
    case ACCESS_DONE:
        resp_int(&reply, 1);
        break;
    case ACCESS_CONFLICT:
        resp_int(&reply, 0);
        break;
    case ACCESS_TOO_LARGE:
        resp_error(
            &reply, "LIMIT",
            "the names and rules of all ACL users would exceed %d bytes: nothing was done; delete some users or rules",
            LIMIT_USERS_BYTES);
        break;
    case ACCESS_BAD:
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    group_send_result(n, g, req, buf_slice(&reply));
    buf_fini(&reply);
}

/* Records a peer's poll, to be answered when the table changes. It replaces the peer's earlier poll, which the peer has
 * abandoned. */
static void park_poll(struct access_node *state, node_id_t from, uint64_t req)
{
    uint32_t at = 0;
    while (at < state->n_waiting && state->waiting[at].from != from) {
        at++;
    }
    if (at < NODE_PEERS_MAX + LIMIT_GATEWAYS) {
        state->n_waiting += at == state->n_waiting;
        state->waiting[at].from = from;
        state->waiting[at].req = req;
    }
}

static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    const struct access_machine *m = g->machine[SERVICE_ACCESS];
    struct reader r = reader_of(buf_slice(&rd->query));
    reader_u8(&r);
    uint8_t query_kind = reader_u8(&r);
    uint64_t version = query_kind == ACCESS_NEXT || query_kind == ACCESS_CONFIRM ? reader_u64(&r) : 0;
    (void)kind;
    if (!reader_done(&r) || g->id != 0 || query_kind < ACCESS_READ || query_kind > ACCESS_CONFIRM) {
        return QUERY_UNKNOWN;
    }
    if (query_kind == ACCESS_NEXT && version == m->table.version && rd->from != 0) {
        park_poll(access_node(n), rd->from, rd->req);
        return QUERY_LATER;
    }
    bool unchanged = query_kind == ACCESS_CONFIRM && version == m->table.version;
    const struct access_table empty = {0};
    access_table_encode(unchanged ? &empty : &m->table, reply);
    return QUERY_DONE;
}

static struct reply_format reply_format(bool is_query, slice_t request)
{
    (void)request;
    return (struct reply_format){.text = is_query ? ACCESS_TABLE_FORMAT : NULL};
}

/* --- Long polls from nodes without a replica of group 0 */

static void reply_to_waiting(struct node *n)
{
    struct access_node *state = access_node(n);
    struct buf b = {0};
    access_table_encode(access_table_of(n), &b);
    for (uint32_t i = 0; i < state->n_waiting; i++) {
        reads_answer(n, state->waiting[i].req, state->waiting[i].from, reply_result(buf_slice(&b)));
    }
    state->n_waiting = 0;
    buf_fini(&b);
}

/* If this node no longer leads group 0, tells the peers whose polls wait here to send them to the new leader. */
static void leader_changed(struct node *n, struct node_group *g)
{
    struct access_node *state = access_node(n);
    for (uint32_t i = 0; g->id == 0 && !group_leads(g) && i < state->n_waiting; i++) {
        reads_redirect(n, state->waiting[i].req, state->waiting[i].from);
    }
    state->n_waiting = g->id == 0 && !group_leads(g) ? 0 : state->n_waiting;
}

void access_forget_peer(struct node *n, node_id_t peer)
{
    struct access_node *state = access_node(n);
    for (uint32_t i = 0; i < state->n_waiting; i++) {
        if (state->waiting[i].from == peer) {
            state->waiting[i] = state->waiting[--state->n_waiting];
            return;
        }
    }
}

static void on_poll_reply(struct node *n, struct request *r, struct reply a)
{
    (void)r;
    access_node(n)->poll_seq = 0;
    if (a.kind == REPLY_RESULT) {
        access_receive_table(n, a.bytes);
    }
}

static void request_next_table(struct node *n)
{
    struct access_node *state = access_node(n);
    struct request *r = request_new(n, 0, REQUEST_READ, true, on_poll_reply);
    r->wait_ms = state->has_received ? NEXT_TABLE_MS : 0;
    state->poll_seq = r->seq;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    buf_put_u8(&r->payload, state->has_received ? ACCESS_NEXT : ACCESS_READ);
    if (state->has_received) {
        buf_put_u64(&r->payload, state->received.version);
    }
    request_submit(n, r);
}

/* --- Seeding a new cluster from ACL_FILE */

enum { FOLLOWER_SEED_MS = 1000, TRANSIENT_RETRY_MS = 1000 };

/* Returns true if the error means that the cluster was unavailable, which says nothing about the file. */
static bool is_transient_error(slice_t error)
{
    enum error_word word;
    return error.len > 0 && error_find(error, &word) && word != ERROR_ERR && word != ERROR_LIMIT;
}

static void on_seeded(struct node *n, struct acl_update *e, slice_t error)
{
    bool is_lasting = error.len > 0 && !is_transient_error(error);
    if (error.len > 0) {
        node_log(n, is_lasting ? LOG_ERROR : LOG_WARN, ABOUT(AUDIT),
                 "ACL_FILE could not be loaded into the cluster; clients are refused until %s: %.*s",
                 is_lasting ? "you correct the file and restart this node" : "a retry succeeds", (int)error.len - 2,
                 (const char *)error.ptr);
    } else if (e->change.puts.n > 0) {
        node_log(n, LOG_INFO, ABOUT(AUDIT), "initialized the cluster with %u users from ACL_FILE",
                 e->change.puts.n - e->change.records_files);
    }
    /* Even after a success, the node waits for the file if another node has loaded it and this replica lags. */
    uint64_t delay_ms = is_lasting ? NEXT_TABLE_MS : TRANSIENT_RETRY_MS;
    access_node(n)->seed_retry_ms = access_awaits_file(n) ? n->now_ms + delay_ms : 0;
    access_node(n)->seeding = false;
}

/* The leader of group 0 loads its file at once. It may have none while the setting is added one node at a time, so any
 * other node loads its own after a delay. Only the first load takes effect. */
static bool may_seed(const struct node *n)
{
    const struct node_group *g = &n->groups[0];
    const struct freshness *f = &access_node(n)->freshness;
    return (group_is_primary(g) && g->ready) || (f->confirmed && n->now_ms >= f->confirmed_ms + FOLLOWER_SEED_MS);
}

static void seed_from_file(struct node *n)
{
    struct acl_update *e = acl_update_new(n, on_seeded);
    access_node(n)->seeding = true;
    e->change.kind = CHANGE_ALL;
    e->change.initial = true;
    buf_append_str(&e->change.file, "ACL_FILE");
    buf_put_bytes(&e->change.args, buf_slice(&n->opt.acl_file->text));
    acl_update_start(n, e);
}

/* --- Recording an ACL_FILE that the cluster does not know */

static void finish_record(struct node *n, slice_t error, bool is_transient)
{
    struct access_node *state = access_node(n);
    if (error.len == 0) {
        state->file_is_accepted = true;
        node_log(n, LOG_INFO, ABOUT(SETTINGS), "recorded ACL_FILE, so that later edits are noticed");
    } else if (!is_transient && access_file_is_edited(n)) {
        node_log(n, LOG_ERROR, ABOUT(SETTINGS), "clients are refused: " ADMISSION_FILE_EDITED);
    } else if (!access_file_is_recorded(n)) {
        node_log(n, LOG_WARN, ABOUT(SETTINGS), "ACL_FILE could not be recorded, which will be retried: %.*s",
                 (int)error.len, (const char *)error.ptr);
    }
    state->seed_retry_ms = error.len == 0 ? 0 : n->now_ms + (is_transient ? TRANSIENT_RETRY_MS : NEXT_TABLE_MS);
    state->seeding = false;
}

static void on_recorded(struct node *n, struct acl_update *e, slice_t error)
{
    (void)e;
    finish_record(n, error.len > 3 ? slice_of(error.ptr + 1, error.len - 3) : error, is_transient_error(error));
}

/* Reads ACL_FILE again, because it may have been saved, or edited and loaded, since the start. */
struct read_job {
    const struct node_acl_file *file;
    bool must_match, ok;
    struct buf text, why;
};

static void read_file(void *what)
{
    struct read_job *job = what;
    job->ok = job->file->read(job->file->path, &job->text, &job->why);
}

static void record_file(struct node *n, void *what)
{
    struct read_job *job = what;
    if (!job->ok) {
        finish_record(n, buf_slice(&job->why), false);
        return;
    }
    struct acl_update *e = acl_update_for_saved_file(n, buf_slice(&job->text), on_recorded);
    e->change.must_match = job->must_match;
    acl_update_start(n, e);
}

static void free_read_job(void *what)
{
    struct read_job *job = what;
    config_wipe(&job->text);
    buf_fini(&job->why);
    free(job);
}

/* A node that starts with an unknown file accepts it only if it has exactly the cluster's users. Cluster version 12 has
 * no record of the file, so a node that runs during the upgrade takes it as it is. */
static void check_file(struct node *n)
{
    struct access_node *state = access_node(n);
    bool is_upgraded =
        state->file_is_accepted && n->cluster_version >= FEATURE_REVOKED_PASSWORDS && !access_file_is_recorded(n);
    if (is_upgraded || (access_file_is_edited(n) && freshness_is_current(n))) {
        struct read_job *job = xmalloc(sizeof *job);
        *job = (struct read_job){.file = n->opt.acl_file, .must_match = !is_upgraded};
        state->seeding = true;
        node_work(n, &(struct node_work){read_file, record_file, free_read_job}, job);
    }
}

/* --- Calls from the node */

bool access_is_confirmed(const struct node *n)
{
    return n->opt.is_gateway ? freshness_is_current(n) : access_node(n)->freshness.confirmed && !access_awaits_file(n);
}

bool access_has_users(const struct node *n)
{
    return n->acl_version > 0 || access_table_of(n)->version > 0;
}

bool access_settings_lock_default(const struct node *n)
{
    return !access_node(n)->loaded || access_node(n)->default_locked;
}

void access_cron(struct node *n)
{
    const struct node_group *g = &n->groups[0];
    struct access_node *state = access_node(n);
    if (!floor_is_reached(n)) {
        return;
    }
    freshness_duty(n);
    if (state->poll_seq == 0 && !group_takes_part(n, g)) {
        request_next_table(n);
    }
    bool due = n->opt.acl_file != NULL && !state->seeding && n->now_ms >= state->seed_retry_ms;
    if (due && access_awaits_file(n) && may_seed(n)) {
        seed_from_file(n);
    } else if (due) {
        check_file(n);
    }
}

void access_turn(struct node *n)
{
    struct access_node *state = access_node(n);
    uint64_t before = state->version;
    access_refresh(n);
    if (freshness_turn(n)) {
        admission_rules_confirmed(n);
    }
    state->file_is_accepted |= state->version > 0 && freshness_is_current(n) && !access_file_is_edited(n);
    if (freshness_take_lapse(n)) {
        admission_rules_lapsed(n);
    }
    if (state->version != before && state->n_waiting > 0) {
        reply_to_waiting(n);
    }
    if (!list_empty(&state->updates)) {
        acl_updates_poll(n);
    }
}

static void close_service(struct node *n)
{
    acl_updates_free(n);
    accounts_close(n);
}

const struct service ACCESS_SERVICE = {
    .name = "access",
    .id = SERVICE_ACCESS,
    .machine = &MACHINE,
    .holds_settings = true,
    .node_bytes = sizeof(struct access_node),
    .open = accounts_open,
    .close = close_service,
    .leader_changed = leader_changed,
    .authorize = authorize,
    .apply = apply,
    .query = query,
    .reply_format = reply_format,
};
