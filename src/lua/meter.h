/* Meters the work of a script. Every operation that can take longer than a Lua instruction is charged here, in units of
 * about a nanosecond. Work is counted, never timed, so a script that exceeds its limit stops at the same point on every
 * replica.
 *
 * A script is aborted by a longjmp out of Lua, which its pcall cannot catch, and the whole state is discarded. Any
 * memory that a library holds across calls into Lua must therefore be in the arena or belong to struct scripts. */
#ifndef SYN_LUA_METER_H
#define SYN_LUA_METER_H

#include <setjmp.h>
#include <stdint.h>

#include "lua/arena.h"
#include "lua/scripts.h"

struct lua_table;

/* The work and memory accounting of one run. */
struct meter {
    /* The remaining work is the sum of these two. The run is aborted when `left` becomes negative. `reserve` is
     * withheld until scripts_end_trial(). */
    int64_t left, reserve;
    bool has_ceiling; /* the run follows cluster version 9 (script_request.ceiling) */
    struct arena *arena;
    bool libraries_read_only;        /* changing a library's table raises an error */
    bool gc_running;                 /* false at first: most runs end before they need a collection */
    bool has_collected;              /* the collector has run, so any object may have been written to */
    size_t collect_at;               /* the arena use, in bytes, that triggers a collection */
    uint64_t text_bytes;             /* the length of all source text compiled in this run */
    const struct lua_table *growing; /* a large table that Lua may be rehashing, or NULL */
    jmp_buf abort_jump;              /* setjmp() returns an enum script_abort_reason */
};

/* The meter of this thread's current run, or NULL between runs. It is global because Lua's functions for memory,
 * strings and tables have no parameter that could carry it. */
extern _Thread_local struct meter *meter;

/* Aborts the current run by jumping to meter->abort_jump. */
__attribute__((noreturn, cold)) void meter_abort(enum script_abort_reason why);

/* Enlarges the arena for a block of `bytes`, or aborts the run if it may have no more memory. */
__attribute__((cold)) void meter_grow_arena(size_t bytes);

/* Charges `work` units to the current run, and aborts the run if that exceeds its limit. */
static inline void meter_charge(uint64_t work)
{
    if (__builtin_expect((meter->left -= (int64_t)work) < 0, 0)) {
        meter_abort(SCRIPT_OUT_OF_WORK);
    }
}

/* Charges `work` under a ceiling, and otherwise the price that earlier cluster versions have fixed. */
static inline void meter_charge_by_version(uint64_t earlier_work, uint64_t work)
{
    meter_charge(meter->has_ceiling ? work : earlier_work);
}

/* Under a ceiling, this many units of the meter count as one unit of a command's work, so that an endless script
 * pauses a node for about as long whether it computes or calls commands. */
enum { METER_UNITS_PER_WORK = 2 };

#define TWO_TO_63 9223372036854775808.0 /* the smallest double above INT64_MAX */

/* The work charged for a Lua instruction, for a call of a short C function, and for converting a number to or from
 * text. */
enum { WORK_INSTRUCTION = 8, WORK_CALL = 8, WORK_NUMBER_TEXT = 200 };

#endif
