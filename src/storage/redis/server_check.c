/* Checks whether a Redis server is suitable for the store (server_check.h). */
#include "storage/redis/server_check.h"

#include "utils/settings/units.h"

/* The store writes through Lua scripts, and Redis 5 is the first version that by default replicates a script's writes
 * instead of running the script again. */
enum { OLDEST_VERSION = 5 };

slice_t redis_info_field(slice_t info, const char *name)
{
    size_t n = strlen(name);
    for (const uint8_t *p = info.ptr, *end = info.ptr + info.len; p < end;) {
        const uint8_t *stop = memchr(p, '\n', (size_t)(end - p));
        stop = stop != NULL ? stop : end;
        size_t len = (size_t)(stop - p);
        if (len > n && memcmp(p, name, n) == 0 && p[n] == ':') {
            len -= n + 1;
            len -= len > 0 && stop[-1] == '\r';
            return slice_of(p + n + 1, len);
        }
        p = stop + 1;
    }
    return SLICE_NONE;
}

static bool equals(slice_t v, const char *word)
{
    return slice_eq(v, slice_str(word));
}

bool redis_check_server(slice_t info, struct redis_durability *out, struct buf *error)
{
    slice_t version = redis_info_field(info, "redis_version"), policy = redis_info_field(info, "maxmemory_policy"),
            rest;
    uint64_t major = 0;
    if (!units_digits(version, &major, &rest) || major < OLDEST_VERSION) {
        buf_printf(error, "the server at REDIS_URL is Redis %.*s: version %d or later is needed", (int)version.len,
                   (const char *)version.ptr, OLDEST_VERSION);
        return false;
    }
    if (redis_info_field(info, "synaxis_version").len > 0) {
        buf_append_str(error, "the server at REDIS_URL is a Synaxis node: give the address of a Redis server");
        return false;
    }
    if (equals(redis_info_field(info, "role"), "slave")) {
        buf_printf(
            error, "the server at REDIS_URL is a replica: give the address of its master, %.*s:%.*s",
            (int)redis_info_field(info, "master_host").len, (const char *)redis_info_field(info, "master_host").ptr,
            (int)redis_info_field(info, "master_port").len, (const char *)redis_info_field(info, "master_port").ptr);
        return false;
    }
    if (policy.len >= 7 && memcmp(policy.ptr, "allkeys", 7) == 0) {
        buf_printf(error,
                   "Redis may delete any key when its memory is full (maxmemory-policy %.*s): set maxmemory-policy "
                   "noeviction there",
                   (int)policy.len, (const char *)policy.ptr);
        return false;
    }
    out->aof_enabled = equals(redis_info_field(info, "aof_enabled"), "1");
    return true;
}

void redis_parse_appendfsync(slice_t reply, struct redis_durability *out)
{
    slice_t value = reply; /* The reply is "appendfsync", a newline and the value. */
    const uint8_t *line = reply.len > 0 ? memchr(reply.ptr, '\n', reply.len) : NULL;
    if (line != NULL) {
        value = slice_of(line + 1, reply.len - (size_t)(line + 1 - reply.ptr));
    }
    out->fsync_known = value.len > 0;
    out->fsync_always = equals(value, "always");
}

void redis_durability_warnings(const struct redis_durability *f, struct buf *out)
{
    if (!f->aof_enabled) {
        buf_append_str(out, "Redis keeps no log of its writes (appendonly no): when it restarts, it loses writes that "
                            "it has acknowledged to this node. Set appendonly yes and appendfsync always there\n");
    } else if (f->fsync_known && !f->fsync_always) {
        buf_append_str(out,
                       "Redis does not flush each write (appendfsync is not always): when its machine loses power, the "
                       "last second of acknowledged writes may be lost. Set appendfsync always there\n");
    } else if (!f->fsync_known) {
        buf_append_str(out, "Redis does not report how often it flushes its log: acknowledged writes are durable only "
                            "with appendfsync always\n");
    }
}
