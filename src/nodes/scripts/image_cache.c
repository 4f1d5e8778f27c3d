/* Implements the cache of compiled scripts (image_cache.h). */
#include "nodes/scripts/image_cache.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { CACHE_BYTES = 32 * 1024 * 1024 };

static void evict_down_to(struct image_cache *cache, size_t bytes)
{
    while (cache->bytes > bytes) {
        struct script_image *oldest = CONTAINER_OF(cache->images.prev, struct script_image, link);
        cache->bytes -= oldest->size;
        list_remove(&oldest->link);
        free(oldest);
    }
}

void image_cache_init(struct image_cache *cache)
{
    list_init(&cache->images);
    cache->bytes = 0;
}

void image_cache_fini(struct image_cache *cache)
{
    evict_down_to(cache, 0);
}

const struct script_image *image_cache_find(struct image_cache *cache, const char *sha)
{
    list_each (it, &cache->images) {
        struct script_image *image = CONTAINER_OF(it, struct script_image, link);
        if (memcmp(image->sha, sha, SCRIPT_SHA_BYTES) == 0) {
            list_remove(it);
            list_push_front(&cache->images, it);
            return image;
        }
    }
    return NULL;
}

struct script_image *image_cache_add(struct image_cache *cache, const char *sha, const struct arena *arena)
{
    size_t size = arena_extent(arena);
    evict_down_to(cache, CACHE_BYTES - size);
    struct script_image *image = xmalloc(sizeof *image + size);
    image->size = size;
    memcpy(image->sha, sha, sizeof image->sha);
    memcpy(image->bytes, arena, size);
    list_push_front(&cache->images, &image->link);
    cache->bytes += size;
    return image;
}
