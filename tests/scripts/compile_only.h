/* Compiles a script without running it, as SCRIPT LOAD does. */
#ifndef SYN_TESTS_SCRIPTS_COMPILE_ONLY_H
#define SYN_TESTS_SCRIPTS_COMPILE_ONLY_H

#include "lua/scripts.h"

/* Returns true if `text` compiles. Otherwise it appends Redis' error to `error`. */
static inline bool compile_only(struct scripts *s, slice_t text, struct buf *error)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    script_sha(text, sha);
    return scripts_run(s, &(struct script_request){.text = text, .sha = sha}, NULL, error).compiled;
}

#endif
