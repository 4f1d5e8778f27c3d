/* Some commands of Redis for tests of scripts: PING, ECHO, SET, GET, DEL, INCR, APPEND over a few short keys; RESP
 * gives its argument as the answer, as it is. */
#ifndef SYN_TESTS_SCRIPTS_FAKE_HOST_H
#define SYN_TESTS_SCRIPTS_FAKE_HOST_H

#include "nodes/scripts/scripts.h"

enum { FAKE_KEYS = 64 };
struct fake_host {
    struct {
        struct buf key, value;
        bool exists;
    } keys[FAKE_KEYS];
    uint32_t n, calls;
};

void fake_host_fini(struct fake_host *h);
void fake_host_call(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply); /* arg: the struct */

/* Runs a text with words as arguments, the first n_keys of them as keys. The answer is borrowed until the next call
 * with this buffer. */
slice_t fake_run(struct scripts *s, struct fake_host *h, slice_t text, const slice_t *words, uint32_t n_words,
                 uint32_t n_keys, struct buf *reply);

#endif
