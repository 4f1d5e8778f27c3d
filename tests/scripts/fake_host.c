/* Implements the few Redis commands that tests of the script engine call (fake_host.h). */
#include "scripts/fake_host.h"

#include <stdio.h>
#include <stdlib.h>

#include "communication/resp.h"
#include "utils/assert.h"

void fake_host_fini(struct fake_host *h)
{
    for (uint32_t i = 0; i < h->n; i++) {
        buf_fini(&h->keys[i].key);
        buf_fini(&h->keys[i].value);
    }
    *h = (struct fake_host){0};
}

static uint32_t find(struct fake_host *h, slice_t key)
{
    for (uint32_t i = 0; i < h->n; i++) {
        if (slice_eq(buf_slice(&h->keys[i].key), key)) {
            return i;
        }
    }
    syn_assert(h->n < FAKE_KEYS);
    buf_append_slice(&h->keys[h->n].key, key);
    return h->n++;
}

static void increment(struct buf *value, bool *exists, struct buf *reply)
{
    char text[32], *end = text;
    snprintf(text, sizeof text, "%.*s", (int)value->len, value->len > 0 ? (const char *)value->ptr : "");
    long long number = *exists ? strtoll(text, &end, 10) : 0;
    if (*exists && (end == text || *end != '\0')) {
        resp_error(reply, "ERR", "value is not an integer or out of range");
        return;
    }
    buf_clear(value);
    buf_printf(value, "%lld", number + 1);
    *exists = true;
    resp_int(reply, number + 1);
}

static void call_with_key(struct fake_host *h, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    uint32_t i = find(h, argv[1]);
    struct buf *value = &h->keys[i].value;
    bool *exists = &h->keys[i].exists;
    if (slice_ieq(argv[0], "get") && argc == 2) {
        *exists ? resp_bulk(reply, buf_slice(value)) : resp_null(reply);
    } else if (slice_ieq(argv[0], "set") && argc == 3) {
        buf_clear(value);
        buf_append_slice(value, argv[2]);
        *exists = true;
        resp_simple(reply, "OK");
    } else if (slice_ieq(argv[0], "append") && argc == 3) {
        buf_append_slice(value, argv[2]);
        *exists = true;
        resp_int(reply, (int64_t)value->len);
    } else if (slice_ieq(argv[0], "del") && argc == 2) {
        resp_int(reply, *exists);
        buf_clear(value);
        *exists = false;
    } else if (slice_ieq(argv[0], "incr") && argc == 2) {
        increment(value, exists, reply);
    } else {
        resp_error(reply, "ERR", "Wrong number of args calling Redis command from script");
    }
}

void fake_host_call(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    static const char *const with_key[] = {"get", "set", "append", "del", "incr"};
    struct fake_host *h = arg;
    h->calls++;
    for (size_t i = 0; i < sizeof with_key / sizeof with_key[0]; i++) {
        if (slice_ieq(argv[0], with_key[i]) && argc > 1) {
            call_with_key(h, argv, argc, reply);
            return;
        }
    }
    if (slice_ieq(argv[0], "ping")) {
        resp_simple(reply, "PONG");
    } else if (slice_ieq(argv[0], "echo") && argc == 2) {
        resp_bulk(reply, argv[1]);
    } else if (slice_ieq(argv[0], "resp") && argc == 2 && argv[1].len > 0 && resp_reply_size(argv[1]) == argv[1].len) {
        buf_append_slice(reply, argv[1]);
    } else {
        resp_error(reply, "ERR", "Unknown Redis command called from script");
    }
}

slice_t fake_run(struct scripts *s, struct fake_host *h, slice_t text, const slice_t *args, uint32_t n_args,
                 uint32_t n_keys, struct buf *reply)
{
    struct script_host host = {.arg = h, .call = fake_host_call};
    struct script_request request = {.text = text,
                                     .keys = args,
                                     .n_keys = n_keys,
                                     .args = n_args > 0 ? args + n_keys : NULL,
                                     .n_args = n_args - n_keys};
    char sha[SCRIPT_SHA_BYTES + 1];
    int64_t work = h->ceiling.work;
    if (work > 0) {
        script_sha(text, sha);
        request.sha = sha;
        request.work = &work;
        request.ceiling = h->ceiling;
    }
    buf_clear(reply);
    scripts_run(s, &request, &host, reply);
    return buf_slice(reply);
}
