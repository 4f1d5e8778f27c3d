/* Implements script_entries.h. */
#include "nodes/legacy/replay/script_entries.h"

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/replay/cache_entries.h"
#include "nodes/legacy/replay/transactions.h"

static bool has_script(slice_t op)
{
    struct reader r = reader_of(op);
    if (reader_u8(&r) != CACHE_ENTRY_ATOMIC) {
        return false;
    }
    reader_u64(&r), reader_u64(&r), reader_u64(&r); /* skips the fields that identify the request */
    uint8_t kind = reader_u8(&r);
    reader_u64(&r); /* the wall time */
    for (uint32_t left = kind == CACHE_MULTI_TXN ? reader_u32(&r) : 0; left > 0 && r.ok; left--) {
        reader_bytes(&r);
        slice_t command = reader_bytes(&r);
        if (command.len > 1 && command.ptr[0] == CACHE_SEVERAL && command.ptr[1] == CACHE_MULTI_SCRIPT) {
            return true;
        }
    }
    return kind == CACHE_MULTI_SCRIPT || kind == CACHE_MULTI_SCRIPTS;
}

bool script_budget_defers(const struct node_group *g, slice_t op)
{
    return has_script(op) && cache_sm_scripts_must_wait(cache_machine(g));
}

bool legacy_skips_script(const struct node_group *g, slice_t op)
{
    struct reader r = reader_of(op);
    reader_u8(&r);
    return script_budget_defers(g, op) && !cache_sm_knows(cache_machine(g), request_id_read(&r));
}

static bool belongs_to(slice_t payload, uint8_t service_id)
{
    return payload.len > 0 && payload.ptr[0] == service_id;
}

/* Finds the cache's operation in a write, which is either the whole write or one part of a transaction. Returns false
 * if there is none. */
static bool find_cache_op(slice_t payload, slice_t *op)
{
    if (belongs_to(payload, SERVICE_CACHE)) {
        *op = slice_of(payload.ptr + 1, payload.len - 1);
        return true;
    }
    struct transaction_entry txn;
    if (!belongs_to(payload, SERVICE_OLD_TRANSACTION) ||
        !transaction_decode(slice_of(payload.ptr + 1, payload.len - 1), &txn)) {
        return false;
    }
    for (uint32_t i = 0; i < txn.n; i++) {
        if (belongs_to(txn.parts[i].payload, SERVICE_CACHE)) {
            *op = transaction_part_op(&txn.parts[i]);
            return true;
        }
    }
    return false;
}

bool legacy_entry_is_costly(const struct node_group *g, slice_t payload)
{
    slice_t op;
    return find_cache_op(payload, &op) && has_script(op) && !cache_sm_scripts_must_wait(cache_machine(g));
}
