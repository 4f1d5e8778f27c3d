/* Scripts at the doors: their texts by hash, and those of lock libraries that are one operation here. */
#ifndef SYN_NODES_CACHE_DOORS_SCRIPTS_DOOR_H
#define SYN_NODES_CACHE_DOORS_SCRIPTS_DOOR_H

#include "utils/list.h"
#include "utils/map.h"
#include "utils/slice.h"

struct call;
struct known_script;

enum { SCRIPT_SHA_BYTES = 40 };

/* script_cache.c */
struct cached_script {
    struct map_node by_sha;
    struct list link;                 /* the one that was used last stands last */
    char sha[SCRIPT_SHA_BYTES + 1];   /* lower case */
    const struct known_script *known; /* or NULL */
    uint32_t len;
    uint8_t text[];
};
struct script_cache {
    struct map by_sha;
    struct list all;
    uint64_t bytes;
};
void script_cache_init(struct script_cache *t);
void script_cache_fini(struct script_cache *t);
void script_cache_clear(struct script_cache *t);
struct cached_script *
script_cache_find(struct script_cache *t,
                  slice_t sha); /* in any case; NULL: it was not sent to this node, or is forgotten */
struct cached_script *script_cache_add(struct script_cache *t, slice_t text);
void script_sha(slice_t text, char out[SCRIPT_SHA_BYTES + 1]);

/* known_scripts.c */
struct script_args {
    const slice_t *keys, *args;
    uint32_t n_keys, n_args;
};
const struct known_script *known_script_of(slice_t text);    /* NULL: it is none */
const struct known_script *known_script_by_sha(slice_t sha); /* of the text that the library sends */
/* True: the call is answered, or will be. False: it is to run as any other script does. */
bool known_script_run(struct call *c, const struct known_script *k, const struct script_args *w);

#endif
