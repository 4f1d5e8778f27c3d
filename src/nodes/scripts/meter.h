/* Work that a script has left. Everything in Lua that can take longer than an instruction pays here for what it does,
 * in units of about a nanosecond; a count and never a clock, so that a script that does too much ends at the same point
 * on every replica.
 *
 * Such an end leaves Lua by a jump: no pcall of the script sees it, and the whole state is thrown away. So whatever a
 * library holds between two calls of Lua must lie in the arena or belong to struct scripts. */
#ifndef SYN_NODES_SCRIPTS_METER_H
#define SYN_NODES_SCRIPTS_METER_H

#include <setjmp.h>
#include <stdint.h>

#include "nodes/scripts/arena.h"

struct lua_table;

enum script_abort_reason {
    SCRIPT_NOT_ABORTED,
    SCRIPT_OUT_OF_WORK,
    SCRIPT_OUT_OF_MEMORY,
    SCRIPT_PANICKED /* an error that no call protects against: a bug of ours */
};

struct meter {
    int64_t left;
    struct arena *arena;
    bool libraries_read_only;        /* tables of the libraries may not be changed */
    bool gc_running;                 /* garbage: most runs end before there is enough of it */
    size_t collect_at;               /* bytes in use */
    uint64_t text_bytes;             /* of all that was compiled in this run */
    const struct lua_table *growing; /* Lua adds a key to it, and may need more nodes */
    jmp_buf abort_jump;
};

/* Lua's functions for memory, strings and tables are told no more than what they are to do, so the run of a thread is
 * known by this alone. */
extern _Thread_local struct meter *meter;

__attribute__((noreturn, cold)) void meter_abort(enum script_abort_reason why);

static inline void meter_charge(uint64_t work)
{
    if (__builtin_expect((meter->left -= (int64_t)work) < 0, 0)) {
        meter_abort(SCRIPT_OUT_OF_WORK);
    }
}

#define TWO_TO_63 9223372036854775808.0 /* the first number above the integers of 64 bits */

enum { WORK_INSTRUCTION = 8, WORK_CALL = 8, WORK_NUMBER_TEXT = 200 };

#endif
