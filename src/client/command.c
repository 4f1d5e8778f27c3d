/* Sends an application's own commands, and parses replies into trees (synaxis.h). */
#include "client/client.h"

#include "utils/limits.h"

#include <stdlib.h>

enum { ARGUMENTS_MAX = 1 << 24 };

/* The unused part of a reply's allocation. */
struct arena {
    struct synaxis_reply *nodes;
    char *text;
};

static enum synaxis_reply_type type_of(enum resp_type type)
{
    switch (type) {
    case RT_NONE:
    case RT_NULL:
        return SYNAXIS_REPLY_NULL;
    case RT_INT:
    case RT_BOOL:
        return SYNAXIS_REPLY_INTEGER;
    case RT_ERROR:
        return SYNAXIS_REPLY_ERROR;
    case RT_ARRAY:
    case RT_SET:
    case RT_PUSH:
        return SYNAXIS_REPLY_ARRAY;
    case RT_MAP:
        return SYNAXIS_REPLY_MAP;
    default:
        return SYNAXIS_REPLY_STRING;
    }
}

/* Reads one value with its elements. resp_reply_size has checked that they are all there, and has bounded the depth. */
static void read_value(struct reader *r, struct arena *a, struct synaxis_reply *out)
{
    struct resp_value v;
    resp_next(r, &v);
    *out = (struct synaxis_reply){.type = type_of(v.type), .integer = v.num};
    if (out->type == SYNAXIS_REPLY_STRING || out->type == SYNAXIS_REPLY_ERROR) {
        out->string = memcpy(a->text, v.str.ptr, v.str.len);
        out->len = v.str.len;
        a->text[v.str.len] = '\0';
        a->text += v.str.len + 1;
    } else if (out->type == SYNAXIS_REPLY_ARRAY || out->type == SYNAXIS_REPLY_MAP) {
        struct synaxis_reply *elements = a->nodes;
        out->elements = elements;
        out->count = (size_t)v.count * (out->type == SYNAXIS_REPLY_MAP ? 2 : 1);
        a->nodes += out->count;
        for (size_t i = 0; i < out->count; i++) {
            read_value(r, a, &elements[i]);
        }
    }
}

struct synaxis_reply *reply_parse(slice_t bytes)
{
    size_t count = 0;
    struct resp_value v;
    for (struct reader r = reader_of(bytes); resp_next(&r, &v);) {
        count++;
    }
    /* A string and its NUL are shorter than their encoding. */
    struct synaxis_reply *root = count > 0 ? malloc(count * sizeof *root + bytes.len) : NULL;
    if (root != NULL) {
        struct reader r = reader_of(bytes);
        read_value(&r, &(struct arena){.nodes = root + 1, .text = (char *)(root + count)}, root);
    }
    return root;
}

enum synaxis_status reply_return(slice_t bytes, struct synaxis_reply **reply)
{
    if (reply != NULL && (*reply = reply_parse(bytes)) == NULL) {
        return client_fail(SYNAXIS_NO_RESOURCES, "the command was executed, but there is no memory for its reply");
    }
    return SYNAXIS_OK;
}

const struct synaxis_reply *synaxis_reply_field(const struct synaxis_reply *map, const char *key)
{
    for (size_t i = 0; map != NULL && key != NULL && map->type == SYNAXIS_REPLY_MAP && i < map->count; i += 2) {
        const struct synaxis_reply *name = &map->elements[i];
        if (name->string != NULL && slice_eq(slice_of(name->string, name->len), slice_str(key))) {
            return name + 1;
        }
    }
    return NULL;
}

/* Returns true for a command that would affect the later users of a pooled connection. */
static bool changes_connection(const slice_t *argv, size_t argc)
{
    static const char *const commands[] = {
        "AUTH",       "HELLO",        "SELECT",       "RESET",        "QUIT",       "MULTI",
        "WATCH",      "MONITOR",      "SUBSCRIBE",    "PSUBSCRIBE",   "SSUBSCRIBE", "UNSUBSCRIBE",
        "LOCK.WATCH", "LOCK.UNWATCH", "PUNSUBSCRIBE", "SUNSUBSCRIBE",
    };
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        if (slice_ieq(argv[0], commands[i])) {
            return true;
        }
    }
    return argc > 1 && slice_ieq(argv[0], "CLIENT") && (slice_ieq(argv[1], "REPLY") || slice_ieq(argv[1], "TRACKING"));
}

enum synaxis_status statement_read(const struct synaxis_statement *s, slice_t **argv)
{
    *argv = NULL;
    if (s->argv == NULL || s->argc == 0 || s->argc > ARGUMENTS_MAX) {
        return client_fail(SYNAXIS_INVALID, "a command has 1 to %d arguments", ARGUMENTS_MAX);
    }
    slice_t *v = *argv = calloc(s->argc, sizeof *v);
    if (v == NULL) {
        return client_out_of_memory();
    }
    for (size_t i = 0; i < s->argc; i++) {
        if (s->argv[i] == NULL || (s->lens != NULL && s->lens[i] > LIMIT_LARGE_BYTES)) {
            return client_fail(SYNAXIS_INVALID, "argument %zu is NULL, or has more than %d bytes", i,
                               LIMIT_LARGE_BYTES);
        }
        v[i] = slice_of(s->argv[i], s->lens != NULL ? s->lens[i] : strlen(s->argv[i]));
    }
    if (changes_connection(v, s->argc)) {
        return client_fail(SYNAXIS_INVALID, "%.*s would change a shared connection; use a Redis client for it",
                           (int)v[0].len, (const char *)v[0].ptr);
    }
    return SYNAXIS_OK;
}

enum synaxis_status synaxis_command(struct synaxis *client, size_t argc, const char *const *argv, const size_t *lens,
                                    const struct synaxis_command_options *options, struct synaxis_reply **reply)
{
    if (reply != NULL) {
        *reply = NULL;
    }
    enum synaxis_status status = client_check(client, argv != NULL && argc > 0 ? argv[0] : NULL, "command");
    if (status != SYNAXIS_OK) {
        return status;
    }
    const struct synaxis_command_options *o = options != NULL ? options : &(struct synaxis_command_options){0};
    slice_t *slices;
    status = statement_read(&(struct synaxis_statement){argc, argv, lens}, &slices);
    if (status == SYNAXIS_OK) {
        status = client_query(client, o->idempotent ? REQUEST_IDEMPOTENT : REQUEST_ONCE,
                              o->wait_ms < UINT64_MAX / 2 ? o->wait_ms : UINT64_MAX / 2, slices, (uint32_t)argc, reply);
    }
    free(slices);
    return status;
}
