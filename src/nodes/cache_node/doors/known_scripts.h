/* The well-known scripts of lock libraries, which can run as plain commands. */
#ifndef SYN_NODES_CACHE_DOORS_KNOWN_SCRIPTS_H
#define SYN_NODES_CACHE_DOORS_KNOWN_SCRIPTS_H

#include "utils/slice.h"

struct call;
struct known_script;

/* The KEYS and ARGV of a script call. */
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
