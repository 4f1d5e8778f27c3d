/* Implements the replicated table of scripts (script_table.h). */
#include "nodes/replicated/machine/script_table.h"

#include "nodes/state_machine/snapshot_records.h"
#include "utils/alloc.h"
#include "utils/limits.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    REC_COMPILED = SCRIPT_RECORD_KINDS_FROM,
    REC_SCRIPT, /* plus the script's class */
    /* A script that has paid for compiling pays again after others of this total weight have. The weight of a script is
     * its length plus WEIGHT_BYTES. */
    WARM_BYTES = 2 * 1024 * 1024,
    WEIGHT_BYTES = 16 * 1024,
};

static void save_script(const struct snap_item *item, struct buf *out)
{
    const struct stored_script *s = CONTAINER_OF(item, struct stored_script, item);
    buf_put_u64(out, s->warm_until);
    buf_put_bytes(out, s->text);
}

static struct snap_table snap_table_of(const struct script_table *t, enum script_class class)
{
    return (struct snap_table){(uint8_t)(t->first_rank + class), (uint8_t)(REC_SCRIPT + class), save_script};
}

static void join_class(struct script_table *t, struct stored_script *s, enum script_class class)
{
    s->class = class;
    t->classes[class].count++;
    t->classes[class].bytes += s->text.len;
    snap_add(t->writer, &t->classes[class].scripts, &s->item);
}

static void leave_class(struct script_table *t, struct stored_script *s)
{
    struct snap_table table = snap_table_of(t, s->class);
    t->classes[s->class].count--;
    t->classes[s->class].bytes -= s->text.len;
    snap_remove(t->writer, &table, &s->item);
}

static void evict_oldest(struct script_table *t, enum script_class class)
{
    struct stored_script *s = CONTAINER_OF(t->classes[class].scripts.next, struct stored_script, item.link);
    leave_class(t, s);
    map_remove(&t->by_sha, &s->by_sha);
    t->digest ^= hash_bytes(0, slice_str(s->sha));
    free(s);
}

void script_table_init(struct script_table *t, struct snap_writer *writer, uint8_t first_rank)
{
    *t = (struct script_table){.writer = writer, .first_rank = first_rank};
    map_init(&t->by_sha);
    for (enum script_class class = 0; class < SCRIPT_CLASSES; class ++) {
        list_init(&t->classes[class].scripts);
    }
}

void script_table_clear(struct script_table *t)
{
    for (enum script_class class = 0; class < SCRIPT_CLASSES; class ++) {
        while (t->classes[class].count > 0) {
            evict_oldest(t, class);
        }
    }
}

void script_table_fini(struct script_table *t)
{
    script_table_clear(t);
    map_fini(&t->by_sha);
}

static void trim_class(struct script_table *t, enum script_class class, uint64_t count, uint64_t bytes)
{
    while (t->classes[class].count > count || t->classes[class].bytes > bytes) {
        evict_oldest(t, class);
    }
}

void script_table_trim(struct script_table *t, const struct version_limits *limits)
{
    trim_class(t, SCRIPTS_LOADED, LIMIT_LOADED_SCRIPTS, limits->loaded_script_bytes);
    trim_class(t, SCRIPTS_EVALUATED, LIMIT_EVAL_SCRIPTS, limits->eval_script_bytes);
    trim_class(t, SCRIPTS_INVALID, 0, 0);
}

static bool has_sha(const struct map_node *node, const void *sha)
{
    return memcmp(CONTAINER_OF(node, struct stored_script, by_sha)->sha, sha, SCRIPT_SHA_BYTES) == 0;
}

static struct stored_script *find_lower_case(const struct script_table *t, const char *sha)
{
    struct map_node *node = map_find((struct map *)&t->by_sha, script_sha_hash(sha), sha, has_sha);
    return node != NULL ? CONTAINER_OF(node, struct stored_script, by_sha) : NULL;
}

struct stored_script *script_table_find(const struct script_table *t, slice_t sha)
{
    if (t->by_sha.count == 0 || sha.len != SCRIPT_SHA_BYTES) {
        return NULL;
    }
    char lower[SCRIPT_SHA_BYTES + 1];
    struct stored_script *s = find_lower_case(t, (const char *)sha.ptr);
    return s == NULL && script_sha_parse(sha, lower) ? find_lower_case(t, lower) : s;
}

static bool mentions(slice_t text, slice_t word)
{
    return text.len >= word.len && memmem(text.ptr, text.len, word.ptr, word.len) != NULL;
}

struct stored_script *script_table_add(struct script_table *t, slice_t text)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    script_sha(text, sha);
    struct stored_script *s = script_table_find(t, slice_str(sha));
    if (s != NULL) {
        return s;
    }
    s = xmalloc(sizeof *s + text.len);
    *s = (struct stored_script){.text = slice_of(s->bytes, text.len)};
    memcpy(s->sha, sha, sizeof sha);
    s->needs_counts = mentions(text, SLICE_LIT("publish")) || mentions(text, SLICE_LIT("PUBLISH")) ||
                      mentions(text, SLICE_LIT("numsub")) || mentions(text, SLICE_LIT("NUMSUB"));
    if (text.len > 0) {
        memcpy(s->bytes, text.ptr, text.len);
    }
    map_insert(&t->by_sha, &s->by_sha, script_sha_hash(sha));
    t->digest ^= hash_bytes(0, slice_str(sha));
    join_class(t, s, SCRIPTS_EVALUATED);
    return s;
}

void script_table_use(struct script_table *t, struct stored_script *s, enum script_class class)
{
    leave_class(t, s);
    join_class(t, s, class);
}

bool script_table_pays_compiling(struct script_table *t, struct stored_script *s)
{
    if (s->class == SCRIPTS_INVALID) {
        return true;
    }
    if (script_table_is_warm(t, s)) {
        return false;
    }
    struct snap_table table = snap_table_of(t, s->class);
    snap_touch(t->writer, &table, &s->item);
    t->compiled += s->text.len + WEIGHT_BYTES;
    s->warm_until = t->compiled + WARM_BYTES;
    return true;
}

void script_table_write_head(const struct script_table *t)
{
    if (t->compiled > 0) {
        size_t at = record_begin(&t->writer->out, REC_COMPILED);
        buf_put_u64(&t->writer->out, t->compiled);
        record_end(&t->writer->out, at);
    }
}

bool script_table_write(struct script_table *t, enum script_class class, size_t max)
{
    struct snap_table table = snap_table_of(t, class);
    return snap_write(t->writer, &table, &t->classes[class].scripts, max);
}

bool script_table_restore(struct script_table *t, uint8_t kind, slice_t body)
{
    struct reader r = reader_of(body);
    uint64_t number = reader_u64(&r);
    if (kind == REC_COMPILED) {
        t->compiled = number;
        return reader_done(&r);
    }
    slice_t text = reader_bytes(&r);
    if (!reader_done(&r) || kind >= REC_SCRIPT + SCRIPTS_INVALID) {
        return false;
    }
    struct stored_script *s = script_table_add(t, text);
    script_table_use(t, s, kind - REC_SCRIPT);
    s->warm_until = number;
    return true;
}

uint64_t script_table_hash(const struct script_table *t)
{
    uint64_t hash = t->compiled;
    for (enum script_class class = 0; class < SCRIPT_CLASSES; class ++) {
        list_each (it, (struct list *)&t->classes[class].scripts) {
            const struct stored_script *s = CONTAINER_OF(it, struct stored_script, item.link);
            hash = hash_bytes(hash + s->warm_until + class, slice_str(s->sha));
        }
    }
    return hash;
}
