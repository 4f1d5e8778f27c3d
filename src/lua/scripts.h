/* Runs users' Redis Lua scripts inside a replicated state machine (docs/internals/scripts.md).
 *
 * A run depends only on its text, keys and arguments and on the replies of the host, which executes the script's
 * commands. Equal inputs therefore give equal bytes on every machine. A run's "work", an estimate of its CPU time, is
 * limited. It is counted instead of timed, so a script stops at the same point everywhere. No state carries over from
 * one run to the next. */
#ifndef SYN_LUA_SCRIPTS_H
#define SYN_LUA_SCRIPTS_H

#include "utils/buf.h"

/* A script engine. It acquires its Lua state with its first script, and shares that state with the other engines of the
 * same thread. From then on it may be used only on that thread. */
struct scripts;

/* Creates an engine. The callback `memory` supplies Lua's memory, as described for arena_init(). If it is NULL, which
 * is meant for tests, the engine searches for a suitable address with malloc, and no script gets more than
 * SCRIPT_MEMORY_BYTES. */
struct scripts *scripts_new(void *(*memory)(size_t bytes));

/* Returns the calling thread's pointer to the Lua state that all of its engines share. A thread that takes over
 * another's engines must copy that pointer first, and copy it back afterwards. */
struct script_memory **scripts_of_thread(void);

/* Frees the engine. Accepts NULL. */
void scripts_free(struct scripts *s);

/* Executes the commands of redis.call and redis.pcall. `call` must append exactly one RESP3 value or error to `reply`,
 * and must not run or compile a script. `argv` and `reply` are borrowed for the call. A command's effects remain even
 * if the script fails later. */
struct script_host {
    void *arg;
    void (*call)(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply);
    /* Answers redis.acl_check_cmd in the same way, with a boolean or an error. If it is NULL, that call fails. */
    void (*check_access)(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply);
};

/* Lets the host charge extra work (see SCRIPT_WORK) for the command that it is executing, such as BITCOUNT on a long
 * value. The engine already charges 0.5 us per command, plus its arguments and its reply. If the limit is exceeded, the
 * script is aborted after the command returns. */
void scripts_add_work(struct scripts *s, uint64_t work);

/* Lifts script_request.trial_work. The host calls this once the running script has had an effect. */
void scripts_end_trial(struct scripts *s);

/* These two describe the running script to its host: its remaining work, and the version chosen by redis.setresp. */
int64_t scripts_work_left(const struct scripts *s);
int scripts_resp_version(const struct scripts *s);

/* The work of one command or transaction, and the memory of one script, at which they are stopped. */
struct ceiling {
    int64_t work;
    uint64_t memory_bytes; /* from SCRIPT_MEMORY_BYTES to LIMIT_SCRIPT_MEMORY_MIB */
};

static inline bool ceiling_eq(struct ceiling a, struct ceiling b)
{
    return a.work == b.work && a.memory_bytes == b.memory_bytes;
}

/* A script with its KEYS and ARGV. Everything is borrowed for the run. */
struct script_request {
    slice_t text;
    const slice_t *keys;
    uint32_t n_keys;
    const slice_t *args;
    uint32_t n_args;
    /* Points to the remaining work of a budget that several runs share. The run is limited to that amount, and
     * subtracts what it used. If `work` is NULL, the limit is SCRIPT_WORK. */
    int64_t *work;
    /* If not NULL, the script's commands are paid from a separate budget of SCRIPT_COMMAND_WORK while that lasts. This
     * points to the part of it that has been used, and the run adds to that. */
    uint64_t *command_work;
    /* The SHA-1 of the text, or NULL for a run as in cluster versions before 8. With a SHA, the script is compiled
     * before the run begins and outside its budget, or restored from the image cache. Its math.random starts from
     * `seed` instead of 0, and redis.call accepts more arguments. */
    const char *sha;
    uint64_t seed;
    /* Zero before cluster version 9. Otherwise the ceiling replaces the fixed limits below, `sha` and `work` are
     * required, and `command_work` is not used. Compiling has all of the ceiling's work to itself. */
    struct ceiling ceiling;
    /* If this is not 0, the script is given up, without a reply, after this much work (scripts_end_trial). */
    int64_t trial_work;
};

/* The reason why a run was aborted. */
enum script_abort_reason {
    SCRIPT_NOT_ABORTED,
    SCRIPT_OUT_OF_WORK,
    SCRIPT_OUT_OF_MEMORY,
    SCRIPT_INTERRUPTED, /* by script_request.trial_work */
    SCRIPT_PANICKED     /* an error outside any protected call: an engine bug */
};

/* How a request with a SHA was compiled, and how it ended. Only `from_image` may differ between machines. */
struct script_outcome {
    bool compiled, from_image;
    bool drew_random, set_seed; /* The script has called math.random, and math.randomseed. */
    enum script_abort_reason aborted;
    uint64_t compile_work; /* 0 if the script was not even compiled, because it is too long or has no budget */
};

/* Runs a script, and appends one RESP3 value or error to `reply`. If the request has a
 * SHA, `host` may be NULL. The script is then only compiled, and nothing is appended unless that fails. */
struct script_outcome scripts_run(struct scripts *s, const struct script_request *request,
                                  const struct script_host *host, struct buf *reply);

/* Restores the image of a script as its next run would, and asserts that the arena then equals the image byte for byte.
 * It does nothing if the engine has no such image. Tests call it after a run. */
void scripts_check_restore(struct scripts *s, const char *sha);

/* Returns true, with an error in `error`, if the text exceeds `bytes_max`. */
bool scripts_is_too_long(slice_t text, uint32_t bytes_max, struct buf *error);

/* Returns a hash, never 0, of the engine's behaviour, with which nodes check that they run scripts identically. It is
 * equal for two engines that compute the same results and count the same work. It runs some test scripts, which takes
 * about a millisecond. */
uint64_t scripts_fingerprint(struct scripts *s);

/* Returns the same for runs with a ceiling, in the cases that processors would otherwise decide (x86_results.h). */
uint64_t scripts_portable_fingerprint(struct scripts *s);

/* Returns all the work that this engine has counted so far, for running and for compiling. */
uint64_t scripts_work_done(const struct scripts *s);

/* Returns true if the script's "#!lua" line has the flag no-writes. The host must then refuse writes with Redis' error
 * "ERR Write commands are not allowed from read-only scripts." */
bool scripts_is_read_only(slice_t text);

/* The limits of a run without a ceiling. SCRIPT_WORK is in units of about a nanosecond. A Lua instruction costs 8
 * units, and slower operations are charged according to their size. */
enum {
    SCRIPT_TEXT_BYTES = 64 * 1024,          /* compiling is quadratic at worst: 0.1 s for this size */
    SCRIPT_MEMORY_BYTES = 16 * 1024 * 1024, /* in use at one time, including the libraries */
    SCRIPT_REPLY_BYTES = 1024 * 1024,
    SCRIPT_REPLY_DEPTH = 14, /* nested tables */
    SCRIPT_WORK = 64 * 1000 * 1000,
    SCRIPT_COMMAND_WORK = 64 * 1000 * 1000, /* BullMQ's scripts remove up to 10,000 jobs, with 7 commands for each. */
    SCRIPT_SHA_BYTES = 40,                  /* the length of a SHA-1 in hexadecimal digits */
};

/* Writes the SHA-1 of `text` in lower-case hexadecimal, terminated by NUL. */
void script_sha(slice_t text, char hex[SCRIPT_SHA_BYTES + 1]);

/* Copies a SHA-1 that a client has sent into that form. Returns false if it is none. */
bool script_sha_parse(slice_t sha, char hex[SCRIPT_SHA_BYTES + 1]);

/* Returns a hash of the SCRIPT_SHA_BYTES digits at `hex`, for use in a map. */
uint64_t script_sha_hash(const char *hex);

#endif
