/* Remembers the options of deleted topics. A worker or publisher that is still running creates its topic again without
 * naming any, and the defaults could end its jobs early or reorder them.
 *
 * Each database has a list of length-prefixed entries, oldest first. An entry has the u64 hash of a name, a u8
 * placement and a config. */
#include "nodes/queue_node/machine/topics_internal.h"

#include "utils/hash.h"

enum { TOPICS_REMEMBERED = 100 }; /* per database */

void former_options_add(struct topics *t, const struct topic *x)
{
    if (t->cluster_version < FEATURE_FORMER_OPTIONS || x->config.stream) {
        return;
    }
    slice_t name = topic_row_name(x);
    struct buf *list = &t->former_options[database_of(name)], kept = {0}, entry = {0};
    uint32_t count = 0;
    for (struct reader r = reader_of(buf_slice(list)); r.ok && reader_left(&r) > 0;) {
        slice_t old = reader_bytes(&r);
        if (old.len > sizeof(uint64_t) && le64_get(old.ptr) != hash_bytes(0, name)) {
            buf_put_bytes(&kept, old);
            count++;
        }
    }
    struct reader rest = reader_of(buf_slice(&kept));
    for (; count >= TOPICS_REMEMBERED; count--) {
        reader_bytes(&rest);
    }
    buf_put_u64(&entry, hash_bytes(0, name));
    buf_put_u8(&entry, x->config.partitions > 1 && x->groups[0] != x->groups[1] ? TOPIC_SPREAD : TOPIC_COLOCATE);
    topic_put_config(&entry, &x->config);
    buf_clear(list);
    buf_append_slice(list, reader_take(&rest, reader_left(&rest)));
    buf_put_bytes(list, buf_slice(&entry));
    buf_fini(&kept);
    buf_fini(&entry);
}

void former_options_apply(const struct topics *t, struct topic_create *o)
{
    uint64_t hash = hash_bytes(0, o->name);
    struct reader r = reader_of(buf_slice(&t->former_options[database_of(o->name)]));
    while (r.ok && reader_left(&r) > 0) {
        struct reader entry = reader_of(reader_bytes(&r));
        struct topic_config config;
        bool is_match = reader_u64(&entry) == hash;
        enum topic_placement placement = reader_u8(&entry);
        if (is_match && topic_get_config(&entry, &config)) {
            o->config = config;
            o->placement = placement;
        }
    }
}
