/* Chooses the waiters whose pops a Raft leader attaches to a batch (docs/internals/blocking.md, "Attached pops"). The
 * choice is a guess. A pop that finds no element has no effect, and waiters.c serves a waiter that was left out. */
#include "nodes/keyspace/blocking/waiter_table.h"

#include "nodes/keyspace/host/node_execution.h"
#include "utils/array.h"
#include "utils/mutant.h"

enum {
    /* These bound the places that are looked at for one entry, and the bytes that are added to it. */
    PLACES_MAX = 1024,
    ATTACHED_BYTES_MAX = 64 * 1024,
    /* A command such as RENAME or EVAL, whose arguments are not its elements, is expected to add this many. */
    UNKNOWN_ELEMENTS = 16,
    /* A script can write keys that it does not declare. It may fill any key if no more than this many have waiters. */
    FEW_KEYS = 16,
};

/* --- The keys that a batch may fill */

static void expect(struct list *named, struct waited_key *key, uint32_t elements)
{
    if (elements > 0 && list_empty(&key->named)) {
        key->expected = 0;
        list_push_back(named, &key->named);
    }
    key->expected = key->expected + elements < PLACES_MAX ? key->expected + elements : PLACES_MAX;
}

/* Returns how many elements a command is expected to add to one of its keys. */
static uint32_t elements_of(struct node *n, const struct step *s)
{
    const struct command *cmd = s->kind == STEP_COMMAND ? engine_find_command(n, s->few[0]) : NULL;
    if (cmd == NULL || !(cmd->flags & CMD_WRITE) || cmd->traits & TRAIT_FREES || cmd->names[0].kind != NAME_KEY) {
        return 0;
    }
    uint32_t arguments = s->argc > 2 ? s->argc - 2 : 0;
    bool lists_elements = cmd->first_key == 1 && cmd->last_key == 1 && cmd->flags & CMD_FAST &&
                          !(cmd->traits & (TRAIT_ANY_TYPE | TRAIT_RUNS_SCRIPT));
    return lists_elements || arguments > UNKNOWN_ELEMENTS ? arguments : UNKNOWN_ELEMENTS;
}

static uint32_t elements_of_unit(struct node *n, const struct unit *u)
{
    struct reader steps = reader_of(u->steps);
    uint32_t elements = 0;
    for (struct step s; elements < PLACES_MAX && step_next(&steps, &s);) {
        elements += elements_of(n, &s);
    }
    return elements;
}

/* The writes of a client with CLIENT TRACKING NOLOOP declare no keys, so their first arguments are taken for keys. */
static void name_arguments(struct node *n, const struct unit *u, struct list *named)
{
    struct reader steps = reader_of(u->steps);
    for (struct step s; step_next(&steps, &s);) {
        for (uint32_t i = 1; s.kind == STEP_COMMAND && i < s.argc && i <= 2; i++) {
            struct waited_key *key = waited_key_find(n, s.few[i]);
            if (key != NULL) {
                expect(named, key, elements_of(n, &s));
            }
        }
    }
}

static void name_declared_keys(struct node *n, const struct unit *u, struct list *named)
{
    uint32_t elements = UINT32_MAX;
    for (struct reader r = reader_of(u->keys); reader_left(&r) > 0;) {
        struct waited_key *key = waited_key_find(n, reader_bytes(&r));
        if (key != NULL) {
            elements = elements == UINT32_MAX ? elements_of_unit(n, u) : elements;
            expect(named, key, elements);
        }
    }
}

/* Fills `named` with the keys that have waiters, and to which the batch may add elements. */
static void name_keys(struct node *n, const struct batch *b, struct list *named)
{
    struct waiters *all = waiters_of(n);
    struct reader units = reader_of(b->units);
    uint32_t scripts = 0;
    for (struct unit u; batch_next_unit(&units, &u);) {
        scripts += (u.flags & (UNIT_SCRIPTS | UNIT_DECLARED_ONLY)) == UNIT_SCRIPTS;
        if (u.keys.len == 0 && !n->opt.cache_back) {
            name_arguments(n, &u, named);
        } else if (!(u.flags & UNIT_LINE)) {
            name_declared_keys(n, &u, named);
        }
    }
    if (scripts > 0 && all->keys.count <= FEW_KEYS) {
        list_each (it, &all->all_keys) {
            struct waited_key *key = CONTAINER_OF(it, struct waited_key, link);
            expect(named, key, list_empty(&key->named) ? scripts : 0);
        }
    }
}

/* --- Their waiters */

/* The attached pops while they are appended to a request. */
struct choice {
    struct list named;
    struct buf *out;
    size_t max_len; /* of `out` */
    uint32_t places;
};

static void put_pop(struct buf *out, const struct node_group *g, const struct waiter *w)
{
    buf_put_u8(out, w->type == KEY_ZSET);
    step_put_handover(out, SLICE_NONE);
    size_t start = out->len;
    handover_put_pop(out, w->id, g->term, w->flags % POP_SUCCESSOR, w->command);
    le32_put(out->ptr + start - sizeof(uint32_t), (uint32_t)(out->len - start));
}

/* Appends the pops of the key's oldest waiters. It leaves out no waiter that is older than one that it chooses. */
static void put_pops_of(struct node *n, const struct node_group *g, struct waited_key *key, struct choice *c)
{
    struct waiters *all = waiters_of(n);
    uint32_t elements = key->expected;
    for (struct list *it = key->places.next; it != &key->places && elements > 0 && c->places++ < PLACES_MAX;
         it = it->next) {
        struct waiter *w = CONTAINER_OF(it, struct place, link)->waiter;
        if (w->dropped || w->probes || w->outcome != POP_AGAIN) {
            continue;
        }
        /* With write-back, another node may own a key that the batch does not declare. */
        if (c->out->len + w->command.len > c->max_len || (n->opt.cache_back && (w->n_places > 1 || w->moves))) {
            return;
        }
        put_pop(c->out, g, w);
        /* A waiter that an entry in flight may serve comes first in case that does not, but needs no element here. */
        bool is_expected = !w->serving && w->expected_index <= g->applied;
        *array_push(all->chosen, all->n_chosen, all->cap_chosen) = (struct chosen_waiter){w, is_expected};
        elements -= is_expected;
        struct waited_key *destination = w->moves ? waited_key_find(n, w->destination) : NULL;
        if (destination != NULL) {
            expect(&c->named, destination, 1);
        }
    }
}

static void put_key(struct node *n, const struct node_group *g, struct waited_key *key, struct choice *c)
{
    size_t before = c->out->len;
    buf_put_bytes(c->out, waited_key_name(key));
    buf_put_u32(c->out, 0);
    size_t start = c->out->len;
    put_pops_of(n, g, key, c);
    le32_put(c->out->ptr + start - sizeof(uint32_t), (uint32_t)(c->out->len - start));
    c->out->len = c->out->len > start ? c->out->len : before;
}

slice_t waiters_attach(struct node *n, const struct node_group *g, slice_t payload, const struct batch *b)
{
    struct waiters *all = waiters_of(n);
    struct choice c = {.out = &all->scratch};
    all->n_chosen = 0;
    if (all->keys.count == 0 || payload.len + 2 * (size_t)ATTACHED_BYTES_MAX > n->faults->request_bytes_max) {
        return payload;
    }
    list_init(&c.named);
    name_keys(n, b, &c.named);
    if (list_empty(&c.named) || MUTANT("POP_ASLEEP")) {
        return payload;
    }
    struct batch head = *b;
    head.flags |= BATCH_POPS;
    door_buf_used(c.out);
    buf_put_u8(c.out, SERVICE_ENGINE);
    batch_put_head(c.out, &head);
    slice_t rest = slice_of(payload.ptr + c.out->len, payload.len - c.out->len);
    buf_put_u32(c.out, 0);
    size_t start = c.out->len;
    c.max_len = start + ATTACHED_BYTES_MAX;
    list_each (it, &c.named) {
        struct waited_key *key = CONTAINER_OF(it, struct waited_key, named);
        if (key->group == g->id && c.places < PLACES_MAX) {
            put_key(n, g, key, &c);
        }
    }
    while (!list_empty(&c.named)) {
        list_remove(c.named.next);
    }
    if (all->n_chosen == 0) {
        return payload;
    }
    le32_put(c.out->ptr + start - sizeof(uint32_t), (uint32_t)(c.out->len - start));
    buf_append_slice(c.out, rest);
    return buf_slice(c.out);
}

void waiters_attached(struct node *n, const struct node_group *g)
{
    struct waiters *all = waiters_of(n);
    for (uint32_t i = 0; i < all->n_chosen; i++) {
        struct waiter *w = all->chosen[i].waiter;
        w->attached_index = g->ticket_proposed;
        w->expected_index = all->chosen[i].is_expected ? g->ticket_proposed : w->expected_index;
    }
    all->n_chosen = 0;
}
