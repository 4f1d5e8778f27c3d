/* Executes pops for waiting clients, and puts elements back that were not delivered (handover.h). Everything here is
 * deterministic. */
#include "nodes/replicated/commands/blocking/handover.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/machine/write_cause.h"
#include "nodes/replicated/commands/blocking/blocking_commands.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "utils/database.h"
#include "utils/mutant.h"

/* REVERSAL_DEPTH is how far into its destination a moved element is searched for. */
enum { REVERSAL_DEPTH = 10000, REPORT_ITEM_BYTES = 3 * sizeof(uint64_t) };

/* Successors are served until the result has about this size, so that it arrives within the shortest lease. */
enum { PIPELINED_BYTES = 64 * 1024 };

/* --- Formats */

void pop_result_put(struct buf *out, const struct pop_result *result)
{
    buf_put_u8(out, (uint8_t)result->outcome);
    buf_put_u64(out, result->index);
    buf_put_u64(out, result->wall_ms);
    buf_append_slice(out, result->reply);
}

bool pop_result_decode(slice_t bytes, struct pop_result *result)
{
    struct reader r = reader_of(bytes);
    result->outcome = reader_u8(&r);
    result->index = reader_u64(&r);
    result->wall_ms = reader_u64(&r);
    result->reply = slice_of(r.p, reader_left(&r));
    bool has_reply = result->outcome == POP_TAKEN || result->outcome == POP_FAILED;
    uint32_t replies_max = result->outcome == POP_TAKEN ? 1 + POP_SUCCESSORS_MAX : has_reply;
    for (result->replies = 0; result->replies < replies_max && reader_left(&r) > 0; result->replies++) {
        reader_take(&r, resp_reply_size(slice_of(r.p, reader_left(&r))));
    }
    return r.ok && result->outcome <= POP_WITHDRAWN && (!has_reply || (result->replies > 0 && reader_done(&r)));
}

void handover_put_pop(struct buf *op, struct request_id id, uint64_t term, uint8_t flags, slice_t command)
{
    buf_put_u8(op, HANDOVER_POP);
    request_id_put(op, id);
    buf_put_u64(op, term);
    buf_put_u8(op, flags);
    buf_append_slice(op, command);
}

void handover_put_report(struct buf *op, enum handover_action action, struct request_id id, uint64_t index)
{
    if (op->len == 0) {
        buf_put_u8(op, (uint8_t)action);
    }
    request_id_put(op, id);
    buf_put_u64(op, index);
}

/* Returns true if the entry may act for this pop. Under PBFT only the process of the client's node may. */
static bool may_act_for(const struct execution *x, struct request_id id)
{
    return entry_of(x)->requester == 0 || origin_is(id.origin, entry_of(x)->origin);
}

/* Returns how far key time is ahead of log time. */
static uint64_t downtime_ms(const struct command_context *c)
{
    return cache_sm_downtime(c->run->env.keys);
}

/* --- Popping */

struct pop_context {
    struct command_context c;
    struct blocking_pop pop;
    struct handover handover;
    struct buf aside, elements;
    bool is_successor, takes_nothing;
};

/* Builds the name under which a key's elements are put aside. It must be in the key's group, so it gets the key as its
 * hash tag if necessary. Returns false, with an error in the reply, if there is no such name. */
static bool name_aside_key(struct command_context *c, slice_t key, struct buf *name)
{
    for (int tagged = 0; tagged < 2; tagged++) {
        buf_clear(name);
        buf_append_str(name, tagged ? "{" : "");
        buf_append_slice(name, key);
        buf_append_str(name, tagged ? "}:undelivered" : ":undelivered");
        if (KEY_FITS(command_limits(c), buf_slice(name)) &&
            execution_group_of(c->run, SERVICE_CACHE, buf_slice(name)) == c->run->env.group &&
            database_of(buf_slice(name)) == database_of(key)) {
            return true;
        }
    }
    return command_error(c, "ERR",
                         "with UNDELIVERED_POPS=aside, the key's name must leave room for \":undelivered\" and have no "
                         "braces other than a {tag}: nothing was popped");
}

/* Pops like the command itself, after copying the elements that it will remove. Replies nothing if there are none. */
static void pop_and_remember(struct command_context *c)
{
    struct pop_context *p = CONTAINER_OF(c, struct pop_context, c);
    struct handover *h = &p->handover;
    struct collection source;
    struct collection_cursor cursor;
    struct element element;
    if (!blocking_pop_open(c, &p->pop, &source) || p->takes_nothing ||
        (h->flags & HANDOVER_ASIDE && !name_aside_key(c, source.key.name, &p->aside))) {
        return;
    }
    if (disk_is_short(c->run) && !admission_rule_of(c->run->env.version)->disk_admits_command(c)) {
        return;
    }
    h->key = source.key.name;
    h->expire_ms = source.key.expire_ms != 0 ? source.key.expire_ms + downtime_ms(c) : 0;
    h->other_key = p->pop.destination != NULL ? *p->pop.destination : buf_slice(&p->aside);
    collection_seek(&source, p->pop.from_last ? collection_count(&source) - 1 : 0, p->pop.from_last, &cursor);
    for (uint64_t i = 0, bytes = 0; i < p->pop.count && collection_next(&cursor, &element); i++) {
        bytes += element.member.len;
        if ((p->is_successor && p->elements.len + element.member.len > PIPELINED_BYTES) ||
            !command_reply_fits(c, bytes)) {
            return;
        }
        buf_put_u64(&p->elements, p->pop.type == KEY_ZSET ? element.score : 0);
        buf_put_bytes(&p->elements, element.member);
    }
    h->elements = buf_slice(&p->elements);
    blocking_pop_take(c, &p->pop, &source);
}

static uint8_t handover_flags_of(const struct blocking_pop *pop, uint8_t pop_flags)
{
    uint8_t flags = (pop->type == KEY_ZSET ? HANDOVER_ZSET : 0) | (pop->from_last ? HANDOVER_FROM_LAST : 0);
    if (pop->destination != NULL) {
        return flags | HANDOVER_MOVED | (pop->to_last ? HANDOVER_TO_LAST : 0);
    }
    return flags | (pop_flags & POP_ASIDE ? HANDOVER_ASIDE : 0);
}

/* Runs the decoded command, and adds a handover if it has popped anything. */
static enum pop_outcome run_pop(struct pop_context *p)
{
    const struct command_context decoded = p->c;
    struct command row = *p->c.cmd;
    buf_clear(p->c.reply);
    buf_clear(&p->elements);
    row.exec = pop_and_remember;
    p->c.cmd = &row;
    execute_command(&p->c);
    p->c = decoded;
    p->handover.reply = buf_slice(p->c.reply);
    if (p->handover.reply.len == 0 || p->handover.reply.ptr[0] == '-') {
        return p->handover.reply.len == 0 ? POP_AGAIN : POP_FAILED;
    }
    p->handover.due_ms = entry_of(p->c.run)->time_ms + handover_lease_ms(p->handover.reply.len);
    handover_table_add(&writer_of(p->c.run)->engine->handovers, &p->handover);
    return POP_TAKEN;
}

/* Appends the replies of up to `count` successors of the pop `id`, whose result is `first`. They pop only if that has
 * just popped, and otherwise repeat the replies that they got with it. */
static void serve_successors(struct pop_context *p, struct request_id id, const struct pop_result *first,
                             uint32_t count, struct buf *out)
{
    struct execution *x = p->c.run;
    struct engine_machine *m = writer_of(x)->engine;
    size_t start = out->len - first->reply.len;
    bool has_popped = p->handover.reply.len > 0;
    p->is_successor = true;
    for (uint32_t i = 0; i < count && out->len - start < PIPELINED_BYTES; i++) {
        id.seq++;
        p->handover.id = id;
        struct handover *existing = handover_table_find(&m->handovers, id);
        if (existing != NULL && existing->index == first->index) {
            handover_table_renew(&m->handovers, existing,
                                 entry_of(x)->time_ms + handover_lease_ms(existing->reply.len));
            buf_append_slice(out, existing->reply);
        } else if (has_popped && existing == NULL &&
                   (p->pop.destination == NULL || !expired_moves_contain(&m->expired_moves, id)) &&
                   !pop_records_are_full(m, x->env.version) && run_pop(p) == POP_TAKEN) {
            buf_append_slice(out, p->handover.reply);
        } else {
            return;
        }
    }
}

static bool execute_pop(struct execution *x, struct reader *r, struct buf *out)
{
    struct handover_table *table = &writer_of(x)->engine->handovers;
    struct request_id id = request_id_read(r);
    uint64_t term = reader_u64(r);
    uint8_t flags = reader_u8(r);
    struct buf reply = {0};
    struct step_arguments args;
    struct pop_context p = {.c = {.reply = &reply, .proto = flags & POP_RESP3 ? 3 : 2, .run = x},
                            .takes_nothing = flags & POP_TAKE_NOTHING};
    struct pop_result result = {POP_AGAIN, entry_of(x)->index, .wall_ms = x->env.wall_ms};
    bool valid = blocking_pop_decode(x->env.caches, slice_of(r->p, reader_left(r)), &args, &p.c, &p.pop) && r->ok &&
                 may_act_for(x, id) && (!p.pop.of_worker || execution_accept_worker(x));
    /* A later leader may already have served the waiter that an earlier one chose. */
    bool current = valid && (term == 0 || term == entry_of(x)->term);
    struct handover *existing = current ? handover_table_find(table, id) : NULL;
    if (existing != NULL) {
        handover_table_renew(table, existing, entry_of(x)->time_ms + handover_lease_ms(existing->reply.len));
        result = (struct pop_result){POP_TAKEN, existing->index, x->env.wall_ms, .reply = existing->reply};
    } else if (current && p.pop.destination != NULL &&
               expired_moves_contain(&writer_of(x)->engine->expired_moves, id)) {
        result.outcome = POP_FAILED;
        result.reply = SLICE_LIT("-UNCERTAIN an element was moved, but its reply did not reach this node in time: look "
                                 "at the destination\r\n");
    } else if (current && (p.takes_nothing ? x->env.version >= FEATURE_POP_CHECKS
                                           : !pop_records_are_full(x->env.engine, x->env.version))) {
        p.handover = (struct handover){.id = id, .index = result.index, .flags = handover_flags_of(&p.pop, flags)};
        x->current.cause = write_cause(id, 0);
        result.outcome = run_pop(&p);
        result.reply = buf_slice(&reply);
    }
    if (valid) {
        pop_result_put(out, &result);
    }
    if (result.outcome == POP_TAKEN && x->env.version >= FEATURE_PIPELINED_POPS) {
        serve_successors(&p, id, &result, flags / POP_SUCCESSOR, out);
    }
    step_arguments_fini(&args);
    buf_fini(&p.aside);
    buf_fini(&p.elements);
    buf_fini(&reply);
    return valid;
}

/* --- Putting back */

struct put_back_context {
    struct command_context c;
    const struct handover *h;
    bool aside;
    bool done;
};

static bool next_element(struct reader *r, struct element *element)
{
    if (reader_left(r) == 0) {
        return false;
    }
    *element = (struct element){.score = reader_u64(r)};
    element->member = reader_bytes(r);
    return true;
}

static enum key_type type_of(const struct handover *h)
{
    return h->flags & HANDOVER_ZSET ? KEY_ZSET : KEY_LIST;
}

/* Removes a moved element from its destination. Returns false if it is not there any more. */
static bool take_from_destination(struct command_context *c, const struct handover *h)
{
    struct reader r = reader_of(h->elements);
    struct collection list;
    struct collection_cursor cursor;
    struct element moved, element;
    bool reverse = h->flags & HANDOVER_TO_LAST;
    if (!next_element(&r, &moved) || !collection_open_write(c, h->other_key, KEY_LIST, &list)) {
        return false;
    }
    uint64_t last = collection_count(&list) - 1;
    collection_seek(&list, reverse ? last : 0, reverse, &cursor);
    for (uint64_t i = 0; i < REVERSAL_DEPTH && collection_next(&cursor, &element); i++) {
        if (slice_eq(element.member, moved.member)) {
            collection_remove_range(&list, reverse ? last - i : i, 1);
            return collection_modified(&list, "lrem");
        }
    }
    return false;
}

/* Adds the elements to an open collection. In a list they get the order that they had, at its end or its start. */
static bool add_elements(const struct handover *h, struct collection *to, bool at_end)
{
    struct reader r = reader_of(h->elements);
    uint64_t position = at_end ? collection_count(to) : 0;
    for (struct element element; next_element(&r, &element);) {
        if (!(h->flags & HANDOVER_ZSET)) {
            collection_insert(to, position, element.member);
            position += !(h->flags & HANDOVER_FROM_LAST) && !MUTANT("POP_ORDER");
        } else if (!collection_find(to, element.member, NULL)) {
            collection_put(to, &element);
        }
    }
    return collection_modified(to, h->flags & HANDOVER_ZSET ? "zadd" : at_end ? "rpush" : "lpush");
}

/* Opens the key from which the elements came. Returns false if it has expired or has been given another type. */
static bool open_source(struct command_context *c, const struct handover *h, struct collection *source)
{
    if (!collection_open_write(c, h->key, type_of(h), source)) {
        return false;
    }
    if (collection_count(source) > 0) {
        return true;
    }
    source->key.expire_ms = h->expire_ms != 0 ? h->expire_ms - downtime_ms(c) : 0;
    return h->expire_ms == 0 || h->expire_ms > c->now_ms + downtime_ms(c);
}

static void put_back_command(struct command_context *c)
{
    struct put_back_context *p = CONTAINER_OF(c, struct put_back_context, c);
    const struct handover *h = p->h;
    struct collection to;
    if (p->aside && collection_open_write(c, h->other_key, type_of(h), &to)) {
        p->done = add_elements(h, &to, true);
        return;
    }
    if (h->flags & HANDOVER_MOVED && !(open_source(c, h, &to) && take_from_destination(c, h))) {
        return;
    }
    p->done = open_source(c, h, &to) && add_elements(h, &to, h->flags & HANDOVER_FROM_LAST);
}

/* The row lacks TRAIT_GROWS, so that the memory limit cannot lose an element. */
static const struct command PUT_BACK = {.name = "PUTBACK", .arity = 1, .flags = CMD_WRITE, .exec = put_back_command};

/* Returns true if the elements have been put back or aside. */
static bool put_back(struct execution *x, const struct handover *h, bool maybe_delivered)
{
    /* A moved element is not lost, and its client may be working on it. */
    if (maybe_delivered && (h->flags & HANDOVER_MOVED || MUTANT("POP_EXPIRED"))) {
        return false;
    }
    struct buf ignored = {0};
    slice_t name = slice_str(PUT_BACK.name);
    struct put_back_context p = {
        .c = {.cmd = &PUT_BACK, .argv = &name, .argc = 1, .reply = &ignored, .db = database_of(h->key), .run = x},
        .h = h,
        .aside = maybe_delivered && h->flags & HANDOVER_ASIDE};
    execute_command(&p.c);
    buf_fini(&ignored);
    return p.done;
}

static bool execute_report(struct execution *x, enum handover_action action, struct reader *r, struct buf *out)
{
    struct handover_table *table = &writer_of(x)->engine->handovers;
    bool returned = false;
    if (action == HANDOVER_CONFIRM ? reader_left(r) % REPORT_ITEM_BYTES != 0 : reader_left(r) != REPORT_ITEM_BYTES) {
        return false;
    }
    while (reader_left(r) > 0) {
        struct handover *h = handover_table_find(table, request_id_read(r));
        uint64_t index = reader_u64(r);
        if (h != NULL && h->index == index &&
            (action == HANDOVER_EXPIRE ? h->due_ms <= entry_of(x)->time_ms : may_act_for(x, h->id))) {
            returned = action != HANDOVER_CONFIRM && put_back(x, h, action == HANDOVER_EXPIRE);
            if (action == HANDOVER_EXPIRE && h->flags & HANDOVER_MOVED && x->env.version >= FEATURE_LATE_REQUESTS) {
                expired_moves_add(&writer_of(x)->engine->expired_moves, h->id);
            }
            handover_table_remove(table, h);
        }
    }
    buf_put_u8(out, returned);
    return true;
}

/* While the records are at their limit, slow readers must make room for the other clients. */
static bool execute_renewal(struct execution *x, struct reader *r, struct buf *out)
{
    struct handover_table *table = &writer_of(x)->engine->handovers;
    struct handover *h = handover_table_find(table, request_id_read(r));
    uint64_t index = reader_u64(r);
    if (!reader_done(r) || x->env.version < FEATURE_POPS_UNTIL_CLOSE) {
        return false;
    }
    bool renews =
        h != NULL && h->index == index && may_act_for(x, h->id) && !pop_records_are_full(x->env.engine, x->env.version);
    if (renews) {
        handover_table_renew(table, h, entry_of(x)->time_ms + handover_lease_ms(h->reply.len));
    }
    buf_put_u8(out, renews);
    return true;
}

bool handover_execute(struct execution *x, slice_t op, struct buf *out)
{
    struct reader r = reader_of(op);
    uint8_t action = reader_u8(&r);
    if (!in_entry(x) || action < HANDOVER_POP || action > HANDOVER_RENEW) {
        return false;
    }
    return action == HANDOVER_POP     ? execute_pop(x, &r, out)
           : action == HANDOVER_RENEW ? execute_renewal(x, &r, out)
                                      : execute_report(x, action, &r, out);
}
