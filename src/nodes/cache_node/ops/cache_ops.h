/* What a command does to the value of one key: the same code runs on memory (cache_sm.h) and on an owned line (cacher.h).
 *
 * A command's words become an op once, at the door, where everything that does not depend on the value is checked: syntax, integers, ranges,
 * with Redis' own words. An op is opaque bytes, the same on every node. Running one is deterministic: nothing but its arguments. */
#ifndef SYN_NODES_CACHE_CACHE_OPS_H
#define SYN_NODES_CACHE_CACHE_OPS_H

#include "utils/buf.h"
#include "utils/limits.h"

/* A value as it lies in memory or in a line. Times are milliseconds of the clock that `cache_clock.now_ms` shows. */
struct cache_item {
    bool exists;
    bool other;           /* it does not, and another service has a key of this name (struct key_type_ops of service.h) */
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

/* argv: the whole command with its name in any case, for one key (argv[1]; where cache_op_is_object, argv[2]): GET, SET, ... OBJECT IDLETIME has one word more, the
 * seconds. False: `error` has one RESP error, and *access is set if there is such a command and only its words are wrong. */
bool cache_op_is_object(slice_t name); /* OBJECT and MEMORY: their key comes third */
bool cache_op_knows(slice_t name);     /* there is such a command of one key */
const char *cache_op_name(uint32_t i); /* of those; NULL: there are not so many */
bool cache_op_encode(const slice_t *argv, uint32_t argc, struct buf *op, enum cache_access *access, struct buf *error);
/* op, of a command whose value is a stand-in, says so from now on. False: no such command takes one. */
bool cache_op_make_large(struct buf *op);
bool cache_op_large(slice_t op, slice_t *value); /* it does: here it is */
/* True: op is well-formed and may be run. For bytes that came from a peer or a disk. */
bool cache_op_valid(slice_t op);
bool cache_op_reads(slice_t op);
/* True: it is about a key, whatever that holds: EXISTS, TYPE, DEL, expiries, OBJECT, MEMORY. */
bool cache_op_is_any_key(slice_t op);
/* In a transaction or a script, where another service has the key: only EXISTS, TYPE and OBJECT have an answer. */
bool cache_op_asks_other(slice_t op);
void cache_op_on_other(slice_t op, const char *type, struct buf *reply);
/* True: it is for strings alone, and refuses a key of another type. SET is not: it makes a string, whatever else has the name. */
bool cache_op_refuses_other(slice_t op);
bool cache_op_heeds_other(slice_t op); /* the same, and of SET ... NX, which does nothing then */
bool reply_refuses_other(slice_t reply); /* it has, and this is what it said. MGET shows nothing instead */
/* True: it looks at a key without using it. */
bool cache_op_peeks(slice_t op);
/* True: a write that puts the same value whatever was there: SET without NX, XX, GET, KEEPTTL, IFEQ, IFNE, FENCE, EXAT, PXAT. Run on an absent item it makes the
 * same. DEL is none: what is absent it leaves as it is. */
bool cache_op_overwrites(slice_t op);
/* True: whoever runs it says what the value is now, even where it finds nothing to do: DEL of what is absent. What only looks or moves an expiry does not. The op is valid. */
bool cache_op_ends_fill(slice_t op);
/* True: it takes a value away, or says when it will go: a full disk takes it. */
bool cache_op_shrinks(slice_t op);
/* By how many bytes it makes a value longer at most; 0: never. */
size_t cache_op_growth(slice_t op);
/* True: it names a token older than the newest that the key has seen of that lock, and would be refused. */
slice_t cache_op_fence_resource(slice_t op); /* Returns the resource of SET ... FENCE, or an empty slice. */
bool cache_op_is_fenced(slice_t op, const struct cache_item *in);
/* Of a key whose value has at most `value` bytes: how much of it the reply may have; how long it may be afterwards. Numbers count as nothing. */
size_t cache_op_shows(slice_t op, size_t value);
size_t cache_op_leaves(slice_t op, size_t value);
/* How much of it is counted or searched. Copying is that much faster: it counts a part. */
enum { CACHE_COPY_SHARE = 4, CACHE_REAL_BYTES = 5 * 1024 + 32 /* the longest number that INCRBYFLOAT writes */ };
size_t cache_op_passes(slice_t op, size_t value);
size_t cache_value_length(slice_t value);         /* of a number: as INCRBYFLOAT may write it out */
/* Runs an op that cache_op_valid accepted. An item that has expired by the clock is treated as absent. reply gets RESP3 bytes; out->value is cleared first.
 * Errors that depend on the value (not an integer, overflow, too long, -FENCED) are replies, with CACHE_KEEP. */
void cache_op_run(slice_t op, const struct cache_item *in, struct cache_clock clock, struct cache_change *out, struct buf *reply);

#endif
