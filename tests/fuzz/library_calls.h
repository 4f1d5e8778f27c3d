/* The calls of the C library whose replies cli_replies.c fuzzes. */
#ifndef SYN_TESTS_FUZZ_LIBRARY_CALLS_H
#define SYN_TESTS_FUZZ_LIBRARY_CALLS_H

#include <signal.h>
#include <stdint.h>

/* Connects and makes the call that `letter` selects, which must explain a failure. A wait ends once *stop is set. */
void library_call(uint8_t letter, const volatile sig_atomic_t *stop);

#endif
