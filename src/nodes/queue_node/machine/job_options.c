/* Implements job_options.h. A mask with a bit for each member of the options precedes the members that are not 0. */
#include "nodes/queue_node/machine/job_options.h"

#include "utils/hash.h"
#include "utils/limits.h"

#include <sodium.h>
#include <string.h>

enum { WORDS = sizeof(struct job_options) / sizeof(uint64_t) };

struct name_digest name_digest_of(slice_t scope, slice_t name)
{
    uint8_t scope_len[sizeof(uint64_t)], digest[sizeof(struct name_digest)];
    crypto_generichash_state state;
    le64_put(scope_len, scope.len);
    crypto_generichash_init(&state, NULL, 0, sizeof digest);
    crypto_generichash_update(&state, scope_len, sizeof scope_len);
    crypto_generichash_update(&state, scope.ptr, scope.len);
    crypto_generichash_update(&state, name.ptr, name.len);
    crypto_generichash_final(&state, digest, sizeof digest);
    return (struct name_digest){le64_get(digest) >> 1 | 1, le64_get(digest + sizeof(uint64_t))};
}

uint64_t consumer_group_digest(slice_t name)
{
    uint64_t digest = hash_bytes(0, name);
    return (uint32_t)digest != 0 ? digest : digest + 1;
}

void job_options_put(struct buf *out, const struct job_options *o)
{
    uint64_t words[WORDS];
    uint16_t mask = 0;
    memcpy(words, o, sizeof words);
    for (unsigned i = 0; i < WORDS; i++) {
        mask |= (uint16_t)((words[i] != 0) << i);
    }
    buf_put_u16(out, mask);
    for (unsigned i = 0; i < WORDS; i++) {
        if (words[i] != 0) {
            buf_put_u64(out, words[i]);
        }
    }
}

bool job_options_get(slice_t bytes, struct job_options *o)
{
    struct reader r = reader_of(bytes);
    uint64_t words[WORDS] = {0};
    uint16_t mask = bytes.len > 0 ? reader_u16(&r) : 0;
    for (unsigned i = 0; i < WORDS; i++) {
        words[i] = mask >> i & 1 ? reader_u64(&r) : 0;
    }
    memcpy(o, words, sizeof words);
    bool has_batch = o->batch.key != 0 || o->after.key != 0;
    return reader_done(&r) && mask >> WORDS == 0 && o->outcome_ms <= OUTCOME_MS_MAX &&
           o->batch_size <= LIMIT_BATCH_MEMBERS && o->unique.key <= INT64_MAX && !(o->unique.key != 0 && has_batch);
}
