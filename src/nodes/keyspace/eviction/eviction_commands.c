/* Sends eviction's commands through the command engine. An eviction is thus a write like DEL: it invalidates cached
 * copies, aborts WATCH and works for every type. */
#include "nodes/keyspace/host/internal_command.h"
#include "nodes/keyspace/eviction/eviction_internal.h"

void eviction_request_fill(struct node *n, struct request *r, enum eviction_request kind, slice_t argument,
                           slice_t keys)
{
    internal_command_fill(n, r, INTERNAL_ROWS[kind].name, argument, keys);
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
