/* Remembers how recently and how often keys were used, for the LRU and LFU eviction policies.
 *
 * The table holds hashes and not names, in about 12 bytes for each key. It may forget a key when a bucket is full, and
 * may rarely confuse two keys. Either only makes eviction choose a worse key. It is not replicated. */
#ifndef SYN_NODES_KEYSPACE_EVICTION_KEY_USAGE_H
#define SYN_NODES_KEYSPACE_EVICTION_KEY_USAGE_H

#include "utils/buf.h"

struct key_usage;

struct key_use {
    uint64_t idle_ms; /* the time since the last use, to within a few milliseconds */
    /* 0 for a key that was used once. It grows with about the square root of the number of uses, up to 63, and falls by
     * one for each idle minute. */
    uint32_t frequency;
    bool reused; /* the key was used more than once */
};

/* The size of what key_usage_put_report() appends. */
enum { KEY_USAGE_REPORT_BYTES = 5 };

struct key_usage *key_usage_new(uint64_t seed);
void key_usage_free(struct key_usage *u);

/* Does a bounded part of the work to make the table fit this number of keys. Call it regularly. */
void key_usage_resize(struct key_usage *u, uint64_t keys);

uint64_t key_usage_bytes(const struct key_usage *u);

/* Records a use. Returns true if the record has changed enough that other nodes should learn of it, which for a busy
 * key is about four times a second. */
bool key_usage_touch(struct key_usage *u, uint64_t hash, uint64_t now_ms);

/* Replaces the record of a key. */
void key_usage_set(struct key_usage *u, uint64_t hash, uint64_t now_ms, uint64_t idle_s, uint8_t frequency);

void key_usage_forget(struct key_usage *u, uint64_t hash);

/* Returns false if no use of the key is recorded. */
bool key_usage_find(const struct key_usage *u, uint64_t hash, uint64_t now_ms, struct key_use *use);

/* Appends the record of a key that was just touched, for key_usage_merge() at another node. */
void key_usage_put_report(const struct key_usage *u, uint64_t hash, struct buf *out);

/* Records the uses in a sequence of reports. Returns false if it is malformed. */
bool key_usage_merge(struct key_usage *u, slice_t reports, uint64_t now_ms);

#endif
