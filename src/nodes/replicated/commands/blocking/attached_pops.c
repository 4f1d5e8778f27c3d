/* Executes the pops that are attached to a batch (attached_pops.h). Everything here is deterministic. */
#include "nodes/replicated/commands/blocking/attached_pops.h"

#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>

/* The oldest waiters of a key. Those for a list and those for a sorted set are served independently. */
struct attached_key {
    struct map_node by_name;
    slice_t name;
    struct reader list_pops, zset_pops; /* Both begin with all pops of the key, and skip those of the other type. */
};

struct attached_pops {
    struct map by_name;
    uint32_t units; /* those of the batch that have had their turn */
    uint64_t work;
    bool stopped; /* The remaining pops are left to the leader, so that none overtakes an older one. */
    struct buf executed, result;
    struct attached_key keys[];
};

static bool has_name(const struct map_node *node, const void *name)
{
    return slice_eq(CONTAINER_OF(node, struct attached_key, by_name)->name, *(const slice_t *)name);
}

static struct attached_key *find_key(uint64_t hash_key, struct attached_pops *a, slice_t name)
{
    struct map_node *node = map_find(&a->by_name, hash_bytes(hash_key, name), &name, has_name);
    return node != NULL ? CONTAINER_OF(node, struct attached_key, by_name) : NULL;
}

static bool next_key(struct reader *r, struct attached_key *key)
{
    key->name = reader_bytes(r);
    key->list_pops = key->zset_pops = reader_of(reader_bytes(r));
    return r->ok;
}

struct attached_pops *attached_pops_new(uint64_t hash_key, slice_t encoded)
{
    struct attached_key key;
    size_t count = 0;
    for (struct reader r = reader_of(encoded); next_key(&r, &key);) {
        count++;
    }
    struct attached_pops *a = xcalloc(1, sizeof *a + count * sizeof key);
    map_init(&a->by_name);
    for (struct reader r = reader_of(encoded); next_key(&r, &key);) {
        if (find_key(hash_key, a, key.name) == NULL) {
            struct attached_key *added = &a->keys[a->by_name.count];
            *added = key;
            map_insert(&a->by_name, &added->by_name, hash_bytes(hash_key, key.name));
        }
    }
    return a;
}

void attached_pops_free(struct attached_pops *take_a)
{
    map_fini(&take_a->by_name);
    buf_fini(&take_a->executed);
    buf_fini(&take_a->result);
    free(take_a);
}

/* Returns false if the operation is no pop. */
static bool read_id(slice_t op, struct request_id *id)
{
    struct reader r = reader_of(op);
    bool is_pop = reader_u8(&r) == HANDOVER_POP;
    *id = request_id_read(&r);
    return is_pop && r.ok;
}

/* Takes the step of the oldest waiter that the key has elements for. Returns false if there is none. A waiter that has
 * a handover was served by an earlier entry, or through another key. */
static bool take_pop(const struct execution *x, struct attached_key *key, slice_t *step, slice_t *op)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(x->env.keys, key->name, x->env.now_ms, &item, &position);
    enum key_type type = item.exists ? KEY_STRING + item.type : KEY_ABSENT;
    struct reader *pops = type == KEY_LIST ? &key->list_pops : type == KEY_ZSET ? &key->zset_pops : NULL;
    while (pops != NULL && pops->ok && reader_left(pops) > 0) {
        bool wants_zset = reader_u8(pops) != 0;
        const uint8_t *start = pops->p;
        struct step s;
        struct request_id id;
        if (step_next(pops, &s) && s.kind == STEP_HANDOVER && wants_zset == (type == KEY_ZSET) &&
            read_id(s.bytes, &id) && handover_table_find(&x->env.engine->handovers, id) == NULL) {
            *step = slice_of(start, (size_t)(pops->p - start));
            *op = s.bytes;
            return true;
        }
    }
    return false;
}

/* Executes a pop as if it were a unit of the batch. */
static void run_pop(struct execution *x, const struct batch *b, struct executed_pop *pop, slice_t step, int64_t work)
{
    struct attached_pops *a = x->attached;
    const struct bounds *bounds = x->env.cluster.bounds;
    struct unit u = {.steps = step};
    struct unit_result result;
    size_t written = x->other_writes.len;
    x->current = (struct unit_state){.unit = &u, .work_left = work};
    buf_clear(&a->result);
    execute_unit(x, b, &a->result);
    x->current.unit = NULL;
    if (x->other_writes.len > written) {
        report_writes(x, written);
    }
    struct reader r = reader_of(buf_slice(&a->result));
    bool done = unit_result_next(&r, u.flags, &result) && result.status == UNIT_DONE && result.body.ptr[0] != POP_AGAIN;
    if (done) {
        buf_put_u32(&a->executed, pop->after_unit);
        buf_put_bytes(&a->executed, pop->op);
        buf_put_bytes(&a->executed, result.body);
    }
    a->work += x->current.work_left < work ? (uint64_t)(work - x->current.work_left) : 0;
    a->stopped = !done || bound_reached(bounds, BOUND_BATCH_WORK, a->work) ||
                 bound_reached(bounds, BOUND_BATCH_REPLY_BYTES, a->executed.len);
}

uint64_t attached_pops_serve(struct execution *x, const struct batch *b, size_t written, int64_t pop_work)
{
    struct attached_pops *a = x->attached;
    struct executed_pop pop = {.after_unit = a->units++};
    uint64_t work_before = a->work;
    /* The pops append to other_writes, so the destination of a move gets its turn too. */
    while (written < x->other_writes.len && !a->stopped) {
        slice_t name =
            slice_of(x->other_writes.ptr + written + sizeof(uint32_t), le32_get(x->other_writes.ptr + written));
        struct attached_key *key = find_key(x->env.hash_key, a, name);
        written += sizeof(uint32_t) + name.len;
        for (slice_t step; key != NULL && !a->stopped && take_pop(x, key, &step, &pop.op);) {
            run_pop(x, b, &pop, step, pop_work);
        }
    }
    return a->work - work_before;
}

slice_t attached_pops_executed(const struct attached_pops *a)
{
    return a != NULL ? buf_slice(&a->executed) : SLICE_NONE;
}

bool executed_pop_next(struct reader *r, struct executed_pop *pop)
{
    pop->after_unit = reader_u32(r);
    pop->op = reader_bytes(r);
    pop->result = reader_bytes(r);
    return r->ok && read_id(pop->op, &pop->id);
}
