/* Memory of one Lua state: a fixed piece, handed out by a rule that depends on nothing but the sequence of calls.
 *
 * Lua orders the keys of a table by their hash, and an object's is the low half of its address. So the piece begins
 * where the low half of an address is 0: objects that are made in the same order have the same hash in every process.
 * What is kept of the memory (arena_save_image) can be put back as it was. */
#ifndef SYN_NODES_SCRIPTS_ARENA_H
#define SYN_NODES_SCRIPTS_ARENA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct arena; /* lies at the beginning of its own memory */
struct arena_owner {
    struct arena *arena;
    void *piece /* to be freed, or NULL */, *image;
    size_t image_bytes;
};

void arena_init(struct arena_owner *o, size_t bytes, void *(*memory)(size_t bytes)); /* NULL: it finds some by malloc */
void arena_fini(struct arena_owner *o);
/* What has been taken so far is fixed from now on: giving it back does nothing, and arena_restore makes the memory what
 * it is now. Once. */
void arena_save_image(struct arena_owner *o);
void arena_restore(struct arena_owner *o);
bool arena_is_fixed(const struct arena *a, const void *p);

/* As malloc, free and realloc; NULL when there is no room. Blocks begin at multiples of 16. */
void *arena_alloc(struct arena *a, size_t bytes);
void arena_free(struct arena *a, void *block);
void *arena_realloc(struct arena *a, void *block, size_t bytes);
size_t arena_used(const struct arena *a); /* bytes of all blocks that were not given back */
void arena_check(const struct arena *a);  /* asserts that blocks and lists are whole */

#endif
