/* Implements queue_arguments.h. */
#include "nodes/replicated/commands/queues/queue_arguments.h"

#include "nodes/queue_node/machine/message.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/queues/queue_replies.h"
#include "utils/hash.h"

enum { FIRST_RECEIPT = 4 };

bool queue_parse_value(const struct parser *p, uint32_t i, slice_t *value)
{
    *value = i + 1 < p->argc ? p->argv[i + 1] : SLICE_NONE;
    return i + 1 < p->argc || parser_error(p, "ERR", "syntax error: %.*s needs a value", shown_length(p->argv[i]),
                                           (const char *)p->argv[i].ptr);
}

bool queue_parse_delay(const struct parser *p, slice_t value, uint64_t *ms)
{
    return parser_u64(p, value, "DELAY", 0, parser_is_too_old(p, FEATURE_SHARED_GROUPS) ? LIMIT_TTL_MS : DELAY_MS_MAX,
                      ms);
}

bool queue_parse_group(const struct parser *p, uint32_t at, slice_t *group)
{
    if (at + 1 >= p->argc || !slice_ieq(p->argv[at], "GROUP")) {
        return parser_error(p, "ERR", "syntax error: GROUP name must follow the topic");
    }
    *group = p->argv[at + 1];
    return parser_name(p, *group, "GROUP", LIMIT_CONSUMER_BYTES);
}

static bool parse_outcome_ms(const struct parser *p, slice_t value, uint64_t *ms)
{
    return parser_u64(p, value, "OUTCOME", 1, OUTCOME_MS_MAX, ms);
}

static bool is_job_option(slice_t word)
{
    return slice_ieq(word, "OUTCOME") || slice_ieq(word, "GROUP") || slice_ieq(word, "UNIQUE") ||
           slice_ieq(word, "BATCH") || slice_ieq(word, "AFTER");
}

/* Parses one of those options like parse_publish_option(). */
static bool parse_job_option(const struct parser *p, uint32_t *i, slice_t value, struct publish_options *o)
{
    slice_t word = p->argv[*i];
    o->job = o->has_job ? o->job : (struct job_options){0};
    o->has_job = true;
    if (slice_ieq(word, "OUTCOME")) {
        return parse_outcome_ms(p, value, &o->job.outcome_ms);
    }
    if (slice_ieq(word, "GROUP")) {
        o->job.group = consumer_group_digest(value);
        return parser_name(p, value, "GROUP", LIMIT_CONSUMER_BYTES);
    }
    if (slice_ieq(word, "UNIQUE")) {
        o->unique = value;
        return parser_name(p, value, "UNIQUE", LIMIT_KEY_BYTES);
    }
    if (!parser_name(p, value, "the name of a batch", LIMIT_KEY_BYTES)) {
        return false;
    }
    *(slice_ieq(word, "BATCH") ? &o->job.batch : &o->job.after) = name_digest_of(SLICE_LIT(""), value);
    return slice_ieq(word, "BATCH") ||
           ((++*i + 1 < p->argc || parser_error(p, "ERR", "syntax error: AFTER name count")) &&
            parser_u64(p, p->argv[*i + 1], "the count of AFTER", 0, LIMIT_BATCH_MEMBERS, &o->job.batch_size));
}

/* Checks that the job options go with the others, and completes them. */
static bool end_job_options(const struct parser *p, struct publish_options *o)
{
    struct job_options *job = &o->job;
    if (job->group != 0 && job->outcome_ms == 0 && job->batch.key == 0) {
        return parser_error(
            p, "ERR", "syntax error: GROUP needs OUTCOME or BATCH, because every consumer group receives the message");
    }
    if (o->unique.len > 0 && (job->batch.key != 0 || job->after.key != 0)) {
        return parser_error(p, "ERR",
                            "syntax error: UNIQUE excludes BATCH and AFTER, because a batch counts its messages");
    }
    if (job->after.key != 0 && o->delay_ms > 0) {
        return parser_error(p, "ERR", "syntax error: AFTER excludes DELAY");
    }
    o->delay_ms = job->after.key != 0 ? BATCH_DELAY_MS : o->delay_ms;
    if (o->unique.len > 0) {
        job->unique = name_digest_of(o->has_key ? o->key : SLICE_LIT(""), o->unique);
    }
    return parser_needs_version(p, "OUTCOME, UNIQUE, BATCH or AFTER", FEATURE_OUTCOMES);
}

/* Parses the option argv[*i] with its first value, and advances *i if it has a second one. */
static bool parse_publish_option(const struct parser *p, uint32_t *i, slice_t value, struct publish_options *o)
{
    slice_t word = p->argv[*i];
    if (slice_ieq(word, "KEY")) {
        o->key = value;
        o->has_key = true;
        return value.len == 0 || parser_name(p, value, "KEY", LIMIT_KEY_BYTES);
    }
    if (slice_ieq(word, "ID") || slice_ieq(word, "IDEM")) {
        /* An IDEM before the ID names the call. Older cluster versions ignore it. */
        o->call = p->version >= FEATURE_KEPT_IDS ? o->id : SLICE_NONE;
        o->id = value;
        return parser_name(p, value, "ID", LIMIT_IDEM_BYTES);
    }
    if (slice_ieq(word, "NONCE") && !parser_is_too_old(p, FEATURE_PUBLISH_NX)) {
        o->nonce = value;
        return value.len < NONCE_BYTES_MIN
                   ? parser_error(p, "ERR", "NONCE must have at least 16 bytes: choose them at random")
                   : parser_name(p, value, "NONCE", LIMIT_IDEM_BYTES);
    }
    if (slice_ieq(word, "DELAY")) {
        return queue_parse_delay(p, value, &o->delay_ms);
    }
    if (slice_ieq(word, "PRIORITY") && !parser_is_too_old(p, FEATURE_SHARED_GROUPS)) {
        return parser_u64(p, value, "PRIORITY", 0, LIMIT_PRIORITY, &o->priority) &&
               (o->priority == 0 || parser_needs_version(p, "PRIORITY", FEATURE_SHARED_GROUPS));
    }
    if (!parser_is_too_old(p, FEATURE_OUTCOMES) && is_job_option(word)) {
        return parse_job_option(p, i, value, o);
    }
    uint32_t second = ++*i + 1;
    if (slice_ieq(word, "FENCE")) {
        o->guard = value;
        return (second < p->argc || parser_error(p, "ERR", "syntax error: FENCE resource token")) &&
               parser_name(p, value, "the resource of FENCE", LIMIT_KEY_BYTES) &&
               parser_u64(p, p->argv[second], "the token of FENCE", 0, UINT64_MAX, &o->token);
    }
    if (!slice_ieq(word, "HEADER")) {
        return parser_refuse_option(p, word);
    }
    if (second >= p->argc || o->n_headers == LIMIT_MESSAGE_HEADERS) {
        return parser_error(p, "ERR", "syntax error: HEADER name value, at most %d of them", LIMIT_MESSAGE_HEADERS);
    }
    slice_t *header = &o->headers[(size_t)2 * o->n_headers++];
    header[0] = value;
    header[1] = p->argv[second];
    return parser_name(p, value, "a header's name", LIMIT_KEY_BYTES);
}

bool queue_parse_publish(const struct parser *p, uint32_t from, struct publish_options *o)
{
    o->key = o->id = o->call = o->nonce = o->unique = o->guard = SLICE_NONE;
    o->has_key = o->nx = o->has_job = false;
    o->delay_ms = o->priority = o->token = 0;
    o->n_headers = 0;
    for (uint32_t i = from; i < p->argc; i++) {
        slice_t value;
        if (slice_ieq(p->argv[i], "NX") && !parser_is_too_old(p, FEATURE_PUBLISH_NX)) {
            o->nx = true;
        } else if (queue_parse_value(p, i, &value) && parse_publish_option(p, &i, value, o)) {
            i++;
        } else {
            return false;
        }
    }
    if (o->nx ? o->id.len == 0 : o->nonce.len > 0) {
        return parser_error(p, "ERR", "syntax error: NX needs ID, and NONCE needs NX");
    }
    return (!o->nx || parser_needs_version(p, "NX", FEATURE_PUBLISH_NX)) && (!o->has_job || end_job_options(p, o));
}

struct publish_item publish_item_of(slice_t payload, const struct publish_options *o, uint64_t wall_ms,
                                    struct buf *body)
{
    slice_t nonce = o->nonce.len > 0 ? o->nonce : o->call;
    struct publish_item item = {.delay_ms = o->delay_ms,
                                .priority = (uint8_t)o->priority,
                                .flags = o->nx           ? MESSAGE_NX
                                         : nonce.len > 0 ? MESSAGE_NONCE
                                                         : 0,
                                .dedup = o->id,
                                .nonce = nonce.len > 0 ? hash_bytes(0, nonce) | 1U : 0,
                                .trim_maxlen = UINT64_MAX,
                                .guard = o->guard,
                                .token = o->token};
    if (o->has_key) {
        uint64_t hash = hash_bytes(0x6b6579, o->key);
        item.key_hash = (uint32_t)(hash ^ hash >> 32) | 1U;
    }
    buf_clear(body);
    message_put(body, wall_ms, o->has_key ? &o->key : NULL, o->n_headers, o->headers, payload);
    size_t body_len = body->len;
    if (o->has_job) {
        job_options_put(body, &o->job);
        item.job = slice_of(body->ptr + body_len, body->len - body_len);
    }
    item.body = slice_of(body->ptr, body_len);
    return item;
}

bool publish_place_unique(const struct publish_item *it, uint32_t partitions, uint32_t *partition)
{
    struct job_options job;
    bool is_unique = it->job.len > 0 && job_options_get(it->job, &job) && job.unique.key != 0;
    if (is_unique && it->key_hash == 0) {
        *partition = (uint32_t)(job.unique.check % partitions);
    }
    return is_unique;
}

/* A long reason is truncated, without splitting a UTF-8 character. */
static bool parse_reason(const struct parser *p, slice_t value, slice_t *reason)
{
    uint32_t limit = queue_reason_limit(p->version);
    *reason = parser_is_too_old(p, FEATURE_SHARED_GROUPS) ? value : queue_truncate_reason(value, limit);
    return parser_name(p, *reason, "REASON", limit);
}

static bool parse_nack_options(const struct parser *p, struct settle_item *item)
{
    bool valid = true;
    item->mode = NACK_FAIL;
    item->delay_ms = SETTLE_DELAY_DEFAULT;
    for (uint32_t i = FIRST_RECEIPT + 1; i < p->argc && valid; i++) {
        slice_t word = p->argv[i], value;
        if (slice_ieq(word, "SILENT")) {
            item->mode = NACK_SILENT;
        } else if (slice_ieq(word, "FAIL")) {
            item->mode = NACK_FAIL;
        } else if (slice_ieq(word, "FATAL")) {
            item->mode = NACK_FATAL;
        } else if (slice_ieq(word, "DELAY")) {
            valid = queue_parse_value(p, i++, &value) && queue_parse_delay(p, value, &item->delay_ms);
        } else if (slice_ieq(word, "REASON")) {
            valid = queue_parse_value(p, i++, &value) && parse_reason(p, value, &item->reason);
        } else {
            valid = parser_refuse_option(p, word);
        }
    }
    return valid;
}

/* Parses the options that follow an ACK's receipt, from argv[*i] on, and leaves *i at the next receipt. */
static bool parse_ack_options(const struct parser *p, uint32_t *i, struct settle_item *item)
{
    bool valid = true;
    /* A receipt begins with a digit. */
    for (; valid && *i < p->argc && p->argv[*i].len > 0 && p->argv[*i].ptr[0] > '9' &&
           !parser_is_too_old(p, FEATURE_OUTCOMES);
         ++*i) {
        slice_t word = p->argv[*i], value;
        if (slice_ieq(word, "RESULT")) {
            valid = queue_parse_value(p, (*i)++, &item->data);
            item->has_data = true;
        } else if (slice_ieq(word, "TYPE")) {
            valid = queue_parse_value(p, (*i)++, &item->type) &&
                    parser_name(p, item->type, "TYPE", LIMIT_RESULT_TYPE_BYTES);
        } else if (slice_ieq(word, "OUTCOME")) {
            valid = queue_parse_value(p, (*i)++, &value) && parse_outcome_ms(p, value, &item->outcome_ms);
        } else if (slice_ieq(word, "EARLY")) {
            item->is_early = true;
        } else {
            break;
        }
        valid = valid && parser_needs_version(p, "an option of QUEUE.ACK", FEATURE_OUTCOMES);
    }
    if (valid && item->is_early && (item->has_data || item->outcome_ms > 0)) {
        return parser_error(p, "ERR",
                            "syntax error: EARLY excludes RESULT and OUTCOME, which belong to the second QUEUE.ACK");
    }
    return valid &&
           (item->type.len == 0 || item->has_data || parser_error(p, "ERR", "syntax error: TYPE needs RESULT"));
}

static bool parse_extension(const struct parser *p, struct settle_item *item)
{
    enum { TIME_AT = FIRST_RECEIPT + 1, OPTION_AT };
    if (!parser_u64(p, p->argv[TIME_AT], "the milliseconds", 0, LIMIT_TTL_MS, &item->delay_ms)) {
        return false;
    }
    for (uint32_t i = OPTION_AT; i < p->argc; i += 2) {
        if (!slice_ieq(p->argv[i], "PROGRESS")) {
            return parser_refuse_option(p, p->argv[i]);
        }
        item->has_data = true;
        if (!queue_parse_value(p, i, &item->data) || !parser_needs_version(p, "PROGRESS", FEATURE_OUTCOMES)) {
            return false;
        }
    }
    return true;
}

bool queue_parse_settle(const struct parser *p, enum settle_kind kind, struct settle_arguments *a)
{
    *a = (struct settle_arguments){.item = {.kind = kind}, .n_receipts = kind != SETTLE_ACK};
    if (kind == SETTLE_EXTEND && p->argc > FIRST_RECEIPT + 2 && parser_is_too_old(p, FEATURE_OUTCOMES)) {
        return parser_error(p, "ERR", "Wrong number of args calling Redis command from script");
    }
    bool valid = queue_parse_group(p, 2, &a->group);
    for (uint32_t i = FIRST_RECEIPT; valid && kind == SETTLE_ACK && i++ < p->argc; a->n_receipts++) {
        valid = i == p->argc || parse_ack_options(p, &i, &(struct settle_item){0});
    }
    return valid && (kind != SETTLE_NACK || parse_nack_options(p, &a->item)) &&
           (kind != SETTLE_EXTEND || parse_extension(p, &a->item));
}

bool queue_parse_receipts(const struct parser *p, const struct settle_arguments *a, uint32_t partitions,
                          struct settle_item *out)
{
    for (uint32_t i = FIRST_RECEIPT, count = 0; count < a->n_receipts; count++, out++) {
        slice_t text = p->argv[i++];
        *out = a->item;
        if (!get_receipt(text, &out->receipt) ||
            out->receipt.partition >=
                (out->receipt.delivery > UINT32_MAX && !p->in_script ? LIMIT_PARTITIONS : partitions)) {
            return parser_error(p, "ERR", "'%.*s' is not a receipt of topic '%.*s'", shown_length(text),
                                (const char *)text.ptr, (int)p->argv[1].len, (const char *)p->argv[1].ptr);
        }
        if (out->kind == SETTLE_ACK && i < p->argc) {
            parse_ack_options(p, &i, out);
        }
    }
    return true;
}
