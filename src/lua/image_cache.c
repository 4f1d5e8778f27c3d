/* Implements the cache of compiled scripts (image_cache.h). */
#include "lua/image_cache.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { CACHE_BYTES = 32 * 1024 * 1024 };

static void evict(struct image_cache *cache, struct script_image *image)
{
    cache->bytes -= image->size;
    list_remove(&image->link);
    map_remove(&cache->by_sha, &image->by_sha);
    free(image);
}

static void evict_down_to(struct image_cache *cache, size_t bytes)
{
    while (cache->bytes > bytes) {
        evict(cache, CONTAINER_OF(cache->images.prev, struct script_image, link));
    }
}

void image_cache_init(struct image_cache *cache)
{
    list_init(&cache->images);
    map_init(&cache->by_sha);
    cache->bytes = 0;
}

void image_cache_fini(struct image_cache *cache)
{
    evict_down_to(cache, 0);
    map_fini(&cache->by_sha);
}

static bool has_sha(const struct map_node *node, const void *sha)
{
    return memcmp(CONTAINER_OF(node, struct script_image, by_sha)->sha, sha, SCRIPT_SHA_BYTES) == 0;
}

const struct script_image *image_cache_find(struct image_cache *cache, const char *sha)
{
    struct map_node *node = map_find(&cache->by_sha, script_sha_hash(sha), sha, has_sha);
    if (node == NULL) {
        return NULL;
    }
    struct script_image *image = CONTAINER_OF(node, struct script_image, by_sha);
    list_remove(&image->link);
    list_push_front(&cache->images, &image->link);
    return image;
}

struct script_image *image_cache_add(struct image_cache *cache, const char *sha, const struct arena *arena)
{
    size_t size = arena_extent(arena);
    struct map_node *old = map_find(&cache->by_sha, script_sha_hash(sha), sha, has_sha);
    if (old != NULL) {
        evict(cache, CONTAINER_OF(old, struct script_image, by_sha));
    }
    evict_down_to(cache, size < CACHE_BYTES ? CACHE_BYTES - size : 0);
    struct script_image *image = xmalloc(sizeof *image + size);
    image->size = size;
    image->arena_capacity = arena_capacity(arena);
    memcpy(image->sha, sha, sizeof image->sha);
    memcpy(image->bytes, arena, size);
    list_push_front(&cache->images, &image->link);
    map_insert(&cache->by_sha, &image->by_sha, script_sha_hash(sha));
    cache->bytes += size;
    return image;
}
