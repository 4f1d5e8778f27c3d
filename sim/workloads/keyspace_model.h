/* A sequential model of the commands that the keyspace workloads send. It shares no code with the command engine. */
#ifndef SYN_SIM_WORKLOADS_KEYSPACE_MODEL_H
#define SYN_SIM_WORKLOADS_KEYSPACE_MODEL_H

#include "utils/buf.h"

/* The keys of a family share a tag, so they are in one group with either KEYSPACE. The members of sets, hashes and
 * sorted sets have IDs below MEMBER_IDS. */
enum { FAMILIES = 2, FAMILY_KEYS = 7, MODEL_KEYS = FAMILIES * FAMILY_KEYS, MEMBER_IDS = 200 };

/* Every HSET also sets this field, which never expires. Commands of other types see a hash whose fields have all
 * expired until the leader removes it, and the model does not know when that is. */
enum { LASTING_FIELD = MEMBER_IDS };

enum model_type { MODEL_ABSENT, MODEL_STRING, MODEL_STREAM, MODEL_LIST, MODEL_SET, MODEL_HASH, MODEL_ZSET };

/* The commands that only read come first, and those that block come last. */
enum verb {
    VERB_GET,
    VERB_TYPE,
    VERB_XLEN,
    VERB_XRANGE,
    VERB_MGET, /* one of its keys */
    VERB_LLEN,
    VERB_LRANGE, /* `count` items from position `arg`, or all if both are 0 */
    VERB_SMEMBERS,
    VERB_SISMEMBER,
    VERB_EXHAUST, /* an SRANDMEMBER that exceeds the budget of its unit, if the key is a set */
    VERB_HGETALL,
    VERB_ZRANGE,
    VERB_SET,
    VERB_APPEND,
    VERB_XADD,
    VERB_DEL,
    VERB_PEXPIRE,
    VERB_RENAME,
    VERB_COPY,
    VERB_PUSH,
    VERB_POP,
    VERB_LMOVE,
    VERB_LTRIM, /* removes `arg` items at the start and `count` at the end */
    VERB_LINSERT,
    VERB_LREM,
    VERB_SADD,
    VERB_SREM,
    VERB_SPOP,
    VERB_SMOVE,
    VERB_HSET,
    VERB_HDEL,
    VERB_HPEXPIRE,
    VERB_ZADD,
    VERB_ZREM,
    VERB_ZPOPMIN,
    VERB_PUBLISH,
    VERB_BLPOP,
    VERB_BLMPOP, /* from `key`, or else from `other` */
    VERB_BLMOVE,
    VERB_BZPOPMIN,
};

struct model_command {
    enum verb verb;
    uint32_t key, other;
    uint32_t id, count; /* the elements that it names, which have consecutive IDs, or how many it pops */
    uint32_t arg;       /* milliseconds, a position, the ID of a pivot or of a field's value, a score, or a channel */
    bool from_last, to_last;
};

struct model_element {
    uint32_t id;
    uint32_t value;                  /* the ID of a field's value, or a score */
    uint64_t expire_ms, earliest_us; /* of a field, as for a key */
};

struct model_key {
    enum model_type type;
    uint64_t length, hash;          /* of the bytes of a string, or the entries of a stream */
    struct model_element *elements; /* a collection has `length` of them; states share them */
    uint64_t expire_ms;             /* in the group's key time, or 0 */
    uint64_t earliest_us;           /* when a reader may first find it expired */
};

struct model_state {
    uint64_t index; /* of the entry that led to it */
    struct model_key keys[MODEL_KEYS];
};

/* Owns the elements of all states. */
struct model_memory {
    struct model_element **blocks;
    uint32_t n, cap;
};

/* The request that the model is executing. */
struct model_call {
    struct model_memory *memory;
    slice_t marker;
    uint64_t now_ms, call_us;
    /* The engine's reply to the command. The model learns from it what SPOP has chosen, and, if `may_lack_memory` is
     * set, that the command was refused with -OOM. */
    slice_t reply;
    bool may_lack_memory;
};

/* A result is a number: an integer reply itself, the hash of a text or of elements, or one of these. */
#define RESULT_NULL UINT64_MAX
#define RESULT_ENTRY_ID (UINT64_MAX - 1)

static inline bool verb_blocks(enum verb verb)
{
    return verb >= VERB_BLPOP;
}

/* Returns the value or score that HSET or ZADD gives a member. No two members have the same score. */
static inline uint32_t member_value(const struct model_command *c, uint32_t id)
{
    return c->verb == VERB_SADD ? 0 : (c->arg + id * 37) % 1000 * MEMBER_IDS + id;
}

/* Returns the type of key that a command needs, or MODEL_ABSENT if it accepts any. */
enum model_type verb_type(enum verb verb);

/* Appends the text of an element. Most are padded, so that a few dozen fill several leaves of a tree. */
void element_put_text(struct buf *out, uint32_t id);
size_t element_text_bytes(uint32_t id);

/* Returns false if `text` is not exactly the text of an element. */
bool element_parse(slice_t text, uint32_t *id);

/* Reads one reply to a command as a result. */
uint64_t reply_result_of(struct reader *r, enum verb verb);

/* Returns the result of a read at this key time. A blocking pop reads as RESULT_NULL if it would have to wait. */
uint64_t model_read(const struct model_command *c, const struct model_key *k, uint64_t now_ms);

/* Executes a command, and returns its result. A blocking pop does not wait. */
uint64_t model_execute(struct model_state *state, const struct model_command *c, const struct model_call *call);

/* Returns true if no command could tell the two states apart at this key time. */
bool model_states_equal(const struct model_state *a, const struct model_state *b, uint64_t now_ms);

/* Returns the key from which a blocking pop would take elements. */
uint32_t model_pop_source(const struct model_state *state, const struct model_command *c, uint64_t now_ms);

/* Reverses the blocking pop `c`, which found its source, `c->key`, as `before`. Returns false if the elements have no
 * place to go back to (docs/redis.md, "Blocking pops"). */
bool model_put_back(struct model_state *state, const struct model_command *c, const struct model_key *before,
                    const struct model_call *call);

void model_memory_fini(struct model_memory *memory);

#endif
