/* Implements the commands on the members of a set. set_algebra.c has those that combine several sets. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/common/collection_sampling.h"
#include "nodes/replicated/commands/common/collection_scan.h"

/* --- Reading */

static void scard_command(struct command_context *c)
{
    struct collection set;
    if (collection_open_read(c, c->argv[1], KEY_SET, &set)) {
        resp_u64(c->reply, collection_count(&set));
    }
}

static void sismember_command(struct command_context *c)
{
    struct collection set;
    if (collection_open_read(c, c->argv[1], KEY_SET, &set)) {
        resp_int(c->reply, collection_find(&set, c->argv[2], NULL));
    }
}

static void smismember_command(struct command_context *c)
{
    struct collection set;
    if (collection_open_read(c, c->argv[1], KEY_SET, &set)) {
        resp_array(c->reply, c->argc - 2);
        for (uint32_t i = 2; i < c->argc && !collection_failed(&set); i++) {
            resp_int(c->reply, collection_find(&set, c->argv[i], NULL));
        }
    }
}

static void srandmember_command(struct command_context *c)
{
    collection_random_command(c, KEY_SET, NULL, NULL);
}

static void sscan_command(struct command_context *c)
{
    collection_scan_command(c, KEY_SET, NULL);
}

/* --- Changing */

static void sadd_command(struct command_context *c)
{
    struct collection set;
    uint32_t added = 0;
    if (!collection_open_write(c, c->argv[1], KEY_SET, &set)) {
        return;
    }
    for (uint32_t i = 2; i < c->argc; i++) {
        added += collection_put(&set, &(struct element){.member = c->argv[i]});
    }
    if (collection_modified(&set, "sadd")) {
        resp_int(c->reply, added);
    }
}

static void srem_command(struct command_context *c)
{
    struct collection set;
    uint32_t removed = 0;
    if (!collection_open_write(c, c->argv[1], KEY_SET, &set)) {
        return;
    }
    for (uint32_t i = 2; i < c->argc; i++) {
        removed += collection_remove(&set, c->argv[i]);
    }
    if (collection_modified(&set, "srem")) {
        resp_int(c->reply, removed);
    }
}

static void smove_command(struct command_context *c)
{
    struct collection source, destination;
    slice_t member = c->argv[3];
    if (!collection_open_write(c, c->argv[1], KEY_SET, &source)) {
        return;
    }
    /* Redis does not check the type of the destination if the source is absent. */
    if (collection_count(&source) == 0 || slice_eq(c->argv[1], c->argv[2])) {
        resp_int(c->reply, collection_find(&source, member, NULL));
        return;
    }
    if (!collection_open_write(c, c->argv[2], KEY_SET, &destination) ||
        (database_of(c->argv[1]) != database_of(c->argv[2]) && !command_may_take_over(c, c->argv[2], member.len))) {
        return;
    }
    bool moved = collection_remove(&source, member);
    resp_int(c->reply, moved);
    if (moved && collection_modified(&source, "srem")) {
        collection_put(&destination, &(struct element){.member = member});
        collection_modified(&destination, "sadd");
    }
}

/* The members that SPOP has chosen. They are copied, because removing one invalidates the slices of the others. */
struct popped {
    struct buf *reply;
    struct buf members;
};

static void add_popped(void *arg, const struct element *element)
{
    struct popped *popped = arg;
    resp_bulk(popped->reply, element->member);
    buf_put_bytes(&popped->members, element->member);
}

static void spop_command(struct command_context *c)
{
    struct collection set;
    uint64_t count = 1;
    if ((c->argc > 3 && !command_syntax_error(c)) ||
        (c->argc == 3 && !command_at_least(c, c->argv[2], 0, MUST_BE_POSITIVE_TEXT, &count)) ||
        !collection_open_pop(c, c->argv[1], KEY_SET, &set)) {
        return;
    }
    count = count < collection_count(&set) ? count : collection_count(&set);
    if (c->argc == 3) {
        resp_set(c->reply, (uint32_t)count);
    } else if (count == 0) {
        resp_null(c->reply);
    }
    struct popped popped = {.reply = c->reply};
    if (collection_sample(&set, count, add_popped, &popped) && collection_can_change(&set, count)) {
        for (struct reader r = reader_of(buf_slice(&popped.members)); reader_left(&r) > 0;) {
            collection_remove(&set, reader_bytes(&r));
        }
        collection_modified(&set, "spop");
    }
    buf_fini(&popped.members);
}

#define MEMBERS "key member [member ...]"

static const struct command ROWS[] = {
    {"SADD", -3, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "set",
     "Adds members to a set and returns how many of them were new.", MEMBERS, "0.6.0", FEATURE_ENGINE, ONE_KEY,
     sadd_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"SREM", -3, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "set",
     "Removes members from a set and returns how many of them existed.", MEMBERS, "0.6.0", FEATURE_ENGINE, ONE_KEY,
     srem_command, TRAIT_FREES},
    {"SMOVE", 4, KEY_WRITE | CMD_FAST, engine_handle, "set", "Moves a member from one set to another.",
     "source destination member", "0.6.0", FEATURE_ENGINE, TWO_KEYS, smove_command, TRAIT_CONDITIONAL},
    {"SPOP", -2, KEY_WRITE | CMD_FAST | CMD_BIG_REPLY, engine_handle, "set",
     "Removes and returns random members of a set.", "key [count]", "0.6.0", FEATURE_ENGINE, ONE_KEY, spop_command,
     TRAIT_FREES},
    {"SCARD", 2, KEY_READ | CMD_FAST, engine_handle, "set", "Returns the number of members of a set.", "key", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, scard_command},
    {"SISMEMBER", 3, KEY_READ | CMD_FAST, engine_handle, "set", "Returns 1 if a set has the member, and 0 otherwise.",
     "key member", "0.6.0", FEATURE_ENGINE, ONE_KEY, sismember_command},
    {"SMISMEMBER", -3, KEY_READ | CMD_FAST | CMD_MANY_ARGS, engine_handle, "set",
     "Returns for each of several members whether a set has it.", MEMBERS, "0.6.0", FEATURE_ENGINE, ONE_KEY,
     smismember_command},
    {"SRANDMEMBER", -2, KEY_READ | CMD_BIG_REPLY, engine_handle, "set",
     "Returns random members of a set. With a negative count, a member may occur more than once.", "key [count]",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, srandmember_command},
    {"SSCAN", -3, KEY_READ | CMD_BIG_REPLY, engine_handle, "set", "Lists the members of a set page by page.",
     "key cursor [MATCH pattern] [COUNT count]", "0.6.0", FEATURE_ENGINE, ONE_KEY, sscan_command},
};
const struct command_table sets_rows = COMMAND_TABLE(ROWS);
