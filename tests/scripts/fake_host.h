/* A fake host for tests of the script engine. It implements the Redis commands PING, ECHO, SET, GET, DEL, INCR and
 * APPEND on a small table of keys. The extra command RESP returns its argument unchanged as the encoded reply. */
#ifndef SYN_TESTS_SCRIPTS_FAKE_HOST_H
#define SYN_TESTS_SCRIPTS_FAKE_HOST_H

#include "lua/scripts.h"

/* The number of distinct keys that one host can be asked about. One more fails an assertion. */
enum { FAKE_KEYS = 64 };

/* The host's keys and values. A zeroed struct is an empty host. */
struct fake_host {
    struct ceiling ceiling; /* If this is zero, fake_run() follows the cluster versions before 8. */
    struct {
        struct buf key, value;
        bool exists;
    } keys[FAKE_KEYS];
    /* The number of entries used in `keys`, and the number of commands executed. */
    uint32_t n, calls;
};

/* Frees the keys and values, and leaves the host empty. */
void fake_host_fini(struct fake_host *h);

/* Executes one command and appends its RESP reply to `reply`. `arg` points to a struct fake_host. */
void fake_host_call(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply);

/* Runs the script `text` against the host. The first n_keys of `args` become KEYS and the rest become ARGV. Replaces
 * the contents of `reply` with the script's RESP reply, and returns a slice of that buffer. */
slice_t fake_run(struct scripts *s, struct fake_host *h, slice_t text, const slice_t *args, uint32_t n_args,
                 uint32_t n_keys, struct buf *reply);

#endif
