/* Builds the arguments of a command, and the random IDs in them (words.h). */
#include "client/words.h"

#include "client/synaxis.h"
#include "utils/assert.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

struct words words_of(const char *const *strings, size_t count)
{
    struct words w = {.n = 0};
    for (size_t i = 0; i < count; i++) {
        words_add(&w, strings[i]);
    }
    return w;
}

void words_bytes(struct words *w, slice_t bytes)
{
    syn_assert(w->n < WORDS_MAX);
    w->v[w->n++] = bytes;
}

void words_add(struct words *w, const char *s)
{
    words_bytes(w, slice_str(s));
}

void words_number(struct words *w, uint64_t v)
{
    syn_assert(w->n < WORDS_MAX);
    snprintf(w->text[w->n], sizeof w->text[0], "%" PRIu64, v);
    words_add(w, w->text[w->n]);
}

void words_option(struct words *w, const char *name, uint64_t v)
{
    if (v != 0) {
        words_add(w, name);
        words_number(w, v);
    }
}

void words_pause(struct words *w, const char *name, uint64_t ms)
{
    if (ms != 0) {
        words_add(w, name);
        words_number(w, ms == SYNAXIS_NO_WAIT ? 0 : ms);
    }
}

void words_text_option(struct words *w, const char *name, const char *text)
{
    if (text != NULL) {
        words_add(w, name);
        words_add(w, text);
    }
}

bool command_is_unrepeatable(slice_t name)
{
    static const char *const names[] = {"SET",        "DEL",          "XTRIM",        "QUEUE.PURGE",   "QUEUE.DELETE",
                                        "QUEUE.SEEK", "QUEUE.FORGET", "QUEUE.CANCEL", "QUEUE.REDRIVE", "QUEUE.DISCARD"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (slice_ieq(name, names[i])) {
            return true;
        }
    }
    return false;
}

void words_idem(struct words *w)
{
    words_add(w, "IDEM");
    syn_assert(w->n < WORDS_MAX);
    random_id(w->text[w->n]);
    words_add(w, w->text[w->n]);
}

void words_lock_key(struct words *w, const char *key)
{
    if (key != NULL && key[0] != '\0') {
        words_add(w, "KEY");
        words_add(w, key);
    }
}

void words_lock_renew(struct words *w, const char *resource, const char *lock_id, uint64_t ttl_ms)
{
    *w = WORDS("LOCK.RENEW", resource, lock_id, "TTL");
    words_number(w, ttl_ms);
}

void random_id(char out[17])
{
    uint64_t r = 0;
    ssize_t n;
    do { /* A signal can interrupt the call while the machine is still gathering entropy. */
        n = getrandom(&r, sizeof r, 0);
    } while (n < 0 && errno == EINTR);
    syn_assert(n == (ssize_t)sizeof r);
    snprintf(out, 17, "%016" PRIx64, r);
}

void unique_name(const char *prefix, char out[UNIQUE_NAME_BYTES])
{
    char id[17], host[64] = "?";
    gethostname(host, sizeof host - 1);
    random_id(id);
    snprintf(out, UNIQUE_NAME_BYTES, "%s:%s/%d/%s", prefix, host, (int)getpid(), id);
}

void consumer_name(const char *client_name, char out[UNIQUE_NAME_BYTES])
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-";
    char prefix[27];
    snprintf(prefix, sizeof prefix, "c:%.24s", client_name != NULL ? client_name : program_invocation_short_name);
    for (char *p = prefix + 2; *p != '\0'; p++) {
        if (strchr(allowed, *p) == NULL) {
            *p = '_';
        }
    }
    unique_name(prefix, out);
    out[strlen(prefix)] = '@';
}
