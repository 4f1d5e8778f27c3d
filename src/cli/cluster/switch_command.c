/* Implements `synaxis switch`. The cluster carries out each step by itself, so the command only requests it and waits,
 * and may be interrupted or repeated. */
#include "cli/cli.h"
#include "cli/cluster/switch_checks.h"
#include "cli/commands.h"
#include "client/system.h"
#include "communication/resp_fields.h"
#include "utils/restore_options.h"

#include <inttypes.h>
#include <stdlib.h>

enum { WAIT_DEFAULT_MS = 60000, POLL_MS = 50 };

struct switch_run {
    struct cli *c;
    struct resp_client client;
    uint64_t until_ms;
    slice_t reply;      /* The last reply, which belongs to the client. */
    char id[24];        /* The ID of the switch in that reply. */
    bool has_abandoned; /* --abandon found a switch in progress. */
};

/* Sends a subcommand until a node answers it, and returns an exit code. Only COMMIT has a `standby`. */
static int ask(struct switch_run *run, const char *subcommand, const char *standby)
{
    const slice_t argv[] = {SLICE_LIT("CLUSTER.SWITCH"), slice_str(subcommand), slice_str(run->id),
                            standby != NULL ? slice_str(standby) : SLICE_NONE};
    struct resp_value id;
    int code = cli_ask_on(run->c, &run->client, argv, standby != NULL ? 4 : 2, 0, run->until_ms, &run->reply);
    if (code == CLI_OK && resp_map_get(run->reply, "id", &id)) {
        snprintf(run->id, sizeof run->id, "%" PRId64, id.num);
    }
    return code;
}

static bool state_is(const struct switch_run *run, const char *state)
{
    return slice_eq(resp_field_text(run->reply, "state"), slice_str(state));
}

static int await_completion(struct switch_run *run)
{
    int code = CLI_OK;
    while (code == CLI_OK && (state_is(run, "sealing") || state_is(run, "abandoning"))) {
        if (now_ms() >= run->until_ms) {
            fprintf(run->c->err,
                    "synaxis: switch: timed out: switch %s is still being %s, and clients are refused\n"
                    "  Every group needs a leader, and sealing with CACHE_WRITE_POLICY=back needs every member.\n"
                    "  See synaxis status. The cluster keeps trying, and synaxis switch --abandon reopens it.\n",
                    run->id, state_is(run, "sealing") ? "sealed" : "abandoned");
            return CLI_TIMEOUT;
        }
        sleep_ms(POLL_MS);
        code = ask(run, "STATUS", NULL);
    }
    return code;
}

static int report(const struct switch_run *run)
{
    struct cli *c = run->c;
    if (c->opt.abandon ? !state_is(run, "none") : !state_is(run, "sealed") && !state_is(run, "committed")) {
        fprintf(c->err, "synaxis: switch: %s\n",
                c->opt.abandon ? "another switch has begun meanwhile, so the cluster is sealed again"
                               : "no switch has begun, or it was abandoned: begin one with synaxis switch");
        return CLI_FAILED;
    }
    if (c->opt.json) {
        cli_show(c, run->reply);
    } else if (run->has_abandoned) {
        fprintf(c->out, "switch %s is abandoned: the cluster serves clients again\n", run->id);
    } else if (c->opt.abandon) {
        fputs("no switch is in progress: the cluster serves clients\n", c->out);
    } else if (state_is(run, "sealed")) {
        fprintf(c->out, "switch %s is sealed: promote the standby, or run synaxis switch --abandon\n", run->id);
    } else {
        fprintf(c->out, "switch %s is committed: this cluster never serves clients again\n", run->id);
    }
    return CLI_OK;
}

static int check(struct switch_run *run)
{
    struct switch_checks k = {.cli = run->c};
    uint64_t began_ms = now_ms();
    if (state_is(run, "none") && run->c->opt.commit) {
        return report(run);
    }
    if (!run->c->opt.commit) {
        checks_of_seal(&k);
    }
    checks_of_archiver(&k, &run->client);
    buf_append_str(checks_add(&k, FINDING_NOT_CHECKED),
                   "the standby's machines, memory, shards, secrets and CA: synaxis promote --check does that there");
    run->until_ms += now_ms() - began_ms;
    return checks_report(&k);
}

static int carry_out(struct switch_run *run)
{
    const struct cli *c = run->c;
    int code = ask(run, c->opt.abandon ? "ABANDON" : c->opt.commit ? "STATUS" : "BEGIN", NULL);
    run->has_abandoned = code == CLI_OK && c->opt.abandon && state_is(run, "abandoning");
    code = code == CLI_OK ? await_completion(run) : code;
    if (code == CLI_OK && c->opt.commit && !state_is(run, "none")) {
        code = ask(run, "COMMIT", c->argv[0]);
    }
    return code == CLI_OK ? report(run) : code;
}

int cmd_switch(struct cli *c)
{
    if (c->opt.abandon && c->opt.check) {
        fputs("synaxis: switch: --abandon has no checks, so leave out --check\n", c->err);
        return CLI_USAGE;
    }
    if ((c->opt.abandon && c->opt.commit) || c->opt.commit != (c->argc == 1)) {
        fputs("synaxis: switch: give either --abandon, or --commit with the ID that the standby prints, or neither\n",
              c->err);
        return CLI_USAGE;
    }
    if (c->opt.commit && strtoull(c->argv[0], NULL, 10) % STANDBY_NUMBER_FACTOR != 0) {
        fprintf(c->err, "synaxis: switch: %s is not the ID of a standby: copy it from synaxis inspect DATA_DIR there\n",
                c->argv[0]);
        return CLI_USAGE;
    }
    struct switch_run run = {.c = c,
                             .until_ms = now_ms() + (c->opt.timeout_given ? c->opt.timeout_ms : WAIT_DEFAULT_MS)};
    int code = cli_client(c, &run.client);
    if (code != CLI_OK) {
        return code;
    }
    code = c->opt.abandon ? CLI_OK : ask(&run, "STATUS", NULL);
    if (code == CLI_OK && !c->opt.abandon) {
        bool is_repeated =
            state_is(&run, "committed") || (!c->opt.commit && (state_is(&run, "sealing") || state_is(&run, "sealed")));
        code = is_repeated && !c->opt.check ? CLI_OK : check(&run);
    }
    code = code == CLI_OK && !c->opt.check ? carry_out(&run) : code;
    resp_client_fini(&run.client);
    return code;
}
