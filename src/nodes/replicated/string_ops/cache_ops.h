/* The state of one key, and a change to it, as the store (cache_sm.h) and a cached copy (cacher.h) both see them. */
#ifndef SYN_NODES_REPLICATED_STRING_OPS_CACHE_OPS_H
#define SYN_NODES_REPLICATED_STRING_OPS_CACHE_OPS_H

#include "utils/buf.h"
#include "utils/limits.h"

/* A value as it lies in memory or in a line. Times are milliseconds of the clock that `cache_clock.now_ms` shows. */
struct cache_item {
    bool exists;
    bool other;           /* it does not, and another service has a key of this name */
    bool large;           /* value is a stand-in for one that lies in memory in parts */
    uint8_t type;            /* 0: a string. Otherwise the value is a handle, and only cache_sm_read() shows the key */
    slice_t value;
    uint64_t expire_ms;   /* 0: never; at this time and later it does not exist */
    slice_t guard;        /* resource of the newest fencing token seen with a write, empty: none; stays when the value goes ... */
    uint64_t token;       /* ... and that token */
};

/* now_ms: log time at a home, a node's clock on a line. wall_ms: Unix time for EXPIREAT, PEXPIREAT, EXAT, PXAT, EXPIRETIME, PEXPIRETIME. */
struct cache_clock { uint64_t now_ms, wall_ms; };

enum cache_change_kind {
    CACHE_KEEP = 0,       /* nothing changes; the version neither */
    CACHE_PUT,            /* value, expire_ms */
    CACHE_EXPIRE,         /* expire_ms alone */
    CACHE_DELETE,
};
struct cache_change {
    enum cache_change_kind kind;
    struct buf value;     /* the caller's, reused; PUT: all of the new value, ... */
    bool large;           /* ... or its stand-in */
    uint64_t expire_ms;
    bool guarded;         /* the item's guard becomes `guard` (borrowed from the op) with `token` */
    slice_t guard;
    uint64_t token;
};

/* A value of more than LIMIT_VALUE_BYTES lies in memory in parts that never change (machine/cache_large.h). Keys, lines and ops have CACHE_LARGE_REF_BYTES instead that name
 * it; what a command says of its bytes is a reply that names them, too, and the door where the client is brings them. */
struct cache_large_ref { uint64_t origin, number /* its top 16 bits are the group */, bytes; };
static inline uint32_t cache_large_ref_group(const struct cache_large_ref *s) { return (uint32_t)(s->number >> 48); }
struct cache_large_range { struct cache_large_ref of; uint64_t from, bytes; };
enum { CACHE_LARGE_REF_BYTES = 24 };
static inline void cache_put_large_ref(struct buf *out, const struct cache_large_ref *s)
{
    buf_put_u64(out, s->origin);
    buf_put_u64(out, s->number);
    buf_put_u64(out, s->bytes);
}
/* False: it is none. */
static inline bool cache_get_large_ref(slice_t value, struct cache_large_ref *s)
{
    struct reader r = reader_of(value);
    s->origin = reader_u64(&r);
    s->number = reader_u64(&r);
    s->bytes = reader_u64(&r);
    return reader_done(&r) && s->bytes > 0 && s->bytes <= LIMIT_LARGE_BYTES;
}
void cache_put_large_range(struct buf *reply, const struct cache_large_range *x);
bool cache_get_large_range(slice_t reply, struct cache_large_range *x);          /* false: the reply is another one */

/* What an op needs of a key. */
enum cache_access { CACHE_READS, CACHE_WRITES };

enum { CACHE_REAL_BYTES = 5 * 1024 + 32 };        /* the longest number that INCRBYFLOAT writes */
size_t cache_value_length(slice_t value);         /* of a number: as INCRBYFLOAT may write it out */

/* Returns true if the reply is a WRONGTYPE error. */
static inline bool reply_refuses_other(slice_t reply)
{
    static const char word[] = "-WRONGTYPE ";
    return reply.len >= sizeof word - 1 && memcmp(reply.ptr, word, sizeof word - 1) == 0;
}

#endif
