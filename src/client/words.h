/* Builds the arguments of a command. */
#ifndef SYN_CLIENT_WORDS_H
#define SYN_CLIENT_WORDS_H

#include "utils/slice.h"

enum { WORDS_MAX = 24 };

/* A command under construction. It borrows the strings that are added, and stores the text of numbers. */
struct words {
    slice_t v[WORDS_MAX];
    uint32_t n;
    char text[WORDS_MAX][48];
};

/* Returns a command that begins with `count` strings. WORDS("GET", key) counts them itself. */
struct words words_of(const char *const *strings, size_t count);
#define WORDS(...) words_of((const char *[]){__VA_ARGS__}, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))

/* Each of these appends one argument. There must be room for it. */
void words_add(struct words *w, const char *s);
void words_bytes(struct words *w, slice_t bytes);
void words_number(struct words *w, uint64_t v);

/* Appends a name and a number, unless that is 0. */
void words_option(struct words *w, const char *name, uint64_t v);

/* Does the same for a pause or a limit, where SYNAXIS_NO_WAIT or SYNAXIS_NO_LIMIT stands for an explicit 0. */
void words_pause(struct words *w, const char *name, uint64_t ms);

/* Appends a name and a text, unless that is NULL. */
void words_text_option(struct words *w, const char *name, const char *text);

/* Returns true for a write that has no ID, and whose repeat could undo or affect what other clients did meanwhile. */
bool command_is_unrepeatable(slice_t name);

/* Appends IDEM and a new ID, which makes it safe to repeat the command. */
void words_idem(struct words *w);

/* Appends the option KEY of the lock commands, unless `key` is NULL or empty. */
void words_lock_key(struct words *w, const char *key);

/* Sets `w` to the command LOCK.RENEW. */
void words_lock_renew(struct words *w, const char *resource, const char *lock_id, uint64_t ttl_ms);

/* Writes 16 random hexadecimal digits and a NUL. */
void random_id(char out[17]);

enum { UNIQUE_NAME_BYTES = 128 };

/* Writes a name of the form PREFIX:HOST/PID/RANDOM, for the owner of a lock or for a consumer. */
void unique_name(const char *prefix, char out[UNIQUE_NAME_BYTES]);

/* Writes c:PROGRAM@HOST/PID/RANDOM, where PROGRAM is `client_name`, or the program's name if that is NULL. */
void consumer_name(const char *client_name, char out[UNIQUE_NAME_BYTES]);

#endif
