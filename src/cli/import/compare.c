/* Compares keys of the source and the target. It reads a key from both and compares digests, so that memory does not
 * depend on the size of the key. A digest is a sum of hashes, because the servers scan in different orders.
 *
 * TTLs are equal only within a tolerance, so they cannot be part of a digest. A hash field that has a TTL is instead
 * looked up in the other server. A file allows no lookups, so the target's fields with a TTL are then only counted. */
#include "cli/import/import.h"

#include "communication/resp.h"
#include "rdb/hll.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <inttypes.h>

enum { TTL_TOLERANCE_MS = 2000, SCORE_BYTES = 400 };

/* What one server has under a key. */
struct summary {
    uint64_t elements, position, groups, timed_fields;
    /* This digest of the groups leaves out the consumers and the delivery counts, which are only added up. */
    uint64_t replicated_groups, consumers, deliveries;
    bool fields_differ, field_ttls_differ;
};

/* A hash field with a TTL, which the other server must have too. */
struct field_check {
    struct side *side;
    struct summary *summary;
    uint64_t value_hash;
    struct expiry expiry;
};

/* The keys as one server has them. Both arrays have an item for each key. */
struct side {
    struct import *im;
    struct import_server *other;
    struct key_reader *readers;
    struct summary *summaries;
    /* The queued lookups point into this array, so it has a fixed size. */
    struct field_check checks[256];
    uint32_t n_checks;
    uint64_t check_bytes;
};

static uint64_t tolerance_ms(const struct import *im)
{
    return TTL_TOLERANCE_MS + im->slowest_write_ms;
}

bool import_expires_soon(const struct import *im, struct expiry expiry)
{
    return expiry.latest_ms != 0 && expiry.earliest_ms <= now_ms() + tolerance_ms(im);
}

bool import_expiries_agree(const struct import *im, struct expiry a, struct expiry b)
{
    if (a.latest_ms == 0 || b.latest_ms == 0) {
        return a.latest_ms == b.latest_ms;
    }
    return a.earliest_ms <= b.latest_ms + tolerance_ms(im) && b.earliest_ms <= a.latest_ms + tolerance_ms(im);
}

/* --- Hash fields with a TTL */

static void check_field_value(void *owner, slice_t reply)
{
    struct field_check *check = owner;
    struct reader in = reader_of(reply);
    struct resp_value v;
    if (!resp_worth_retrying(reply) && resp_next(&in, &v)) {
        const struct import *im = check->side->im;
        bool same = v.type == RT_BULK ? hash_bytes(im->seed, v.str) == check->value_hash
                                      : v.type == RT_NULL && import_expires_soon(im, check->expiry);
        check->summary->fields_differ |= !same;
    }
}

static void check_field_ttl(void *owner, slice_t reply)
{
    struct field_check *check = owner;
    const struct import *im = check->side->im;
    struct reader in = reader_of(reply);
    struct resp_value v;
    if (!resp_worth_retrying(reply)) {
        bool same = resp_next(&in, &v) && v.type == RT_ARRAY && resp_next(&in, &v) && v.type == RT_INT &&
                    (v.num < -1 ? import_expires_soon(im, check->expiry)
                                : import_expiries_agree(im, check->expiry, expiry_from_ttl(check->side->other, v.num)));
        check->summary->field_ttls_differ |= !same;
    }
}

static void run_field_checks(struct side *side)
{
    import_send_until_answered(side->other, side->check_bytes);
    side->n_checks = 0;
    side->check_bytes = 0;
}

static void queue_field_check(struct side *side, struct summary *summary, slice_t key, const struct record *field)
{
    struct field_check *check = &side->checks[side->n_checks++];
    *check = (struct field_check){side, summary, hash_bytes(side->im->seed, field->value), field->expiry};
    import_queue(side->other, check_field_value, check, ARGS(WORD("HGET"), key, field->name));
    import_queue(side->other, check_field_ttl, check, ARGS(WORD("HPTTL"), key, WORD("FIELDS"), WORD("1"), field->name));
    side->check_bytes += field->value.len;
    if (side->n_checks == sizeof side->checks / sizeof *side->checks) {
        run_field_checks(side);
    }
}

/* --- Digests */

double import_parse_score(slice_t text)
{
    char digits[SCORE_BYTES];
    snprintf(digits, sizeof digits, "%.*s", (int)text.len, (const char *)text.ptr);
    return strtod(digits, NULL);
}

/* Returns the bits of a score, because servers print the same number in different ways. */
static uint64_t score_bits(slice_t text)
{
    uint64_t bits = 0;
    double score = import_parse_score(text);
    if (score != 0) { /* Redis keeps the sign of zero only in some encodings. */
        memcpy(&bits, &score, sizeof bits);
    }
    return bits;
}

static uint64_t mix(uint64_t hash, uint64_t number)
{
    return hash_u64(hash ^ number);
}

/* Equal HyperLogLog counters can differ in their encoding and cached count, so only their registers are hashed. */
static uint64_t hash_string(uint64_t seed, slice_t string)
{
    enum hll_format format = hll_check(string);
    if (format != HLL_DENSE && format != HLL_SPARSE) {
        return hash_bytes(seed, string);
    }
    struct hll_union counter = {0};
    hll_union_add(&counter, string);
    return hash_bytes(~seed, slice_of(counter.registers, sizeof counter.registers));
}

uint64_t import_hash_record(uint64_t seed, enum value_type type, const struct record *record, uint64_t position)
{
    bool begins_string = type == VALUE_STRING && position == 0;
    uint64_t hash = mix(begins_string ? hash_string(seed, record->name) : hash_bytes(seed, record->name), record->kind);
    hash = mix(hash, type == VALUE_ZSET ? score_bits(record->value) : hash_bytes(seed, record->value));
    if (type == VALUE_STREAM) {
        hash = mix(mix(hash, hash_bytes(seed, record->group)), record->deliveries);
        return mix(mix(hash, record->id.ms), record->id.seq);
    }
    return type == VALUE_STRING || type == VALUE_LIST ? mix(hash, position) : hash;
}

static void summarize_group(uint64_t seed, struct summary *summary, struct record record)
{
    summary->groups += import_hash_record(seed, VALUE_STREAM, &record, 0);
    summary->deliveries += record.deliveries;
    record.deliveries = 0;
    if (record.kind == RECORD_CONSUMER) {
        summary->consumers++;
    } else {
        summary->replicated_groups += import_hash_record(seed, VALUE_STREAM, &record, 0);
    }
}

static void summarize(void *arg, uint32_t index, struct key_reader *r)
{
    struct side *side = arg;
    struct summary *summary = &side->summaries[index];
    for (uint32_t i = 0; i < r->n_records; i++) {
        const struct record *record = &r->records[i];
        if (record->expiry.latest_ms != 0) {
            bool in_target = side->other == &side->im->source;
            summary->timed_fields += !in_target || !import_expires_soon(side->im, record->expiry);
            if (!in_target || side->im->file == NULL) {
                queue_field_check(side, summary, r->key, record);
            }
            continue;
        }
        if (record->kind == RECORD_ELEMENT || record->kind == RECORD_ENTRY) {
            summary->elements += import_hash_record(side->im->seed, r->type, record, summary->position++);
        } else {
            summarize_group(side->im->seed, summary, *record);
        }
    }
}

static struct side *read_side(struct import *im, struct import_server *server, struct import_key **keys, uint32_t n)
{
    struct side *side = xcalloc(1, sizeof *side);
    side->im = im;
    side->other = server == &im->source ? &im->target : &im->source;
    side->readers = xcalloc(n, sizeof *side->readers);
    side->summaries = xcalloc(n, sizeof *side->summaries);
    if (server == &im->source) {
        import_read_source(im, keys, side->readers, n, summarize, side);
    } else {
        for (uint32_t i = 0; i < n; i++) {
            side->readers[i].key = keys[i]->name;
        }
        import_read_keys(server, side->readers, n, summarize, side);
    }
    run_field_checks(side);
    return side;
}

static void free_side(struct side *side)
{
    free(side->readers);
    free(side->summaries);
    free(side);
}

/* --- The verdict */

static void set_state(struct import_key *key, enum import_state state, const char *reason)
{
    key->state = state;
    snprintf(key->reason, sizeof key->reason, "%s", reason);
}

/* A stream that Redis 6.2 has saved has no max-deleted-entry-id, but its copy gets one for a deleted pending entry. */
static bool headers_agree(const struct stream_header *from, const struct stream_header *to)
{
    bool deletions_agree = rdb_stream_id_compare(from->max_deleted_id, to->max_deleted_id) == 0 ||
                           rdb_stream_id_compare(from->max_deleted_id, (struct rdb_stream_id){0, 0}) == 0;
    return rdb_stream_id_compare(from->last_id, to->last_id) == 0 &&
           (!from->has_counters || !to->has_counters || (from->entries_added == to->entries_added && deletions_agree));
}

/* Redis does not replicate that a consumer has read its pending entries again, which raises their delivery counts, or
 * that a command which delivered nothing has created a consumer. A replica can therefore have less of both. */
static bool groups_differ_like_replica(const struct summary *from, const struct summary *to)
{
    return from->replicated_groups == to->replicated_groups && to->consumers <= from->consumers &&
           to->deliveries <= from->deliveries && (to->consumers < from->consumers || to->deliveries < from->deliveries);
}

/* Judges a key that was read completely from both servers, and has the same type in both. */
static void judge_contents(const struct import *im, struct import_key *key, const struct key_reader *from,
                           const struct summary *a, const struct key_reader *to, const struct summary *b)
{
    bool values_differ = a->elements != b->elements || a->fields_differ || b->fields_differ ||
                         (im->file != NULL && b->timed_fields > a->timed_fields);
    if (values_differ && from->length != to->length) {
        key->state = STATE_DIFFERENT;
        snprintf(key->reason, sizeof key->reason,
                 "its length is %" PRIu64 " in the source and %" PRIu64 " in the target", from->length, to->length);
    } else if (values_differ) {
        set_state(key, STATE_DIFFERENT, "the values differ");
    } else if (a->groups != b->groups) {
        key->differs_like_replica = groups_differ_like_replica(a, b) && headers_agree(&from->stream, &to->stream) &&
                                    import_expiries_agree(im, from->expiry, to->expiry);
        set_state(key, STATE_DIFFERENT,
                  key->differs_like_replica
                      ? "the target has lower delivery counts or fewer idle consumers, as a Redis replica may"
                      : "the consumer groups, consumers or pending entries differ");
    } else if (!headers_agree(&from->stream, &to->stream)) {
        set_state(key, STATE_DIFFERENT, "the stream's last ID or counters differ");
    } else if (a->field_ttls_differ || b->field_ttls_differ) {
        set_state(key, STATE_DIFFERENT_TTL, "the TTLs of its fields differ");
    } else if (!import_expiries_agree(im, from->expiry, to->expiry)) {
        set_state(key, STATE_DIFFERENT_TTL, "the TTLs differ");
    } else {
        set_state(key, STATE_EQUAL, "");
    }
}

static void judge(const struct import *im, struct import_key *key, const struct key_reader *from,
                  const struct summary *a, const struct key_reader *to, const struct summary *b)
{
    if (from->status != READ_DONE) {
        set_state(key, from->status == READ_FAILED ? STATE_FAILED : STATE_DIFFERENT, from->reason);
    } else if (from->type == VALUE_NONE) {
        set_state(key, STATE_GONE, "");
    } else if (to->status != READ_DONE) {
        set_state(key, im->keeps_existing && to->status == READ_FAILED ? STATE_FAILED : STATE_DIFFERENT, to->reason);
    } else if (to->type == VALUE_NONE) {
        set_state(key, STATE_MISSING, "it is missing in the target");
    } else if (from->type != to->type) {
        key->state = STATE_DIFFERENT;
        snprintf(key->reason, sizeof key->reason, "it is a %s in the source and a %s in the target",
                 value_type_name(from->type), value_type_name(to->type));
    } else {
        judge_contents(im, key, from, a, to, b);
    }
}

/* The target is read first. Its copy of a key expires a little later than the original, so a key that has expired in
 * the target is also gone from the source by the time that is read. */
void import_compare(struct import *im, struct import_key **keys, uint32_t n, bool skip_missing)
{
    struct side *target = read_side(im, &im->target, keys, n);
    struct import_key **wanted = xcalloc(n, sizeof *wanted);
    uint32_t n_wanted = 0;
    for (uint32_t i = 0; i < n; i++) {
        keys[i]->differs_like_replica = false;
        keys[i]->in_target = target->readers[i].status != READ_DONE || target->readers[i].type != VALUE_NONE;
        if (keys[i]->in_target || !skip_missing) {
            wanted[n_wanted++] = keys[i];
        } else {
            set_state(keys[i], STATE_MISSING, "");
        }
    }
    struct side *source = read_side(im, &im->source, wanted, n_wanted);
    for (uint32_t i = 0, k = 0; k < n_wanted && !import_stopped(&im->report); i++) {
        if (keys[i] == wanted[k]) {
            judge(im, keys[i], &source->readers[k], &source->summaries[k], &target->readers[i], &target->summaries[i]);
            k++;
        }
    }
    free_side(source);
    free_side(target);
    free((void *)wanted);
}
