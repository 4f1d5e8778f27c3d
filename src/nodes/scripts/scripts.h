/* Redis' Lua scripts inside a replicated state machine (docs/internals/scripts.md).
 *
 * A run is a function of its text, its keys, its arguments and what the host answers: equal ones give equal bytes on
 * every machine. It ends after a bounded amount of work, which is counted and not timed, so that it ends at the same
 * point everywhere. Nothing of a run is left for the next one. */
#ifndef SYN_NODES_SCRIPTS_SCRIPTS_H
#define SYN_NODES_SCRIPTS_SCRIPTS_H

#include "utils/buf.h"

/* One for each machine. Its memory is made with the first script, and is the same for all that one thread runs first:
 * so these are for that thread alone. */
struct scripts;
/* memory: gives a piece that begins at a multiple of 4 GB, and keeps it. NULL: malloc is searched for one, which needs
 * 4 GB for a moment, if untouched. */
struct scripts *scripts_new(void *(*memory)(size_t bytes));
void scripts_free(struct scripts *s);

/* What redis.call and redis.pcall ask. Appends one RESP3 value or error to reply, which is borrowed for the call; argv
 * too. It must not run or compile a script. What was done stays done, also when the script fails afterwards. */
struct script_host {
    void *arg;
    void (*call)(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply);
};
/* For the host, during a call: this command was so much work (see SCRIPT_WORK) beyond 0.5 us, its words and its answer;
 * as BITCOUNT over a long value is. The script may end behind the call. */
void scripts_add_work(struct scripts *s, uint64_t work);

struct script_request {
    slice_t text;
    const slice_t *keys;
    uint32_t n_keys;
    const slice_t *args;
    uint32_t n_args;
    int64_t *work; /* that is left for several runs together, which this one takes its own from; NULL: SCRIPT_WORK is
                      for it alone */
};
/* Appends one RESP3 value or one error to reply, never more than SCRIPT_REPLY_BYTES. */
void scripts_run(struct scripts *s, const struct script_request *request, const struct script_host *host,
                 struct buf *reply);

/* At a door, before anything is asked of a group: does the text compile? False: `error` has one RESP error in Redis'
 * words. It changes nothing. */
bool scripts_compile(struct scripts *s, slice_t text, struct buf *error);

/* Returns a number, never 0, that is equal for two engines that compute the same results and count the same work. It
 * runs some probe scripts, which takes about a millisecond. */
uint64_t scripts_fingerprint(struct scripts *s);

/* Returns all the work that this engine has counted so far, for running and for compiling. */
uint64_t scripts_work_done(const struct scripts *s);

/* Its first line is #!lua with the flag no-writes: the host is to refuse writes, in Redis' words "ERR Write commands
 * are not allowed from read-only scripts." */
bool scripts_is_read_only(slice_t text);

/* Bounds of one run. SCRIPT_WORK is counted in units of about a nanosecond: an instruction of Lua's is 8 of them,
 * whatever may take longer counts as what it takes. */
enum {
    SCRIPT_TEXT_BYTES = 64 * 1024,          /* compiling takes quadratic time in the worst case: this much is 0.1 s */
    SCRIPT_MEMORY_BYTES = 16 * 1024 * 1024, /* at one time, with the libraries */
    SCRIPT_REPLY_BYTES = 1024 * 1024,
    SCRIPT_REPLY_DEPTH = 14, /* of tables in tables: readers of RESP here take 15, one of which EXEC needs */
    SCRIPT_WORK = 64 * 1000 * 1000,
};

#endif
