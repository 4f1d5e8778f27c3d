/* Implements SELECT, WAIT, WAITAOF and PUBSUB for scripts (script_stand_ins.h). Everything here is deterministic. */
#include "nodes/replicated/engine/script_stand_ins.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/receiver_counts.h"
#include "utils/database.h"
#include "utils/number.h"

static void select_command(struct command_context *c)
{
    int64_t database;
    if (!command_int(c, c->argv[1], &database)) {
        return;
    }
    if (database < 0 || database >= DATABASES) {
        command_error(c, "ERR", "DB index is out of range");
    } else if (database != c->db) {
        command_error(c, "ERR", "a script cannot use another database: SELECT it before you call the script");
    } else {
        resp_simple(c->reply, "OK");
    }
}

/* A script cannot wait, and replicas do not know the same about each other's disks. These two commands therefore
 * confirm no copies, as in Redis after a script's write. */
static void wait_command(struct command_context *c)
{
    int64_t number;
    if (command_int(c, c->argv[1], &number) && command_int(c, c->argv[2], &number)) {
        resp_int(c->reply, 0);
    }
}

const char *waitaof_parse(const slice_t *argv, struct waitaof_arguments *out)
{
    if (!number_parse(argv[1], &out->local)) {
        return "value is not an integer or out of range";
    }
    if (out->local < 0 || out->local > 1) {
        return "value is out of range, value must between 0 and 1";
    }
    if (!number_parse(argv[2], &out->replicas) || out->replicas < 0) {
        return "value is out of range, must be positive";
    }
    if (!number_parse(argv[3], &out->timeout_ms)) {
        return "timeout is not an integer or out of range";
    }
    return out->timeout_ms < 0 ? "timeout is negative" : NULL;
}

static void waitaof_command(struct command_context *c)
{
    struct waitaof_arguments wanted;
    const char *error = waitaof_parse(c->argv, &wanted);
    if (error != NULL) {
        command_error(c, "ERR", "%s", error);
        return;
    }
    resp_array(c->reply, 2);
    resp_int(c->reply, 0);
    resp_int(c->reply, 0);
}

/* A unit records counts but not the names of channels, so the other subcommands are impossible. */
static void pubsub_command(struct command_context *c)
{
    enum { CHANNEL_WORK = 500, CHANNEL_BYTE_WORK = 4 };
    enum subscription_kind kind = slice_ieq(c->argv[1], "SHARDNUMSUB") ? SUBSCRIPTION_SHARD : SUBSCRIPTION_CHANNEL;
    if (kind == SUBSCRIPTION_CHANNEL && !slice_ieq(c->argv[1], "NUMSUB")) {
        command_error(c, "ERR",
                      "This Redis command is not allowed from script: 'PUBSUB', except NUMSUB and SHARDNUMSUB");
        return;
    }
    resp_array(c->reply, 2 * (c->argc - 2));
    for (const slice_t *channel = c->argv + 2; channel < c->argv + c->argc; channel++) {
        if (!command_charge(c, CHANNEL_WORK + channel->len * CHANNEL_BYTE_WORK) ||
            !command_reply_fits(c, channel->len)) {
            return;
        }
        resp_bulk(c->reply, *channel);
        resp_u64(c->reply, receiver_counts_find(c, kind, *channel, false));
    }
}

static const struct command ROWS[] = {
    {"SELECT", 2, .group = "connection", .exec = select_command, .cluster_version = FEATURE_REDIS_7_4},
    {"WAIT", 3, .group = "server", .exec = wait_command, .cluster_version = FEATURE_REDIS_7_4},
    {"WAITAOF", 4, .group = "server", .exec = waitaof_command, .cluster_version = FEATURE_REDIS_7_4},
    {"PUBSUB", -2, .group = "pubsub", .exec = pubsub_command, .cluster_version = FEATURE_SCRIPT_NUMSUB},
};

const struct command *script_find_command(const struct execution *x, slice_t name)
{
    const struct command *cmd = execution_find_command(x, name);
    for (size_t i = 0; cmd == NULL && i < sizeof ROWS / sizeof ROWS[0]; i++) {
        cmd = slice_ieq(name, ROWS[i].name) && ROWS[i].cluster_version <= x->env.version ? &ROWS[i] : NULL;
    }
    return cmd;
}
