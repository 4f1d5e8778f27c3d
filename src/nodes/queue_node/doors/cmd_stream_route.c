/* Decides whether the engine or the handlers in cmd_stream_read.c execute an XREAD or XREADGROUP
 * (docs/internals/engine.md, "Streams"). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/keyspace/engine/engine.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/queue_node/doors/cmd_stream.h"

/* Returns true if the engine should try the command first. It leaves all errors in the arguments to the handlers. */
static bool suits_engine(struct call *c, bool grouped, struct read_options *o)
{
    struct command_context args = {.cmd = c->cmd, .argv = c->argv, .argc = c->argc, .reply = c->reply};
    bool suits = stream_read_options(&args, doors_limits(c->n), grouped, o) && o->n_keys <= STREAMS_IN_FLIGHT;
    uint32_t only_new = 0;
    o->knows_last = true;
    for (uint32_t i = 0; suits && i < o->n_keys; i++) {
        slice_t key = c->argv[o->keys_at + i];
        struct stream_id after;
        bool is_new;
        suits = stream_read_id(&args, o, i, &after, &is_new) && key.len > 0 && KEY_FITS(doors_limits(c->n), key) &&
                !(grouped && is_new && call_names_queue(c, key)) &&
                queue_group_of(c->n, key) == queue_group_of(c->n, c->argv[o->keys_at]);
        only_new += is_new;
    }
    buf_clear(c->reply);
    /* By itself, a read that claims or waits is cheaper in its handler, where only the leader reads the entries. */
    bool pipelined = c->more_input || c->conn->first_slot < c->slot;
    if (!suits || !grouped) {
        return suits && (!o->block || (pipelined && only_new == 0));
    }
    return only_new == 0 ? pipelined || o->n_keys == 1 : pipelined && only_new == o->n_keys;
}

bool stream_read_route(struct call *c, bool grouped)
{
    if (c->transaction != NULL) {
        engine_handle(c);
        return true;
    }
    struct read_options o = {0};
    bool uses_engine = c->deferred == NULL && !c->handed_back && c->n->doors->use_engine &&
                       c->n->cluster_version >= FEATURE_STREAM_PIPELINES && suits_engine(c, grouped, &o);
    if (!call_take_turn(c, uses_engine)) {
        return true;
    }
    if (uses_engine) {
        struct engine_call e = engine_call_of(c);
        e.may_hand_back = true;
        e.may_block = o.block;
        conn_slot(c->conn, c->slot)->lacks_place = o.block;
        engine_submit(c, &e);
    }
    return uses_engine;
}
