/* Implements `synaxis status`: the verdict, the tables of nodes and groups, and --can-stop. survey.c collects the state
 * of the cluster, and status_check.c implements --check. */
#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/cluster/archive_status.h"
#include "cli/cluster/survey.h"
#include "cli/cluster/verdict.h"
#include "cli/commands.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_fields.h"

#include <inttypes.h>

enum { SURE_MS = 500, ADDRESS_BYTES = ENDPOINT_HOST_BYTES + 8 };

/* Returns the node's address for clients, which is empty if it is not known. */
static const char *resp_address(const struct member *m, char out[ADDRESS_BYTES])
{
    snprintf(out, ADDRESS_BYTES, "%s:%u", m->resp.host, m->resp.port);
    return m->resp.port != 0 ? out : "";
}

static const char *state_name(const struct member *m)
{
    if (m->state != NODE_UP) {
        return m->state == NODE_DOWN ? "down" : "cut off";
    }
    return m->removed ? "leaving" : m->not_ready[0] != '\0' ? "not ready" : "up";
}

static void number_cell(struct table *t, uint64_t value, const char *unit)
{
    if (value == VIEW_UNKNOWN) {
        table_cell(t, "?");
    } else {
        table_cell(t, "%" PRIu64 "%s", value, unit);
    }
}

/* "n1 n2:? n3:-12": the replicas, each with how far it is behind unless that is 0. */
static void replicas_cell(struct table *t, const struct group *g)
{
    struct buf text = {0};
    for (const struct replica *r = g->replicas; r < g->replicas + g->n_replicas; r++) {
        buf_printf(&text, "%s%s", text.len > 0 ? " " : "", r->node->id);
        if (g->by_leader && r->lag == VIEW_UNKNOWN) {
            buf_append_str(&text, ":?");
        } else if (g->by_leader && r->lag > 0) {
            buf_printf(&text, ":-%" PRIu64, r->lag);
        }
    }
    table_cell_text(t, buf_slice(&text));
    buf_fini(&text);
}

static void print_members(const struct cli *c, const struct view *view)
{
    struct table t;
    static const char *const titles[] = {"NODE", "STATE", "RESP", "LEADS", "SILENT", "VERSION", "SERVES"};
    uint32_t columns = view->typed ? 7 : 6;
    table_init(&t, columns + view->zoned);
    for (uint32_t i = 0; i < columns + view->zoned; i++) {
        table_cell(&t, "%s", i < columns ? titles[i] : "ZONE");
    }
    for (uint32_t i = 0; i < view->n_nodes; i++) {
        const struct member *m = &view->nodes[i];
        char address[ADDRESS_BYTES];
        if (m->removed && m->replicas == 0) {
            continue;
        }
        table_cell(&t, "%s", m->id);
        table_cell(&t, "%s", state_name(m));
        table_cell(&t, "%s", m->resp.port != 0 ? resp_address(m, address) : "?");
        table_cell(&t, "%u", m->leads);
        number_cell(&t, m->silent_ms, " ms");
        table_cell(&t, "%s", m->version[0] != '\0' ? m->version : "?");
        if (view->typed) {
            table_cell(&t, "%s", m->type[0] != '\0' ? m->type : "-");
        }
        if (view->zoned) {
            table_cell(&t, "%s", m->zone[0] != '\0' ? m->zone : "-");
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
        if (g->leader != NULL || g->unknown) {
            table_cell(&t, "%s", g->unknown ? "?" : g->leader->id);
        } else {
            table_cell(&t, "none%s%s", g->why[0] ? ": " : "", g->why);
        }
        number_cell(&t, g->term, "");
        number_cell(&t, g->commit, "");
        number_cell(&t, g->applied, "");
        number_cell(&t, g->worst_lag, "");
        replicas_cell(&t, g);
        if (view->typed) {
            table_cell(&t, "%s", g->serves);
        }
    }
    table_print(c, &t);
    table_fini(&t);
}

static void put_json_number(struct buf *b, const char *key, uint64_t value)
{
    resp_bulk_str(b, key);
    if (value == VIEW_UNKNOWN) {
        resp_null(b);
    } else {
        resp_u64(b, value);
    }
}

static void put_json_leaving(struct buf *b, const struct view *view)
{
    struct buf ids = {0};
    uint32_t count = 0;
    for (uint32_t i = view->n_members; i < view->n_nodes; i++) {
        if (view->nodes[i].replicas > 0) {
            resp_bulk_str(&ids, view->nodes[i].id);
            count++;
        }
    }
    resp_bulk_str(b, "leaving");
    resp_array(b, count);
    buf_append_slice(b, buf_slice(&ids));
    buf_fini(&ids);
}

static void put_json_gateways(struct buf *b, const struct gateway_totals *t)
{
    put_json_number(b, "gateways", t->linked);
    put_json_number(b, "gateways_not_reporting", t->not_reporting);
    put_json_number(b, "gateways_failed_requests", t->is_detailed ? t->failed_requests : VIEW_UNKNOWN);
    put_json_number(b, "gateways_broken_links", t->is_detailed ? t->broken_links : VIEW_UNKNOWN);
    put_json_number(b, "gateways_old_secret", t->is_detailed ? t->old_secret : VIEW_UNKNOWN);
    resp_field_str(b, "gateways_releases", t->releases);
}

static void print_json(const struct cli *c, const struct view *view, const char *verdict)
{
    struct buf b;
    buf_init(&b);
    struct tolerance tolerance;
    bool known = view_tolerance(view, &tolerance);
    resp_map(&b, 17);
    resp_field_str(&b, "verdict", verdict);
    put_json_number(&b, "nodes_up", view->n_up);
    put_json_number(&b, "groups_led", view->n_led);
    put_json_number(&b, "largest_lag", view->worst_lag);
    resp_field_str(&b, "keyspace", view->keyspace);
    put_json_gateways(&b, &view->gateways);
    put_json_number(&b, "node_failures_tolerated", known ? tolerance.nodes : VIEW_UNKNOWN);
    put_json_number(&b, "zone_failures_tolerated", known && view->zoned ? tolerance.zones : VIEW_UNKNOWN);
    resp_bulk_str(&b, "nodes");
    resp_array(&b, view->n_members);
    for (uint32_t i = 0; i < view->n_members; i++) {
        const struct member *m = &view->nodes[i];
        char address[ADDRESS_BYTES];
        struct buf problem = {0};
        resp_map(&b, 11);
        resp_field_str(&b, "id", m->id);
        resp_field_str(&b, "state", m->state == NODE_UP ? "up" : "down");
        resp_field_str(&b, "resp", resp_address(m, address));
        put_json_number(&b, "groups_led", m->leads);
        put_json_number(&b, "silent_ms", m->silent_ms);
        resp_field_str(&b, "version", m->version);
        put_json_number(&b, "cluster_version", m->cluster_version);
        resp_field_str(&b, "node_type", m->type);
        resp_field_str(&b, "peer", m->peer_address);
        resp_field_str(&b, "zone", m->zone);
        describe_node_problem(m, &problem);
        resp_field_bulk(&b, "problem", buf_slice(&problem));
        buf_fini(&problem);
    }
    put_json_leaving(&b, view);
    resp_bulk_str(&b, "archives");
    archive_status_put(view, &b);
    resp_bulk_str(&b, "groups");
    resp_array(&b, view->n_groups);
    for (uint32_t i = 0; i < view->n_groups; i++) {
        const struct group *g = &view->groups[i];
        resp_map(&b, 8);
        put_json_number(&b, "group", i);
        resp_field_str(&b, "leader", g->leader != NULL ? g->leader->id : "");
        put_json_number(&b, "term", g->term);
        put_json_number(&b, "commit_index", g->commit);
        put_json_number(&b, "applied_index", g->applied);
        put_json_number(&b, "lag", g->worst_lag);
        resp_field_str(&b, "why_no_leader", g->unknown ? "unknown: no replica answered" : g->why);
        resp_field_str(&b, "serves", g->serves);
    }
    output_json(c->out, buf_slice(&b));
    buf_fini(&b);
}

static void print_tolerance(const struct cli *c, const struct view *view)
{
    struct tolerance tolerance;
    struct buf text = {0};
    if (view_tolerance(view, &tolerance)) {
        tolerance_describe(tolerance, view->zoned, &text);
    } else {
        buf_append_str(&text, "an unknown number of failures");
    }
    fprintf(c->out, "The cluster now survives %.*s.%s\n", (int)text.len, (const char *)text.ptr, view->zoned ? "" : " No zones are set.");
    buf_fini(&text);
}

static void print_gateways(const struct cli *c, const struct gateway_totals *t)
{
    if (t->linked > 0 || t->failed_requests > 0) {
        fprintf(c->out, "Gateways: %" PRIu64 ". INFO synaxis at a member lists them.\n", t->linked);
    }
    if (t->releases[0] != '\0') {
        fprintf(c->out, "  By release: %s\n", t->releases);
    }
    if (t->failed_requests > 0) {
        fprintf(c->out, "  Failed requests: %" PRIu64 ", last reported %s\n", t->failed_requests, t->last_failure);
    }
    if (t->broken_links > 0) {
        fprintf(c->out, "  Broken links: %" PRIu64 "\n", t->broken_links);
    }
    if (t->old_secret > 0) {
        fprintf(c->out, "  Using GATEWAY_SECRET_OLD: %" PRIu64 "\n", t->old_secret);
    }
    if (t->not_reporting > 0) {
        fprintf(c->out, "  Not reporting their failures and links: %" PRIu64 "\n", t->not_reporting);
    }
}

static void print_view(const struct cli *c, const struct view *view)
{
    static const char *const words[] = {[HEALTH_OK] = "OK", [HEALTH_DEGRADED] = "DEGRADED", [HEALTH_NOT_SERVING] = "NOT SERVING", [HEALTH_UNKNOWN] = "UNKNOWN"};
    struct buf summary = {0};
    char verdict[8192];
    enum health health = view_health(view, &summary);
    snprintf(verdict, sizeof verdict, "%s: %.*s", words[health], (int)summary.len, (const char *)summary.ptr);
    buf_fini(&summary);
    if (c->opt.json) {
        print_json(c, view, verdict);
        return;
    }
    fprintf(c->out, "%s%s%s\n\n", c->color ? (health == HEALTH_OK ? "\033[32m" : "\033[31m") : "", verdict, c->color ? "\033[0m" : "");
    print_members(c, view);
    fputc('\n', c->out);
    print_groups(c, view);
    fputc('\n', c->out);
    struct buf archives = {0};
    if (archive_status_put(view, &archives) > 0) {
        output_reply(c, buf_slice(&archives));
        fputc('\n', c->out);
    }
    buf_fini(&archives);
    print_tolerance(c, view);
    print_gateways(c, &view->gateways);
    if (view->keyspace[0] != '\0') {
        fprintf(c->out, "KEYSPACE=%s\n", view->keyspace);
    }
}

static int show_once(struct cli *c, struct survey *s)
{
    bool answered = survey_take_settled(s);
    if (c->opt.watch && c->color && !c->opt.json) {
        fputs("\033[H\033[2J", c->out);
        fflush(c->out);
    }
    if (!answered) {
        return survey_failed(c, s);
    }
    print_view(c, &s->view);
    return s->view.n_led == s->view.n_groups ? CLI_OK : CLI_NO_QUORUM;
}

static int look_can_stop(struct cli *c, struct survey *s, struct buf *why)
{
    if (!survey_take_settled(s)) {
        return survey_failed(c, s);
    }
    const struct member *m = view_node(&s->view, c->opt.can_stop);
    if (m == NULL) {
        fprintf(c->err, "synaxis: --can-stop %s: no node of the cluster is called so; synaxis status lists them\n", c->opt.can_stop);
        return CLI_USAGE;
    }
    return can_stop(&s->view, m, why) ? CLI_OK : CLI_FAILED;
}

/* A yes is asked for twice: a node that has started a moment ago may not have told the leaders yet that its disk is empty. */
static int answer_can_stop(struct cli *c, struct survey *s)
{
    struct buf why = {0};
    int code = look_can_stop(c, s, &why);
    if (code == CLI_OK) {
        sleep_ms(SURE_MS);
        buf_clear(&why);
        code = look_can_stop(c, s, &why);
    }
    if (why.len > 0) {
        fwrite(why.ptr, 1, why.len, c->out);
    }
    buf_fini(&why);
    return code;
}

static int watch(struct cli *c, struct survey *s)
{
    for (;; sleep_ms(c->opt.interval_ms)) {
        show_once(c, s);
        if (fflush(c->out) != 0) {
            return CLI_FAILED;
        }
    }
}

int cmd_status(struct cli *c)
{
    struct survey *s;
    if (c->opt.check) {
        return status_check(c);
    }
    int code = survey_open(c, c->opt.timeout_ms, &s);
    if (code == CLI_OK) {
        code = c->opt.can_stop != NULL ? answer_can_stop(c, s) : c->opt.watch ? watch(c, s) : show_once(c, s);
        survey_close(s);
    }
    return code;
}
