/* Implements a node's own cache of script texts by their SHA-1 (scripts_door.h).
 *
 * The cache holds at most TEXTS_MAX scripts and TEXTS_BYTES bytes, and evicts the least recently used script. */
#include "nodes/cache_node/doors/scripts_door.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <stdlib.h>

enum { TEXTS_MAX = 10 * 1000, TEXTS_BYTES = 16 * 1024 * 1024 };

void script_cache_init(struct script_cache *t)
{
    map_init(&t->by_sha);
    list_init(&t->all);
    t->bytes = 0;
}

static void evict(struct script_cache *t, struct cached_script *s)
{
    map_remove(&t->by_sha, &s->by_sha);
    list_remove(&s->link);
    t->bytes -= s->len;
    free(s);
}

void script_cache_clear(struct script_cache *t)
{
    while (!list_empty(&t->all)) {
        evict(t, CONTAINER_OF(t->all.next, struct cached_script, link));
    }
}

void script_cache_fini(struct script_cache *t)
{
    script_cache_clear(t);
    map_fini(&t->by_sha);
}

static bool has_sha(const struct map_node *m, const void *sha)
{
    return memcmp(CONTAINER_OF(m, struct cached_script, by_sha)->sha, sha, SCRIPT_SHA_BYTES) == 0;
}

struct cached_script *script_cache_find(struct script_cache *t, slice_t sha)
{
    char lower[SCRIPT_SHA_BYTES + 1];
    struct map_node *m =
        script_sha_parse(sha, lower) ? map_find(&t->by_sha, hash_bytes(0, slice_str(lower)), lower, has_sha) : NULL;
    if (m == NULL) {
        return NULL;
    }
    struct cached_script *s = CONTAINER_OF(m, struct cached_script, by_sha);
    list_remove(&s->link);
    list_push_back(&t->all, &s->link);
    return s;
}

struct cached_script *script_cache_add(struct script_cache *t, slice_t text)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    script_sha(text, sha);
    struct cached_script *s = script_cache_find(t, slice_str(sha));
    if (s != NULL) {
        return s;
    }
    while (!list_empty(&t->all) && (t->by_sha.count >= TEXTS_MAX || t->bytes + text.len > TEXTS_BYTES)) {
        evict(t, CONTAINER_OF(t->all.next, struct cached_script, link));
    }
    s = xmalloc(sizeof *s + text.len);
    memcpy(s->sha, sha, sizeof sha);
    s->len = (uint32_t)text.len;
    s->known = known_script_of(text);
    memcpy(s->text, text.ptr, text.len);
    t->bytes += text.len;
    list_push_back(&t->all, &s->link);
    map_insert(&t->by_sha, &s->by_sha, hash_bytes(0, slice_str(sha)));
    return s;
}
