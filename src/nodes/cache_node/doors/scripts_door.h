/* What a node itself knows about scripts: the well-known scripts of lock libraries, which can run as plain commands,
 * and a cache of texts for EVALSHA. From cluster version 8 on, that cache only gains the texts of such well-known
 * scripts, and keeps those from before the upgrade. All others are in the groups' tables (keyspace/script_table.h). */
#ifndef SYN_NODES_CACHE_DOORS_SCRIPTS_DOOR_H
#define SYN_NODES_CACHE_DOORS_SCRIPTS_DOOR_H

#include "nodes/scripts/scripts.h"
#include "utils/list.h"
#include "utils/map.h"
#include "utils/slice.h"

struct call;
struct known_script;

/* A script text in the cache (script_cache.c). */
struct cached_script {
    struct map_node by_sha;
    struct list link;                 /* in script_cache.all */
    char sha[SCRIPT_SHA_BYTES + 1];   /* lower case */
    const struct known_script *known; /* NULL unless it is a well-known script */
    uint32_t len;
    uint8_t text[];
};

/* One node's cache of script texts. */
struct script_cache {
    struct map by_sha;
    /* All scripts, the least recently used first. */
    struct list all;
    /* The total length of the texts. */
    uint64_t bytes;
};

/* Initializes an empty cache. */
void script_cache_init(struct script_cache *t);

/* Frees the cache and all of its scripts. */
void script_cache_fini(struct script_cache *t);

/* Removes all scripts. The cache stays usable. */
void script_cache_clear(struct script_cache *t);

/* Returns the script with this SHA-1, in upper or lower case, and marks it as recently used. Returns NULL if this node
 * never received the script or has evicted it. The result is valid until the cache is next added to or cleared. */
struct cached_script *script_cache_find(struct script_cache *t, slice_t sha);

/* Returns the cached script with this text. A new text is copied into the cache, which may evict others. */
struct cached_script *script_cache_add(struct script_cache *t, slice_t text);

/* The KEYS and ARGV of a script call. The functions that follow are in known_scripts.c. */
struct script_args {
    const slice_t *keys, *args;
    uint32_t n_keys, n_args;
};

/* Parses the arguments of EVAL or EVALSHA. Returns false with an error in c->reply. */
bool script_args_parse(struct call *c, struct script_args *w);

/* Returns the well-known script that `text` is, or NULL. */
const struct known_script *known_script_of(slice_t text);

/* Returns the well-known script whose text, as its library sends it, has this SHA-1, or NULL. */
const struct known_script *known_script_by_sha(slice_t sha);

/* Tries to run a well-known script as a native operation. Returns true if the call has been or will be answered, and
 * false if the caller must run it as ordinary Lua. */
bool known_script_run(struct call *c, const struct known_script *k, const struct script_args *w);

#endif
