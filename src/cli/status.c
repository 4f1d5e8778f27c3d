/* synaxis status: which nodes are up, who leads each group, how far everybody is, and one sentence of verdict.
 *
 * Not here: metrics, /health. Members come from the first node that answers; each member that is up is then asked itself, and a
 * group is shown as its own leader sees it, since only a leader knows how far its followers are. Who leads says so itself: what others believe of a leader may be long
 * over, and counts only when that node is up and cannot be asked from here. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/status.h"
#include "communication/resp.h"
#include "utils/config.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

enum { GROUPS_SHOWN_MAX = 4096, SURE_MS = 500 };

static void copy_text(slice_t map, const char *key, char *out, size_t size)
{
    struct resp_value v;
    out[0] = '\0';
    if (resp_map_get(map, key, &v)) {
        snprintf(out, size, "%.*s", (int)(v.str.len < size ? v.str.len : size - 1), (const char *)v.str.ptr);
    }
}

static uint64_t number(slice_t map, const char *key)
{
    struct resp_value v;
    return resp_map_get(map, key, &v) && v.type == RT_INT && v.num > 0 ? (uint64_t)v.num : 0;
}

/* The next whole value at r, as bytes. */
static slice_t take_value(struct reader *r)
{
    const uint8_t *start = r->p;
    return resp_skip(r) ? slice_of(start, (size_t)(r->p - start)) : SLICE_NONE;
}

static uint32_t open_array(slice_t reply, struct reader *r)
{
    struct resp_value v;
    *r = reader_of(reply);
    return resp_next(r, &v) && v.type == RT_ARRAY ? v.count : 0;
}

/* Programs that do not say it serve everything. */
static bool is_typed(slice_t map, const char *key)
{
    struct resp_value v;
    return resp_map_get(map, key, &v) && !slice_eq(v.str, slice_str(setting_table[SETTING_NODE_TYPE].fallback));
}

static void read_member(struct view *view, slice_t map)
{
    if (view->n_members == ENDPOINTS_MAX) {
        return;
    }
    struct member *m = &view->members[view->n_members++];
    uint64_t port = number(map, "resp_port");
    copy_text(map, "id", m->id, sizeof m->id);
    copy_text(map, "state", m->state, sizeof m->state);
    copy_text(map, "node_type", m->type, sizeof m->type);
    view->typed |= is_typed(map, "node_type");
    copy_text(map, "client_host", m->resp.host, sizeof m->resp.host);
    m->silent_ms = number(map, "silent_ms");
    m->has_endpoint = m->resp.host[0] != '\0' && port > 0 && port < 65536;
    m->resp.port = (uint16_t)port;
    if (m->has_endpoint) {
        char host[ENDPOINT_HOST_BYTES];
        memcpy(host, m->resp.host, sizeof host);
        snprintf(m->address, sizeof m->address, "%s:%u", host, m->resp.port);
    } else {
        copy_text(map, "address", m->address, sizeof m->address);
    }
}

/* A node that is stopped takes connections and never answers: then the next one is asked. Each but the last has its share of the time. */
static int ask_for_members(struct cli *c, struct resp_client *client, slice_t *reply)
{
    slice_t command = SLICE_LIT("CLUSTER.NODES");
    enum call_status status = CALL_TIMEOUT;
    uint64_t begun_ms = now_ms();
    for (uint32_t left = client->n_endpoints; left > 0 && status == CALL_TIMEOUT; left--) {
        uint64_t share_ms = left > 1 ? c->opt.timeout_ms / client->n_endpoints : c->opt.timeout_ms;
        status = resp_call(client, now_ms() + share_ms, &command, 1, reply);
    }
    if (status != CALL_OK) {
        return cli_no_answer(c, client, status, now_ms() - begun_ms);
    }
    return resp_error_word(*reply).len > 0 ? cli_refused(c, *reply) : CLI_OK;
}

static int read_members(struct cli *c, struct resp_client *client, struct view *view)
{
    struct reader r;
    slice_t reply;
    int code = ask_for_members(c, client, &reply);
    uint32_t n = code == CLI_OK ? open_array(reply, &r) : 0;
    for (uint32_t i = 0; i < n; i++) {
        read_member(view, take_value(&r));
    }
    return code;
}

static void take_replica(struct replica *r, slice_t row, const char *id, const char *state, uint64_t lag)
{
    enum { LAG_MAX = 1000 }; /* as /readyz has it */
    char kind[16];
    copy_text(row, "kind", kind, sizeof kind);
    snprintf(r->id, sizeof r->id, "%.63s", id);
    r->lag = lag;
    r->voter = strcmp(kind, "voter") == 0;
    r->behind = lag > LAG_MAX || strcmp(state, "snapshot") == 0 || strcmp(state, "readback") == 0 || strcmp(state, "LOST") == 0;
}

/* "n1 n2 n3:-12": the replicas, each with how far it is behind when it is. */
static void read_replicas(struct group *g, slice_t map)
{
    struct resp_value v;
    struct reader r = reader_of(map);
    size_t used = 0;
    g->worst_lag = 0;
    g->replicas[0] = '\0';
    if (!resp_next(&r, &v)) {
        return;
    }
    for (uint32_t i = 0; i < v.count; i++) {
        slice_t key = take_value(&r), value = take_value(&r);
        struct reader k = reader_of(key), list;
        struct resp_value name;
        if (!resp_next(&k, &name) || !slice_eq(name.str, SLICE_LIT("replicas"))) {
            continue;
        }
        for (uint32_t n = open_array(value, &list); n > 0; n--) {
            slice_t one = take_value(&list);
            char id[80], state[16];
            copy_text(one, "id", id, sizeof id);
            copy_text(one, "state", state, sizeof state);
            uint64_t match = number(one, "match");
            uint64_t lag = g->by_leader && strcmp(state, "self") != 0 && strcmp(id, g->leader) != 0 && g->commit > match ? g->commit - match : 0;
            g->worst_lag = lag > g->worst_lag ? lag : g->worst_lag;
            if (g->n_all < REPLICAS_MAX) {
                take_replica(&g->all[g->n_all++], one, id, state, lag);
            }
            int len = snprintf(g->replicas + used, sizeof g->replicas - used, lag > 0 ? "%s%s:-%" PRIu64 : "%s%s", used ? " " : "", id, lag);
            used = used + (size_t)len < sizeof g->replicas ? used + (size_t)len : sizeof g->replicas - 1;
        }
    }
}

static void read_group(struct view *view, struct member *asked, slice_t map)
{
    uint64_t id = number(map, "group");
    char role[16];
    if (id >= view->n_groups) {
        return;
    }
    struct group *g = &view->groups[id];
    copy_text(map, "role", role, sizeof role);
    if (asked != NULL && strcmp(role, "VIEW_CHANGE") == 0) {
        asked->changing_view = true;
    }
    bool by_leader = strcmp(role, "LEADER") == 0 || strcmp(role, "PRIMARY") == 0;
    uint64_t term = number(map, "term");
    bool better = by_leader != g->by_leader ? by_leader : term > g->term; /* what a leader says stands, unless one of a later term says otherwise */
    if (g->known && !better) {
        return;
    }
    *g = (struct group){.id = id, .known = true, .by_leader = by_leader, .term = term};
    memcpy(g->role, role, sizeof role);
    copy_text(map, "leader", g->leader, sizeof g->leader);
    copy_text(map, "why_no_leader", g->why, sizeof g->why);
    copy_text(map, "serves", g->serves, sizeof g->serves);
    g->by_replica = by_leader || strcmp(role, "NONE") != 0;
    g->commit = number(map, "commit_index");
    g->applied = number(map, "applied_index");
    g->last = number(map, "last_index");
    read_replicas(g, map);
}

static bool grow_groups(struct view *view, uint32_t n)
{
    if (n > view->n_groups && n <= GROUPS_SHOWN_MAX) {
        struct group *grown = realloc(view->groups, n * sizeof *grown);
        if (grown == NULL) {
            return false;
        }
        memset(grown + view->n_groups, 0, (n - view->n_groups) * sizeof *grown);
        view->groups = grown;
        view->n_groups = n;
    }
    return true;
}

static bool read_groups(struct cli *c, struct resp_client *client, struct view *view, struct member *asked)
{
    slice_t command = SLICE_LIT("CLUSTER.GROUPS"), reply;
    struct reader r;
    if (resp_call(client, now_ms() + c->opt.timeout_ms, &command, 1, &reply) != CALL_OK) {
        return false;
    }
    uint32_t n = open_array(reply, &r);
    if (n == 0 || !grow_groups(view, n)) {
        return false;
    }
    for (uint32_t i = 0; i < n; i++) {
        slice_t row = take_value(&r);
        read_group(view, asked, row);
        if (view->keyspace[0] == '\0' || strcmp(view->keyspace, "pending") == 0) {
            copy_text(row, "keyspace", view->keyspace, sizeof view->keyspace);
        }
    }
    return true;
}

/* Which program a member runs: it alone knows. */
static void read_version(struct cli *c, struct resp_client *client, struct member *m)
{
    static const char field[] = "synaxis_version:";
    slice_t command[] = {SLICE_LIT("INFO"), SLICE_LIT("server")}, reply;
    struct resp_value v = {0};
    if (resp_call(client, now_ms() + c->opt.timeout_ms, command, 2, &reply) != CALL_OK) {
        return;
    }
    struct reader r = reader_of(reply);
    const uint8_t *at = resp_next(&r, &v) && v.str.len > 0 ? memmem(v.str.ptr, v.str.len, field, sizeof field - 1) : NULL;
    if (at != NULL) {
        at += sizeof field - 1;
        size_t left = (size_t)(v.str.ptr + v.str.len - at), n = 0;
        while (n < left && n + 1 < sizeof m->version && at[n] > ' ') {
            m->version[n] = (char)at[n];
            n++;
        }
    }
}

static void ask_member(struct cli *c, struct view *view, struct member *m, struct resp_login login)
{
    struct resp_client one;
    if (!m->has_endpoint) {
        return;
    }
    resp_client_init(&one, &m->resp, 1, login);
    m->answered = read_groups(c, &one, view, m);
    if (m->answered) {
        read_version(c, &one, m);
    }
    resp_client_fini(&one);
}

struct member *view_member(struct view *view, const char *id)
{
    for (uint32_t i = 0; i < view->n_members; i++) {
        if (strcmp(view->members[i].id, id) == 0) {
            return &view->members[i];
        }
    }
    return NULL;
}

/* Takes away a leader that is none, and counts whom each member leads. One that is no member was removed, and leads until its groups have moved. */
static void settle_leader(struct view *view, struct group *g)
{
    struct member *m = view_member(view, g->leader);
    bool unasked = m == NULL ? g->leader[0] != '\0' : !m->answered && strcmp(m->state, "down") != 0;
    if (!g->by_leader && !(g->by_replica && unasked)) {
        if (g->leader[0] != '\0') {
            snprintf(g->why, sizeof g->why, "%s %s", g->leader, m != NULL && m->answered ? "does not lead it any more" : "is down");
        }
        g->leader[0] = '\0';
    } else if (m != NULL) {
        m->leads++;
    }
}

static void judge(struct view *view)
{
    uint32_t leaderless = 0;
    const char *not_voting = NULL;
    for (uint32_t i = 0; i < view->n_members; i++) {
        view->n_up += strcmp(view->members[i].state, "down") != 0;
        not_voting = view->members[i].changing_view ? view->members[i].id : not_voting;
    }
    for (uint32_t i = 0; i < view->n_groups; i++) {
        struct group *g = &view->groups[i];
        settle_leader(view, g);
        view->n_led += g->known && g->leader[0] != '\0';
        leaderless += !g->known || g->leader[0] == '\0';
        view->worst_lag = g->worst_lag > view->worst_lag ? g->worst_lag : view->worst_lag;
    }
    snprintf(view->verdict, sizeof view->verdict, "%s: %u of %u nodes up, %u of %u groups have a leader, largest lag %" PRIu64 " entries",
             leaderless > 0 || view->n_groups == 0 ? "NOT SERVING"
             : view->n_up < view->n_members        ? "DEGRADED"
             : not_voting != NULL                  ? "DEGRADED"
                                                   : "OK",
             view->n_up, view->n_members, view->n_led, view->n_groups, view->worst_lag);
    if (not_voting != NULL) {
        size_t used = strlen(view->verdict);
        snprintf(view->verdict + used, sizeof view->verdict - used, "; %s waits for a view and does not vote",
                 not_voting);
    }
}

static struct member *member_asked_first(struct view *view)
{
    for (uint32_t i = 0; i < view->n_members; i++) {
        if (strcmp(view->members[i].state, "self") == 0) {
            return &view->members[i];
        }
    }
    return NULL;
}

static int look(struct cli *c, struct view *view)
{
    struct resp_client client;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    code = read_members(c, &client, view);
    if (code == CLI_OK) {
        bool answered = read_groups(c, &client, view, member_asked_first(view));
        for (uint32_t i = 0; i < view->n_members; i++) {
            struct member *m = &view->members[i];
            m->answered = answered && strcmp(m->state, "self") == 0;
            if (m->answered) {
                read_version(c, &client, m);
            }
            if (strcmp(m->state, "up") == 0) {
                ask_member(c, view, m, client.login);
            }
        }
        judge(view);
    }
    resp_client_fini(&client);
    return code;
}

static void print_members(const struct cli *c, const struct view *view)
{
    struct table t;
    static const char *const titles[] = {"NODE", "STATE", "RESP", "LEADS", "SILENT", "VERSION", "SERVES"};
    uint32_t columns = view->typed ? 7 : 6;
    table_init(&t, columns);
    for (uint32_t i = 0; i < columns; i++) {
        table_cell(&t, "%s", titles[i]);
    }
    for (uint32_t i = 0; i < view->n_members; i++) {
        const struct member *m = &view->members[i];
        table_cell(&t, "%s", m->id);
        table_cell(&t, "%s", strcmp(m->state, "self") == 0 ? "up" : m->state);
        table_cell(&t, "%s", m->address);
        table_cell(&t, "%" PRIu64, m->leads);
        table_cell(&t, "%" PRIu64 " ms", m->silent_ms);
        table_cell(&t, "%s", m->version[0] != '\0' ? m->version : "-");
        if (view->typed) {
            table_cell(&t, "%s", m->type[0] != '\0' ? m->type : "-");
        }
    }
    table_print(c, &t);
    table_fini(&t);
}

static void print_groups(const struct cli *c, const struct view *view)
{
    struct table t;
    static const char *const titles[] = {"GROUP", "LEADER", "TERM", "COMMIT", "APPLIED", "LAG", "REPLICAS", "SERVES"};
    uint32_t columns = view->typed ? 8 : 7;
    table_init(&t, columns);
    for (uint32_t i = 0; i < columns; i++) {
        table_cell(&t, "%s", titles[i]);
    }
    for (uint32_t i = 0; i < view->n_groups; i++) {
        const struct group *g = &view->groups[i];
        table_cell(&t, "%u", i);
        table_cell(&t, "%s%s%s", g->leader[0] ? g->leader : "none", g->leader[0] || !g->why[0] ? "" : ": ", g->leader[0] ? "" : g->why);
        table_cell(&t, "%" PRIu64, g->term);
        table_cell(&t, "%" PRIu64, g->commit);
        table_cell(&t, "%" PRIu64, g->applied);
        table_cell(&t, "%" PRIu64, g->worst_lag);
        table_cell(&t, "%s", g->replicas);
        if (view->typed) {
            table_cell(&t, "%s", g->serves);
        }
    }
    table_print(c, &t);
    table_fini(&t);
}

static void put_json_text(struct buf *b, const char *key, const char *value)
{
    resp_bulk_str(b, key);
    resp_bulk_str(b, value);
}

static void put_json_number(struct buf *b, const char *key, uint64_t value)
{
    resp_bulk_str(b, key);
    resp_u64(b, value);
}

static void print_json(const struct cli *c, const struct view *view)
{
    struct buf b;
    buf_init(&b);
    resp_map(&b, 7);
    put_json_text(&b, "verdict", view->verdict);
    put_json_number(&b, "nodes_up", view->n_up);
    put_json_number(&b, "groups_led", view->n_led);
    put_json_number(&b, "largest_lag", view->worst_lag);
    put_json_text(&b, "keyspace", view->keyspace);
    resp_bulk_str(&b, "nodes");
    resp_array(&b, view->n_members);
    for (uint32_t i = 0; i < view->n_members; i++) {
        const struct member *m = &view->members[i];
        resp_map(&b, 7);
        put_json_text(&b, "id", m->id);
        put_json_text(&b, "state", strcmp(m->state, "self") == 0 ? "up" : m->state);
        put_json_text(&b, "resp", m->address);
        put_json_number(&b, "groups_led", m->leads);
        put_json_number(&b, "silent_ms", m->silent_ms);
        put_json_text(&b, "version", m->version);
        put_json_text(&b, "node_type", m->type);
    }
    resp_bulk_str(&b, "groups");
    resp_array(&b, view->n_groups);
    for (uint32_t i = 0; i < view->n_groups; i++) {
        const struct group *g = &view->groups[i];
        resp_map(&b, 8);
        put_json_number(&b, "group", i);
        put_json_text(&b, "leader", g->leader);
        put_json_number(&b, "term", g->term);
        put_json_number(&b, "commit_index", g->commit);
        put_json_number(&b, "applied_index", g->applied);
        put_json_number(&b, "lag", g->worst_lag);
        put_json_text(&b, "why_no_leader", g->why);
        put_json_text(&b, "serves", g->serves);
    }
    output_json(c->out, buf_slice(&b));
    buf_fini(&b);
}

static void print_view(const struct cli *c, const struct view *view)
{
    if (c->opt.json) {
        print_json(c, view);
        return;
    }
    bool good = strncmp(view->verdict, "OK", 2) == 0;
    fprintf(c->out, "%s%s%s\n\n", c->color ? (good ? "\033[32m" : "\033[31m") : "", view->verdict, c->color ? "\033[0m" : "");
    print_members(c, view);
    fputc('\n', c->out);
    print_groups(c, view);
    if (view->keyspace[0] != '\0') {
        fprintf(c->out, "\nKEYSPACE=%s\n", view->keyspace);
    }
    for (uint32_t i = 0; i < view->n_groups; i++) {
        const char *serves = view->groups[i].serves;
        if (strstr(serves, "queue_node") != NULL && strstr(serves, "cache_node") == NULL) {
            fputs("NODE_TYPE keeps the queue apart from the cache, so streams stay outside the key table, also after "
                  "CLUSTER.UPGRADE\n",
                  c->out);
            break;
        }
    }
}

static int show_once(struct cli *c)
{
    struct view *view = calloc(1, sizeof *view);
    if (view == NULL) {
        return CLI_FAILED;
    }
    int code = look(c, view);
    if (code == CLI_OK) {
        print_view(c, view);
        code = view->n_groups > 0 && view->n_led == view->n_groups ? CLI_OK : CLI_NO_QUORUM;
    }
    free(view->groups);
    free(view);
    return code;
}

static int look_can_stop(struct cli *c, struct buf *why)
{
    struct view *view = calloc(1, sizeof *view);
    if (view == NULL) {
        return CLI_FAILED;
    }
    int code = look(c, view);
    const struct member *m = view_member(view, c->opt.can_stop);
    if (code == CLI_OK && m == NULL && is_leaving(view, c->opt.can_stop, why)) {
        code = CLI_FAILED;
    } else if (code == CLI_OK && m == NULL) {
        fprintf(c->err, "synaxis: --can-stop %s: no node of the cluster is called so; synaxis status lists them\n", c->opt.can_stop);
        code = CLI_USAGE;
    } else if (code == CLI_OK) {
        code = can_stop(view, m, why) ? CLI_OK : CLI_FAILED;
    }
    free(view->groups);
    free(view);
    return code;
}

/* A yes is asked for twice: a node that has started a moment ago may not have told the leaders yet that its disk is empty. */
static int answer_can_stop(struct cli *c)
{
    struct buf why = {0};
    int code = look_can_stop(c, &why);
    if (code == CLI_OK) {
        nanosleep(&(struct timespec){.tv_nsec = SURE_MS * 1000000}, NULL);
        buf_clear(&why);
        code = look_can_stop(c, &why);
    }
    fwrite(why.ptr, 1, why.len, c->out);
    buf_fini(&why);
    return code;
}

int cmd_status(struct cli *c)
{
    if (c->opt.can_stop != NULL) {
        return answer_can_stop(c);
    }
    if (!c->opt.watch) {
        return show_once(c);
    }
    for (;;) {
        if (c->color && !c->opt.json) {
            fputs("\033[H\033[2J", c->out);
        }
        show_once(c);
        if (fflush(c->out) != 0) {
            return CLI_FAILED;
        }
        struct timespec t = {.tv_sec = (time_t)(c->opt.interval_ms / 1000), .tv_nsec = (long)(c->opt.interval_ms % 1000 * 1000000)};
        nanosleep(&t, NULL);
    }
}
