/* Implements `synaxis promote`. This file commits a planned switch at the old cluster. The standby itself decides
 * whether it may be promoted (src/io/offline/archive_standby.c). */
#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/cluster/switch_checks.h"
#include "cli/commands.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"

#include <poll.h>

enum { POLL_MS = 50, NOTICE_MS = 3000, ARCHIVE_WAIT_MS = 10 * 60 * 1000 };

struct promoting {
    struct cli *cli;
    struct buf reply, error; /* The reply is the standby's latest. */
};

static int contact(struct promoting *p, const struct promotion *request)
{
    char *argv[8];
    int n = server_flags(p->cli, argv);
    buf_clear(&p->reply);
    return p->cli->offline->contact_standby(n, argv, request, &p->reply, &p->error);
}

/* Waits until the standby has replayed the seal of switch `id`, or with 0, the commit of any switch. */
static int await_mark(struct promoting *p, uint64_t id, uint64_t limit_ms)
{
    for (uint64_t waited_ms = 0;; waited_ms += POLL_MS) {
        int code = contact(p, NULL);
        slice_t status = buf_slice(&p->reply), problem = resp_field_text(status, "problem");
        if (code != CLI_OK || slice_ieq(resp_field_text(status, "switch"), "COMMITTED") ||
            (id != 0 && (uint64_t)resp_map_int(status, "switch_id") == id)) {
            return code;
        }
        if (waited_ms >= limit_ms) {
            buf_append_str(&p->error, "the switch has not reached the standby: ");
            buf_append_slice(&p->error, problem.len > 0 ? problem : SLICE_LIT("check the archiver, and try again"));
            return CLI_TIMEOUT;
        }
        if (waited_ms == NOTICE_MS && !p->cli->opt.quiet) {
            fputs("synaxis: waiting for the switch's final mark to arrive in the archive\n"
                  "  That needs the archiver. Until the commit, synaxis switch --abandon reopens the old cluster.\n",
                  p->cli->err);
        }
        poll(NULL, 0, POLL_MS);
    }
}

/* Checks without waiting for a seal. `client` is NULL if the old cluster cannot be asked. */
static int check_now(struct promoting *p, struct resp_client *client)
{
    struct switch_checks k = {.cli = p->cli};
    int code = contact(p, NULL);
    if (code != CLI_OK) {
        return code;
    }
    /* After the commit, a promotion no longer depends on the checks. */
    p->cli->opt.force |= slice_ieq(resp_field_text(buf_slice(&p->reply), "switch"), "COMMITTED");
    if (client != NULL) {
        checks_of_seal(&k);
        checks_of_archiver(&k, client);
        checks_of_credentials(&k, client);
    } else {
        buf_append_str(checks_add(&k, FINDING_NOT_CHECKED), p->cli->opt.old_cluster_stopped
                                                                ? "that the old cluster stays stopped"
                                                                : "the old cluster and its archiver: add --nodes");
        buf_append_str(checks_add(&k, FINDING_NOT_CHECKED),
                       "that REQUIREPASS, GATEWAY_SECRET and the CA are the old cluster's");
    }
    checks_of_standby(&k, buf_slice(&p->reply), 0, 0);
    return checks_report(&k);
}

static int check_before_commit(struct promoting *p, struct resp_client *client, uint64_t id, uint64_t limit_ms)
{
    struct switch_checks k = {.cli = p->cli};
    struct words w = WORDS("CLUSTER.SWITCH", "STATUS");
    slice_t reply;
    checks_of_standby(&k, buf_slice(&p->reply), id, p->cli->opt.force ? 0 : limit_ms);
    if (resp_map_int(buf_slice(&p->reply), "every_node") != 0 && !k.failed) {
        checks_of_archiver(&k, client); /* These machines learn of the commit from the archive. */
    }
    checks_of_credentials(&k, client);
    /* Another machine may have committed the switch meanwhile, and no longer answers once it is promoted. */
    if (k.failed && cli_ask(p->cli, client, &w, 0, &reply) == CLI_OK &&
        slice_ieq(resp_field_text(reply, "state"), "COMMITTED")) {
        buf_fini(&k.lines);
        return CLI_OK;
    }
    return checks_report(&k);
}

/* A commit cannot be undone, so it is sent only when the standby has verified all data up to the seal. */
static int commit_switch(struct promoting *p, struct resp_client *client, uint64_t *id)
{
    uint64_t limit_ms = p->cli->opt.timeout_given ? p->cli->opt.timeout_ms : ARCHIVE_WAIT_MS;
    struct words w = WORDS("CLUSTER.SWITCH", "STATUS");
    slice_t reply;
    int code = cli_ask(p->cli, client, &w, 0, &reply);
    if (code != CLI_OK) {
        return code;
    }
    slice_t state = resp_field_text(reply, "state"), cluster = resp_field_text(buf_slice(&p->reply), "old_cluster");
    if (resp_map_int(buf_slice(&p->reply), "replayed_until_ms") != 0 &&
        !slice_eq(cluster, resp_field_text(reply, "cluster"))) {
        buf_append_str(&p->error, "the standby follows the archive of another cluster: check --nodes");
        return CLI_FAILED;
    }
    bool is_committed = slice_ieq(state, "COMMITTED");
    if (p->cli->opt.check && is_committed &&
        resp_map_int(reply, "standby") != resp_map_int(buf_slice(&p->reply), "standby")) {
        buf_append_str(&p->error, "the switch was committed to another standby");
        return CLI_FAILED;
    }
    if (p->cli->opt.check) {
        return check_now(p, client);
    }
    if (!slice_ieq(state, "SEALING") && !slice_ieq(state, "SEALED") && !is_committed) {
        buf_append_str(&p->error, "the old cluster still serves clients: run synaxis switch there first");
        return CLI_FAILED;
    }
    *id = (uint64_t)resp_map_int(reply, "id");
    code = await_mark(p, *id, limit_ms);
    slice_t status = buf_slice(&p->reply);
    if (code == CLI_OK && resp_field_text(status, "problem").len > 0) {
        buf_append_str(&p->error, "the switch was not committed, because the standby has a problem: ");
        buf_append_slice(&p->error, resp_field_text(status, "problem"));
        return CLI_FAILED;
    }
    code = code == CLI_OK && !is_committed ? check_before_commit(p, client, *id, limit_ms) : code;
    w.v[1] = SLICE_LIT("COMMIT");
    words_number(&w, *id);
    words_number(&w, (uint64_t)resp_map_int(status, "standby"));
    words_bytes(&w, resp_field_text(status, "old_cluster"));
    code = code == CLI_OK ? cli_ask(p->cli, client, &w, 0, &reply) : code;
    return code == CLI_OK && resp_map_int(status, "every_node") != 0 ? await_mark(p, 0, limit_ms) : code;
}

static int prepare_switch(struct promoting *p, uint64_t *committed)
{
    struct resp_client client;
    int code = await_mark(p, 0, p->cli->opt.nodes != NULL ? 0 : p->cli->opt.timeout_ms);
    if (code != CLI_TIMEOUT && (code != CLI_OK || !p->cli->opt.check)) {
        return code;
    }
    buf_clear(&p->error);
    if (p->cli->opt.nodes == NULL) {
        return CLI_OK; /* The standby explains what is missing. */
    }
    code = cli_client(p->cli, &client);
    if (code == CLI_OK) {
        code = commit_switch(p, &client, committed);
        resp_client_fini(&client);
    }
    return code;
}

int cmd_promote(struct cli *c)
{
    const struct cli_options *o = &c->opt;
    struct promoting p = {.cli = c};
    struct promotion request = {.old_cluster_stopped = o->old_cluster_stopped,
                                .cluster_time = o->cluster_time,
                                .lock_pause_ms = o->lock_pause_ms};
    int code = CLI_USAGE;
    if (o->old_cluster_stopped && o->nodes != NULL) {
        buf_append_str(&p.error, "use --nodes for a planned switch, or --old-cluster-stopped after a disaster");
    } else if (o->old_cluster_stopped) {
        code = parse_until(c, &request.until_ms, &p.error);
        code = code == CLI_OK ? check_now(&p, NULL) : code;
    } else if (o->until != NULL || o->cluster_time != 0 || o->lock_pause_ms != CLI_UNSET) {
        buf_append_str(&p.error, "--until, --cluster-time and --lock-pause need --old-cluster-stopped");
    } else {
        code = o->check && o->nodes == NULL ? check_now(&p, NULL) : prepare_switch(&p, &request.committed_switch);
    }
    code = code == CLI_OK && !o->check ? contact(&p, &request) : code;
    if (code == CLI_OK && !o->check && !o->quiet) {
        fwrite(p.reply.ptr, 1, p.reply.len, c->out);
    } else if (p.error.len > 0) {
        fprintf(c->err, "synaxis: promote: %.*s\n", (int)p.error.len, (const char *)p.error.ptr);
    }
    buf_fini(&p.reply);
    buf_fini(&p.error);
    return code;
}
