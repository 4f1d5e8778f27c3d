/* A bounded cache of images: copies of the arena as it is right after a script was compiled. Restoring an image gives
 * the same bytes as compiling again, so the cache changes no address, no price and no result. */
#ifndef SYN_LUA_IMAGE_CACHE_H
#define SYN_LUA_IMAGE_CACHE_H

#include "lua/arena.h"
#include "lua/scripts.h"
#include "utils/list.h"
#include "utils/map.h"

struct script_image {
    struct list link;
    struct map_node by_sha;
    char sha[SCRIPT_SHA_BYTES + 1];
    uint64_t compile_work, text_bytes; /* what the meter had counted */
    struct ceiling ceiling;            /* under which the script was compiled */
    size_t size, arena_capacity;
    uint8_t bytes[];
};

struct image_cache {
    struct list images; /* the most recently used first */
    struct map by_sha;
    size_t bytes;
};

void image_cache_init(struct image_cache *cache);
void image_cache_fini(struct image_cache *cache);

/* Returns the image of a script and marks it as recently used, or returns NULL. */
const struct script_image *image_cache_find(struct image_cache *cache, const char *sha);

/* Adds a copy of the arena in place of any other image of the script, and evicts the least recently used images to make
 * room. */
struct script_image *image_cache_add(struct image_cache *cache, const char *sha, const struct arena *arena);

#endif
