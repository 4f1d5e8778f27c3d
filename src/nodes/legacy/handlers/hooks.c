/* The table of hooks through which the rest of the node reaches this folder (nodes/legacy_handlers.h). */
#include "nodes/legacy/legacy.h"

#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/long_reply.h"
#include "nodes/legacy/handlers/stream_queries.h"
#include "nodes/legacy/handlers/streams/streams.h"

static const struct legacy_row *const COMMANDS[] = {legacy_set_rows,
                                                    legacy_keys_rows,
                                                    cmd_cache_expiretime_rows,
                                                    cmd_cache_look_rows,
                                                    cmd_cache_keys_rows,
                                                    cmd_cache_flushdb_rows,
                                                    cmd_cache_fence_rows,
                                                    cmd_script_rows,
                                                    cmd_stream_rows,
                                                    cmd_stream_group_rows,
                                                    cmd_stream_claim_rows,
                                                    cmd_stream_info_rows,
                                                    NULL};

static const struct cacher_ops LINE_OPS = {cache_op_run, cache_op_peeks, cache_op_overwrites};

static void read_again(struct node *n, uint32_t group, slice_t key, slice_t op, uint64_t cookie)
{
    struct cache_place at = cacher_place(cache_here(n)->cacher, group, key);
    cache_run(n, at, key, op, CACHE_READS, cookie, cache_asker(cache_doors(n), cookie));
}

static void submit_abandon(struct call *c, uint64_t token)
{
    legacy_submit_fill(c, CACHE_MULTI_ABANDON, token, SLICE_NONE);
}

static const struct legacy_handlers HOOKS = {
    .commands = COMMANDS,
    .transactions = &LEGACY_TRANSACTIONS,
    .line_ops = &LINE_OPS,
    .submit = legacy_submit,
    .read = legacy_run_inside,
    .read_again = read_again,
    .write = cache_write,
    .takes_reply = legacy_takes_reply,
    .submit_abandon = submit_abandon,
    .abandon_fill = legacy_abandon_fill,
    .answer_expiretime = legacy_answer_expiretime,
    .send_scripts = script_runs_turn,
    .resume = legacy_doors_turn,
    .can_resume = key_asks_wait,
    .free_commands = legacy_doors_free,
    .flush_writes = legacy_writes_flush,
    .writes_deadline = legacy_writes_deadline,
    .has_writes = legacy_writes_pending,
    .free_writes = legacy_writes_close,
    .ask_for_name = legacy_ask_for_name,
    .read_history = legacy_read_history,
    .find_cursors = legacy_find_cursors,
    .keys_query = legacy_keys_query,
    .resolve_ids = legacy_resolve_ids,
    .long_replies_have_room = long_replies_have_room,
    .long_reply_keep = long_reply_keep,
    .long_replies_drop_after = long_replies_drop_after,
    .long_replies_expire = long_replies_expire,
    .long_reply_query = long_reply_query,
    .long_reply_fetch = long_reply_fetch,
};

const struct legacy_handlers *const LEGACY_HANDLERS = &HOOKS;
