/* Sends eviction's commands through the command engine. An eviction is thus a write like DEL: it invalidates cached
 * copies, aborts WATCH and works for every type. The rows are in no command table, so clients and scripts cannot call
 * them. */
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/keyspace/engine/ceiling.h"

static const struct command ROWS[EVICTION_REQUESTS] = {
    [EVICTION_CHANGE_POLICIES] = {"EVICTION.CHANGE", 2, CMD_WRITE, .exec = change_policies_command},
    [EVICTION_COPY_POLICIES] = {"EVICTION.COPY", 2, CMD_WRITE, .exec = copy_policies_command},
    [EVICTION_EVICT_KEYS] = {"EVICTION.EVICT", 2, CMD_WRITE, .exec = evict_keys_command, .traits = TRAIT_NO_TOUCH},
    [EVICTION_VOTE_CEILING] = {"CEILING.VOTE", 2, CMD_WRITE, .exec = ceiling_vote_command,
                               .cluster_version = FEATURE_LONG_COMMANDS},
};

const struct command *eviction_command(slice_t name, uint32_t cluster_version)
{
    for (const struct command *row = ROWS; row < ROWS + EVICTION_REQUESTS; row++) {
        if (slice_eq(name, slice_str(row->name)) && row->cluster_version <= cluster_version) {
            return row;
        }
    }
    return NULL;
}

void eviction_request_fill(struct node *n, struct request *r, enum eviction_request kind, slice_t argument,
                           slice_t keys)
{
    const slice_t argv[] = {slice_str(ROWS[kind].name), argument};
    struct buf step = {0}, encoded = {0};
    step_put_command(&step, 0, 0, argv, 2);
    struct unit unit = {.flags = UNIT_NEW_CLIENT, .steps = buf_slice(&step)};
    /* Declaring a key invalidates its copies even if it stays. Only write-back needs that, to take it from its owner.
     */
    if (n->opt.cache_back) {
        unit.flags |= UNIT_DECLARED_ONLY;
        unit.keys = keys;
    }
    unit_put(&encoded, &unit);
    struct batch head = {request_id_of(n, r), request_low(n, r->group, false), n->wall_ms, BATCH_FREES, SLICE_NONE};
    buf_put_u8(&r->payload, SERVICE_ENGINE);
    batch_put_head(&r->payload, &head);
    buf_put_bytes(&r->payload, buf_slice(&encoded));
    buf_fini(&step);
    buf_fini(&encoded);
}

slice_t eviction_request_reply(slice_t result)
{
    struct reader in = reader_of(result);
    struct unit_result unit;
    reader_u64(&in);
    struct reader results = reader_of(reader_bytes(&in));
    if (!unit_result_next(&results, 0, &unit) || unit.body.len == 0 || resp_reply_size(unit.body) != unit.body.len) {
        return SLICE_LIT("-BUSY the group did not execute the request: retry\r\n");
    }
    return unit.body;
}
