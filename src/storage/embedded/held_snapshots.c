/* Keeps snapshots that a newer one has replaced, for as long as a follower or a backup reads them
 * (docs/internals/disk.md, "Held snapshots"). Holds exist only in memory: a start keeps the newest snapshot alone. */
#include "storage/embedded/embedded_private.h"

#include "utils/array.h"

static bool is_held(const struct held_snapshots *h, uint64_t index)
{
    for (uint32_t i = 0; i < h->n_indexes; i++) {
        if (h->indexes[i] == index) {
            return true;
        }
    }
    return false;
}

struct snapshot *snapshot_find(struct upkeep_side *s, uint32_t group, uint64_t index)
{
    if (group >= s->options.groups || index == 0) {
        return NULL;
    }
    struct snapshot *newest = &s->snapshots[group];
    for (uint32_t i = 0; i < newest->holds.n_replaced; i++) {
        if (newest->holds.replaced[i].index == index) {
            return &newest->holds.replaced[i];
        }
    }
    return newest->index == index ? newest : NULL;
}

bool snapshot_keep_if_held(struct snapshot *newest)
{
    struct held_snapshots *h = &newest->holds;
    if (!is_held(h, newest->index)) {
        return false;
    }
    struct snapshot *kept = array_push(h->replaced, h->n_replaced, h->cap_replaced);
    *kept = (struct snapshot){
        .index = newest->index, .term = newest->term, .bytes = newest->bytes, .verified = newest->verified};
    newest->verified = (struct snapshot_decoder){0};
    buf_append_slice(&kept->attached, buf_slice(&newest->attached));
    return true;
}

static void forget(struct snapshot *replaced)
{
    buf_fini(&replaced->attached);
    snapshot_decoder_fini(&replaced->verified);
}

enum store_status snapshot_hold(struct upkeep_side *s, uint32_t group, const uint64_t *indexes, size_t n)
{
    syn_assert(group < s->options.groups && n <= STORE_HOLDS_MAX);
    struct held_snapshots *h = &s->snapshots[group].holds;
    if (s->error.failed) {
        return STORE_FAILED;
    }
    for (h->n_indexes = 0; h->n_indexes < n; h->n_indexes++) {
        h->indexes[h->n_indexes] = indexes[h->n_indexes];
    }
    for (uint32_t i = h->n_replaced; i-- > 0;) {
        if (is_held(h, h->replaced[i].index)) {
            continue;
        }
        char name[FILE_NAME_BYTES];
        snapshot_name(name, group, h->replaced[i].index);
        /* The removal must be durable before a retired replica's newest snapshot is removed. Otherwise a start could
         * take this one for the newest. */
        int err = s->files.unlink(s->files.ctx, name);
        err = err == 0 ? s->files.sync_dir(s->files.ctx) : err;
        if (err != 0) {
            return io_error(&s->error, false, "remove", name, err);
        }
        forget(&h->replaced[i]);
        h->replaced[i] = h->replaced[--h->n_replaced];
    }
    return STORE_OK;
}

void held_snapshots_fini(struct held_snapshots *h)
{
    for (uint32_t i = 0; i < h->n_replaced; i++) {
        forget(&h->replaced[i]);
    }
    free(h->replaced);
}
