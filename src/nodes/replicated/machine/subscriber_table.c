/* Implements the replicated table of subscriber counts (subscriber_table.h). */
#include "nodes/replicated/machine/subscriber_table.h"

#include "utils/alloc.h"
#include "utils/glob.h"
#include "utils/hash.h"

#include <stdlib.h>

/* These sizes decide when a view is full, so they must not depend on the compiler. */
enum { COUNT_BYTES = 112, PATTERN_WORK = 16 };

struct stored_count {
    struct map_node by_id;
    struct snap_item item;
    struct subscriber_count value;
    uint8_t view;
    struct name_entry by_prefix[]; /* Only a pattern has this entry, which its text follows. */
};

static void save_count(const struct snap_item *item, struct buf *out)
{
    const struct stored_count *s = CONTAINER_OF(item, struct stored_count, item);
    buf_put_u8(out, s->view);
    subscriber_count_put(out, s->value);
}

static bool is_same(const struct map_node *node, const void *key)
{
    const struct stored_count *a = CONTAINER_OF(node, struct stored_count, by_id), *b = key;
    return a->view == b->view && a->value.id == b->value.id;
}

static uint64_t hash_of_id(const struct subscriber_table *t, uint8_t view, uint64_t id)
{
    return hash_u64(id ^ t->hash_key) + view;
}

static struct stored_count *find(const struct subscriber_table *t, uint8_t view, uint64_t id)
{
    const struct stored_count key = {.value.id = id, .view = view};
    struct map_node *node = map_find((struct map *)&t->by_id, hash_of_id(t, view, id), &key, is_same);
    return node != NULL ? CONTAINER_OF(node, struct stored_count, by_id) : NULL;
}

static uint64_t hash_of_state(const struct stored_count *s)
{
    return hash_u64(hash_bytes(s->value.id, s->value.pattern) + ((uint64_t)s->view << 32) + s->value.count);
}

static void add(struct subscriber_table *t, uint8_t view, struct subscriber_count value)
{
    bool is_pattern = value.kind == SUBSCRIPTION_PATTERN;
    struct stored_count *s = xmalloc(sizeof *s + (is_pattern ? sizeof *s->by_prefix + value.pattern.len : 0));
    *s = (struct stored_count){.value = {value.kind, value.count, value.id, SLICE_NONE}, .view = view};
    if (is_pattern) {
        s->value.pattern = slice_of(memcpy(s->by_prefix + 1, value.pattern.ptr, value.pattern.len), value.pattern.len);
        name_index_add(&t->patterns, s->by_prefix, name_index_prefix(glob_plain_prefix(s->value.pattern)), t->hash_key);
    }
    t->bytes[view] += COUNT_BYTES + s->value.pattern.len;
    t->hash += hash_of_state(s);
    map_insert(&t->by_id, &s->by_id, hash_of_id(t, view, value.id));
    snap_add(t->writer, &t->all, &s->item);
}

static void remove_count(struct subscriber_table *t, struct stored_count *take_s)
{
    snap_remove(t->writer, &t->snap_table, &take_s->item);
    map_remove(&t->by_id, &take_s->by_id);
    if (take_s->value.kind == SUBSCRIPTION_PATTERN) {
        name_index_remove(&t->patterns, take_s->by_prefix);
    }
    t->bytes[take_s->view] -= COUNT_BYTES + take_s->value.pattern.len;
    t->hash -= hash_of_state(take_s);
    free(take_s);
}

void subscriber_table_init(struct subscriber_table *t, struct snap_writer *writer, uint8_t rank, uint64_t hash_key)
{
    *t = (struct subscriber_table){
        .hash_key = hash_key, .writer = writer, .snap_table = {rank, SUBSCRIBER_RECORD_KIND, save_count}};
    map_init(&t->by_id);
    list_init(&t->all);
}

void subscriber_table_clear(struct subscriber_table *t, uint8_t view)
{
    for (struct list *it = t->all.next; t->bytes[view] > 0;) {
        struct stored_count *s = CONTAINER_OF(it, struct stored_count, item.link);
        it = it->next;
        if (s->view == view) {
            remove_count(t, s);
        }
    }
}

void subscriber_table_fini(struct subscriber_table *t)
{
    for (uint8_t view = 0; view < SUBSCRIBER_VIEWS; view++) {
        subscriber_table_clear(t, view);
    }
    map_fini(&t->by_id);
    name_index_fini(&t->patterns);
}

void subscriber_table_update(struct subscriber_table *t, uint8_t view, slice_t changes, uint64_t max_bytes)
{
    struct subscriber_count change;
    for (struct reader r = reader_of(changes); subscriber_count_next(&r, &change);) {
        struct stored_count *s = find(t, view, change.id);
        uint32_t count = change.count + (s != NULL ? s->value.count : 0);
        if (count == 0 || count > INT32_MAX) {
            if (s != NULL) {
                remove_count(t, s);
            }
        } else if (s != NULL) {
            snap_touch(t->writer, &t->snap_table, &s->item);
            t->hash -= hash_of_state(s);
            s->value.count = count;
            t->hash += hash_of_state(s);
        } else if (t->bytes[view] + COUNT_BYTES + change.pattern.len <= max_bytes) {
            add(t, view, change);
        } else if (find(t, view, SUBSCRIBERS_LACK_CHANNELS) == NULL) {
            add(t, view, (struct subscriber_count){.count = 1, .id = SUBSCRIBERS_LACK_CHANNELS});
        }
    }
}

bool subscriber_table_has_room_again(const struct subscriber_table *t, uint8_t view, uint64_t max_bytes)
{
    return t->bytes[view] > 0 && t->bytes[view] < max_bytes / 2 && find(t, view, SUBSCRIBERS_LACK_CHANNELS) != NULL;
}

uint64_t subscriber_table_count(const struct subscriber_table *t, uint8_t view, enum subscription_kind kind,
                                slice_t channel, bool patterns, int64_t *work_left)
{
    const struct stored_count *named = find(t, view, subscriber_count_of(kind, channel, 0).id);
    uint64_t count = named != NULL ? named->value.count : 0;
    patterns &= kind == SUBSCRIPTION_CHANNEL;
    for (const struct name_entry *e = NULL;
         patterns && *work_left >= 0 && (e = name_index_next_prefix((struct name_index *)&t->patterns, channel, e));) {
        const struct stored_count *s = CONTAINER_OF(e, struct stored_count, by_prefix);
        slice_t pattern = s->view == view ? s->value.pattern : SLICE_NONE;
        *work_left -= (int64_t)(PATTERN_WORK + pattern.len + glob_repeated_bytes(pattern) * channel.len);
        count += s->view == view && *work_left >= 0 && glob_match(pattern, channel) ? s->value.count : 0;
    }
    return count > 0 ? count
                     : find(t, view, SUBSCRIBERS_LACK_CHANNELS) != NULL ||
                           (patterns && find(t, view, SUBSCRIBERS_LACK_PATTERNS) != NULL);
}

bool subscriber_table_restore(struct subscriber_table *t, slice_t body)
{
    struct reader r = reader_of(body);
    struct subscriber_count value;
    uint8_t view = reader_u8(&r);
    bool valid = subscriber_count_next(&r, &value) && reader_done(&r) && view < SUBSCRIBER_VIEWS && value.count > 0 &&
                 find(t, view, value.id) == NULL;
    if (valid) {
        add(t, view, value);
    }
    return valid;
}
