/* Pops from sorted sets, for ZPOPMIN, ZPOPMAX, ZMPOP and their blocking forms (zset_pops.c). The arguments of ZMPOP
 * are parsed by multi_pop_parse() in list_pops.h. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_SORTED_SETS_ZSET_POPS_H
#define SYN_NODES_REPLICATED_COMMANDS_SORTED_SETS_ZSET_POPS_H

#include "nodes/replicated/engine/collection.h"

enum zset_pop_reply {
    ZSET_POP_FLAT,      /* [member, score, ...], as from ZPOPMIN */
    ZSET_POP_PAIRS,     /* [[member, score], ...], as from ZPOPMIN with a count in RESP3 */
    ZSET_POP_KEY_FLAT,  /* [key, member, score], as from BZPOPMIN */
    ZSET_POP_KEY_PAIRS, /* [key, [[member, score], ...]], as from ZMPOP and BZMPOP */
};

/* Replies with up to `count` of the lowest members of a sorted set that is open for writing, or of its highest if `max`
 * is set, removes them and calls collection_modified(). The key in the reply has no database prefix. Returns false with
 * an error in the reply. */
bool zset_pop(struct collection *zset, bool max, uint64_t count, enum zset_pop_reply shape);

#endif
