/* Chooses and encodes the requests of the keyspace workloads. With --work keyspace they use strings and streams. With
 * --work collections they use strings, lists, sets, hashes, sorted sets and PUBLISH. */
#include "checks/check_keyspace.h"

#include "sim_cache.h"

#include "communication/resp.h"

enum {
    TTL_MS_MIN = 20,
    TTL_MS_MAX = 1500,
    STREAM_KEYS = 3, /* --work keyspace uses only so many keys of a family */
    BULK_MAX = 40,
    FILLER_KEYS = 64,
    FILLER_BYTES = 3000,
    LENGTH_MAX = 160, /* a longer list is trimmed */
};

/* What a key of a family becomes when it is absent. The two queues get few items, so that pops often wait for them. */
enum { KEY_LONG_LIST, KEY_QUEUE, KEY_SECOND_QUEUE, KEY_FIRST_SET, KEY_SECOND_SET, KEY_CACHED_STRING, KEY_HASH_OR_ZSET };

const char *const MODEL_KEY_NAMES[MODEL_KEYS] = {"{f}0", "{f}1", "{f}2", "{f}3", "{f}4", "{f}5", "{f}6",
                                                 "{g}0", "{g}1", "{g}2", "{g}3", "{g}4", "{g}5", "{g}6"};
const char *const CHANNEL_NAMES[CHANNELS] = {"c0", "c1", "shard"};

/* Runs each argument after the marker as a command, and returns all replies, including errors. */
static const char SCRIPT[] = "local replies = {} for i = 2, table.getn(ARGV) do local args = {} "
                             "for word in string.gmatch(ARGV[i], '[^ ]+') do table.insert(args, word) end "
                             "replies[i - 1] = redis.pcall(unpack(args)) end return replies";

/* --- Encoding */

/* A template's placeholders are: k key, o other key, m marker, a and c the numbers `arg` and `count`, z the last
 * position of a range, p the element `arg`, e the elements, h fields with values, s scores with members, f and t the
 * ends from and to which it moves, F and T their initials, C channel, P the prefix of a shard channel, w timeout. */
static const char *const TEMPLATES[] = {
    [VERB_GET] = "GET %k",
    [VERB_TYPE] = "TYPE %k",
    [VERB_XLEN] = "XLEN %k",
    [VERB_XRANGE] = "XRANGE %k - +",
    [VERB_MGET] = "MGET %k",
    [VERB_LLEN] = "LLEN %k",
    [VERB_LRANGE] = "LRANGE %k %a %z",
    [VERB_SMEMBERS] = "SMEMBERS %k",
    [VERB_SISMEMBER] = "SISMEMBER %k%e",
    [VERB_EXHAUST] = "SRANDMEMBER %k -1000000000",
    [VERB_HGETALL] = "HGETALL %k",
    [VERB_ZRANGE] = "ZRANGE %k 0 -1",
    [VERB_SET] = "SET %k %m",
    [VERB_APPEND] = "APPEND %k %m",
    [VERB_XADD] = "XADD %k * f %m",
    [VERB_DEL] = "DEL %k",
    [VERB_PEXPIRE] = "PEXPIRE %k %a",
    [VERB_RENAME] = "RENAME %k %o",
    [VERB_COPY] = "COPY %k %o REPLACE",
    [VERB_PUSH] = "%TPUSH %k%e",
    [VERB_POP] = "%FPOP %k %c",
    [VERB_LMOVE] = "LMOVE %k %o %f %t",
    [VERB_LTRIM] = "LTRIM %k %a %z",
    [VERB_LINSERT] = "LINSERT %k BEFORE %p%e",
    [VERB_LREM] = "LREM %k 1 %p",
    [VERB_SADD] = "SADD %k%e",
    [VERB_SREM] = "SREM %k%e",
    [VERB_SPOP] = "SPOP %k %c",
    [VERB_SMOVE] = "SMOVE %k %o%e",
    [VERB_HSET] = "HSET %k%h",
    [VERB_HDEL] = "HDEL %k%e",
    [VERB_HPEXPIRE] = "HPEXPIRE %k %a FIELDS %c%e",
    [VERB_ZADD] = "ZADD %k%s",
    [VERB_ZREM] = "ZREM %k%e",
    [VERB_ZPOPMIN] = "ZPOPMIN %k %c",
    [VERB_PUBLISH] = "%PPUBLISH %C%e",
    [VERB_BLPOP] = "B%FPOP %k %w",
    [VERB_BLMPOP] = "BLMPOP %w 2 %k %o %f COUNT %c",
    [VERB_BLMOVE] = "BLMOVE %k %o %f %t %w",
    [VERB_BZPOPMIN] = "BZPOPMIN %k %w",
};

static void put_elements(struct buf *out, const struct model_command *c, char placeholder)
{
    if (placeholder == 'h') {
        buf_append_str(out, " ");
        element_put_text(out, LASTING_FIELD);
        buf_append_str(out, " ");
        element_put_text(out, 0);
    }
    for (uint32_t id = c->id; id < c->id + c->count; id++) {
        if (placeholder == 's') {
            buf_printf(out, " %u", member_value(c, id));
        }
        buf_append_str(out, " ");
        element_put_text(out, id);
        if (placeholder == 'h') {
            buf_append_str(out, " ");
            element_put_text(out, member_value(c, id));
        }
    }
}

static void put_placeholder(struct buf *out, const struct model_command *c, char placeholder, uint32_t number)
{
    bool is_last = placeholder == 'f' || placeholder == 'F' ? c->from_last : c->to_last;
    switch (placeholder) {
    case 'k':
    case 'o':
        buf_append_str(out, MODEL_KEY_NAMES[placeholder == 'k' ? c->key : c->other]);
        break;
    case 'm':
        buf_printf(out, "#%u.", number);
        break;
    case 'a':
    case 'c':
        buf_printf(out, "%u", placeholder == 'a' ? c->arg : c->count);
        break;
    case 'z':
        buf_printf(out, "%d", (c->verb == VERB_LTRIM ? -(int)c->count : (int)(c->arg + c->count)) - 1);
        break;
    case 'p':
        element_put_text(out, c->arg);
        break;
    case 'f':
    case 't':
        buf_append_str(out, is_last ? "RIGHT" : "LEFT");
        break;
    case 'F':
    case 'T':
        buf_append_str(out, is_last ? "R" : "L");
        break;
    case 'C':
        buf_append_str(out, CHANNEL_NAMES[c->arg]);
        break;
    case 'P':
        buf_append_str(out, c->arg == SHARD_CHANNEL ? "S" : "");
        break;
    case 'w': /* The request's number makes the text unique, and adds less than a millisecond. */
        if (c->arg == 0) {
            buf_printf(out, "0e%u", number);
        } else {
            buf_printf(out, "%u.%03u%07u", c->arg / 1000, c->arg % 1000, number);
        }
        break;
    default:
        put_elements(out, c, placeholder);
    }
}

void request_put_command(const struct keyspace_request *q, uint32_t i, struct buf *out)
{
    size_t start = out->len;
    for (const char *at = TEMPLATES[q->commands[i].verb]; *at != '\0'; at++) {
        if (*at == '%') {
            put_placeholder(out, &q->commands[i], *++at, q->number);
        } else {
            buf_put_u8(out, (uint8_t)*at);
        }
    }
    for (size_t letter = 0; out->ptr[start + letter] != ' '; letter++) {
        out->ptr[start + letter] |= q->lower_case >> letter & 1 ? 'a' - 'A' : 0;
    }
}

uint64_t request_fingerprint(const struct keyspace_request *q)
{
    struct buf text = {0};
    for (uint32_t i = 0; i < q->n; i++) {
        request_put_command(q, i, &text);
        buf_append_str(&text, " ");
    }
    uint64_t fingerprint = cache_hash(CSIM_HASH_NONE, buf_slice(&text));
    buf_fini(&text);
    return fingerprint;
}

/* Appends each word of a text as a bulk string, and returns their number. */
static uint32_t put_arguments(struct buf *out, slice_t text)
{
    uint32_t count = 0;
    for (size_t start = 0, end = 0; end <= text.len; end++) {
        if (end == text.len || text.ptr[end] == ' ') {
            resp_bulk(out, slice_of(text.ptr + start, end - start));
            start = end + 1;
            count++;
        }
    }
    return count;
}

/* With write-back a script must declare its keys. Otherwise it declares only an unused one, which selects the group,
 * and the keys of commands on streams that are stored apart. Destinations remain undeclared. */
static void put_script(const struct sim *s, const struct keyspace_request *q, struct buf *out)
{
    const char *const *family = &MODEL_KEY_NAMES[q->commands[0].key / FAMILY_KEYS * FAMILY_KEYS];
    uint32_t declared = !s->cache->back ? 0 : collections_on(s) ? FAMILY_KEYS : STREAM_KEYS;
    bool only_sources = declared == 0 && family_type(s, q->commands[0].key / FAMILY_KEYS) == MODEL_STREAM;
    declared = only_sources ? q->n : declared;
    struct buf text = {0};
    resp_array(out, 5 + declared + q->n);
    resp_bulk_str(out, "EVAL");
    resp_bulk_str(out, SCRIPT);
    buf_printf(&text, "%u %sunused", 1 + declared, family[0]);
    for (uint32_t i = 0; i < declared; i++) {
        buf_printf(&text, " %s", only_sources ? MODEL_KEY_NAMES[q->commands[i].key] : family[i]);
    }
    buf_printf(&text, " #%u.", q->number);
    put_arguments(out, buf_slice(&text));
    for (uint32_t i = 0; i < q->n; i++) {
        buf_clear(&text);
        request_put_command(q, i, &text);
        resp_bulk(out, buf_slice(&text));
    }
    buf_fini(&text);
}

static void put_commands(const struct keyspace_request *q, struct buf *out)
{
    for (uint32_t i = 0; i < q->n; i++) {
        struct buf text = {0}, arguments = {0};
        request_put_command(q, i, &text);
        resp_array(out, put_arguments(&arguments, buf_slice(&text)));
        buf_append_slice(out, buf_slice(&arguments));
        buf_fini(&arguments);
        buf_fini(&text);
    }
}

void keyspace_ask_write(const struct sim *s, const struct sim_op *o, struct buf *out)
{
    const struct keyspace_request *q = &s->keys->requests[o->ask];
    if (q->form == REQUEST_SCRIPT) {
        put_script(s, q, out);
    } else if (q->form == REQUEST_MGET) {
        buf_printf(out, "MGET %s %s\r\n", MODEL_KEY_NAMES[q->commands[0].key], MODEL_KEY_NAMES[q->commands[1].key]);
    } else if (q->form == REQUEST_FILLER) {
        buf_printf(out, "SELECT 1\r\n%s filler:%u %0*d\r\nSELECT 0\r\n", q->number % 2 ? "SET" : "RPUSH",
                   q->number % FILLER_KEYS, FILLER_BYTES, 0);
    } else if (q->form == REQUEST_SUBSCRIBE) {
        buf_printf(out, "%s\r\n", SUBSCRIPTIONS[q->commands[0].arg].command);
    } else {
        buf_append_str(out, q->form == REQUEST_TRANSACTION ? "MULTI\r\n" : "");
        put_commands(q, out);
        buf_append_str(out, q->form == REQUEST_TRANSACTION ? "exec\r\n" : "");
    }
}

/* --- Strings and streams */

static uint32_t draw(struct sim_client *c, uint64_t min, uint64_t max)
{
    return (uint32_t)prng_range(&c->prng, min, max);
}

static bool percent(struct sim_client *c, uint32_t chance)
{
    return draw(c, 0, 99) < chance;
}

static struct model_command stream_command(struct sim_client *c, uint32_t family, const uint8_t *verbs, size_t n)
{
    uint32_t key = draw(c, 0, STREAM_KEYS - 1), other = (key + draw(c, 1, STREAM_KEYS - 1)) % STREAM_KEYS;
    uint32_t ttl_ms = draw(c, TTL_MS_MIN, TTL_MS_MAX);
    return (struct model_command){verbs[draw(c, 0, n - 1)], family * FAMILY_KEYS + key, family * FAMILY_KEYS + other,
                                  .arg = ttl_ms};
}

/* With write-back, SET and APPEND reach the log only as part of a transaction or script, and MGET is not atomic. */
static void choose_for_streams(const struct sim *s, struct sim_client *c, struct keyspace_request *q)
{
    static const uint8_t SINGLE[] = {VERB_GET,    VERB_GET,  VERB_GET, VERB_GET, VERB_TYPE,  VERB_XLEN,
                                     VERB_XRANGE, VERB_XADD, VERB_SET, VERB_SET, VERB_APPEND};
    static const uint8_t STORES[] = {VERB_SET, VERB_APPEND, VERB_APPEND, VERB_XADD, VERB_XADD};
    static const uint8_t NESTED[] = {VERB_GET,  VERB_TYPE, VERB_XLEN, VERB_SET,     VERB_APPEND, VERB_XADD,
                                     VERB_XADD, VERB_DEL,  VERB_DEL,  VERB_PEXPIRE, VERB_RENAME};
    enum { SINGLE_STRING_WRITES = 3, NESTED_READS = 3 };
    uint32_t family = draw(c, 0, FAMILIES - 1), kind = draw(c, 0, 99);
    q->form = kind < 65 ? REQUEST_SINGLE : kind < 88 ? REQUEST_TRANSACTION : REQUEST_SCRIPT;
    if (kind < 8 && !s->cache->back && bound_of(&s->bounds, BOUND_PORTION_KEYS) >= 2) {
        for (q->form = REQUEST_MGET; q->n < 2; q->n++) {
            q->commands[q->n] = stream_command(c, family, &(uint8_t){VERB_MGET}, 1);
        }
        return;
    }
    if (q->form == REQUEST_SINGLE) {
        q->commands[q->n++] =
            stream_command(c, family, SINGLE, sizeof SINGLE - (s->cache->back ? SINGLE_STRING_WRITES : 0));
        return;
    }
    bool writes = kind >= 72;
    q->n = draw(c, 2, REQUEST_COMMANDS);
    for (uint32_t i = 0; i < q->n; i++) {
        q->commands[i] = stream_command(c, family, NESTED, writes ? sizeof NESTED : NESTED_READS);
    }
    if (writes && q->form == REQUEST_TRANSACTION) {
        uint64_t at = draw(c, 0, q->n - 1);
        q->commands[at] = stream_command(c, family, STORES, sizeof STORES);
    }
}

static bool has_stream_command(const struct keyspace_request *q, uint32_t key)
{
    bool found = false;
    for (uint32_t i = 0; i < q->n; i++) {
        found |= q->commands[i].key == key && verb_type(q->commands[i].verb) == MODEL_STREAM;
    }
    return found;
}

/* Returns true if a generic command refers to streams where those are apart from the other keys. In a transaction,
 * a stream command must have its key. */
static bool refers_to_streams(const struct keyspace_request *q, const struct model_command *c)
{
    return q->form != REQUEST_TRANSACTION || has_stream_command(q, c->key);
}

/* Replaces the commands that need another type than their family has. */
static void keep_to_family_type(const struct sim *s, struct keyspace_request *q)
{
    enum model_type type = family_type(s, q->commands[0].key / FAMILY_KEYS);
    if (type == MODEL_STREAM && q->form == REQUEST_MGET) {
        q->form = REQUEST_TRANSACTION;
    }
    for (struct model_command *c = q->commands; c < q->commands + q->n; c++) {
        if (type == MODEL_STRING && verb_type(c->verb) == MODEL_STREAM) {
            c->verb = c->verb == VERB_XADD && q->form != REQUEST_SINGLE ? VERB_APPEND : VERB_GET;
        } else if (type == MODEL_STREAM && (c->verb == VERB_SET || c->verb == VERB_APPEND)) {
            c->verb = VERB_XADD;
        } else if (type == MODEL_STREAM && (c->verb == VERB_GET || c->verb == VERB_MGET ||
                                            (c->verb != VERB_XADD && !refers_to_streams(q, c)))) {
            c->verb = VERB_XLEN;
        }
    }
}

/* --- Collections. Commands are chosen with a look at the model, so that most of them find their type and elements. */

static enum model_type usual_type(uint32_t key)
{
    static const uint8_t TYPES[FAMILY_KEYS] = {MODEL_LIST, MODEL_LIST,   MODEL_LIST, MODEL_SET,
                                               MODEL_SET,  MODEL_STRING, MODEL_HASH};
    return key == FAMILY_KEYS + KEY_HASH_OR_ZSET ? MODEL_ZSET : TYPES[key % FAMILY_KEYS];
}

static enum verb verb_for_type(struct sim_client *c, enum model_type type)
{
    static const uint8_t VERBS[][12] = {
        [MODEL_STRING] = {VERB_GET, VERB_GET, VERB_GET, VERB_GET, VERB_GET, VERB_GET, VERB_TYPE, VERB_SET, VERB_SET,
                          VERB_SET, VERB_APPEND, VERB_APPEND},
        [MODEL_LIST] = {VERB_LLEN, VERB_LRANGE, VERB_LRANGE, VERB_PUSH, VERB_PUSH, VERB_PUSH, VERB_POP, VERB_POP,
                        VERB_LMOVE, VERB_LTRIM, VERB_LINSERT, VERB_LREM},
        [MODEL_SET] = {VERB_GET, VERB_SMEMBERS, VERB_SMEMBERS, VERB_SISMEMBER, VERB_SADD, VERB_SADD, VERB_SADD,
                       VERB_SREM, VERB_SPOP, VERB_SPOP, VERB_SMOVE, VERB_SMOVE},
        [MODEL_HASH] = {VERB_TYPE, VERB_HGETALL, VERB_HGETALL, VERB_HGETALL, VERB_HSET, VERB_HSET, VERB_HSET, VERB_HSET,
                        VERB_HDEL, VERB_HPEXPIRE, VERB_HPEXPIRE, VERB_HPEXPIRE},
        [MODEL_ZSET] = {VERB_TYPE, VERB_ZRANGE, VERB_ZRANGE, VERB_ZRANGE, VERB_ZADD, VERB_ZADD, VERB_ZADD, VERB_ZADD,
                        VERB_ZREM, VERB_ZREM, VERB_ZPOPMIN, VERB_ZPOPMIN}};
    return VERBS[type][draw(c, 0, sizeof VERBS[0] - 1)];
}

static enum verb choose_verb(struct sim_client *c, uint32_t key, const struct model_key *k)
{
    static const uint8_t GENERIC[] = {VERB_DEL,  VERB_PEXPIRE, VERB_PEXPIRE, VERB_RENAME,
                                      VERB_COPY, VERB_COPY,    VERB_SET};
    bool is_misplaced = k->type != MODEL_ABSENT && k->type != usual_type(key);
    bool is_queue = key % FAMILY_KEYS == KEY_QUEUE || key % FAMILY_KEYS == KEY_SECOND_QUEUE;
    uint32_t kind = draw(c, 0, 99);
    if (kind >= 80 && (is_misplaced || (is_queue && k->length > 8))) {
        return VERB_DEL;
    }
    if (kind >= 50 && k->type == MODEL_LIST && k->length > LENGTH_MAX) {
        return VERB_LTRIM;
    }
    return kind < 7    ? GENERIC[draw(c, 0, sizeof GENERIC - 1)]
           : kind < 22 ? VERB_PUBLISH
                       : verb_for_type(c, is_misplaced && kind >= 35 ? k->type : usual_type(key));
}

/* Returns another key of the family, which mostly has the same usual type. */
static uint32_t other_key(struct sim_client *c, uint32_t key)
{
    uint32_t first = key / FAMILY_KEYS * FAMILY_KEYS, other = key;
    for (uint32_t tries = draw(c, 1, 12); other == key || (tries > 0 && usual_type(other) != usual_type(key));) {
        other = first + draw(c, 0, FAMILY_KEYS - 1);
        tries -= tries > 0;
    }
    return other;
}

struct model_command request_push(struct sim *s, uint32_t key, uint32_t count)
{
    s->keys->items += count;
    return (struct model_command){VERB_PUSH, key, .id = s->keys->items - count, .count = count};
}

static struct model_command collection_command(struct sim *s, struct sim_client *c, uint32_t key)
{
    const struct model_key *k = keyspace_newest(s, c, key);
    struct model_command command = {.verb = choose_verb(c, key, k), .key = key, .count = 1};
    bool is_bulk = percent(c, 35) && (verb_type(command.verb) != MODEL_LIST || key % FAMILY_KEYS == KEY_LONG_LIST);
    uint32_t count = is_bulk ? draw(c, 1, BULK_MAX) : draw(c, 1, 2);
    uint32_t present = k->type >= MODEL_LIST ? k->elements[draw(c, 0, k->length - 1)].id : 0;
    command.other = other_key(c, key);
    command.arg = draw(c, TTL_MS_MIN, TTL_MS_MAX);
    command.from_last = percent(c, 50) && command.verb != VERB_ZPOPMIN;
    command.to_last = percent(c, 50);
    switch (command.verb) {
    case VERB_PUSH:
        command.count = count;
        command.id = request_push(s, key, count).id;
        break;
    case VERB_PUBLISH:
    case VERB_LINSERT:
    case VERB_LREM:
        command.id = s->keys->items++;
        command.arg = command.verb == VERB_PUBLISH ? draw(c, 0, CHANNELS - 1) : present;
        break;
    case VERB_LRANGE:
        command.count = percent(c, 50) ? count : 0;
        command.arg = command.count > 0 ? draw(c, 0, k->length) : 0;
        break;
    case VERB_LTRIM:
        command.arg = draw(c, 0, k->length / 4);
        command.count = draw(c, 0, k->length / 4);
        break;
    case VERB_SISMEMBER:
    case VERB_SMOVE:
        command.id = present;
        break;
    default:
        command.count = command.verb == VERB_POP || command.verb == VERB_SPOP ? (count + 1) / 2 : count;
        command.id = draw(c, 0, MEMBER_IDS - count);
    }
    return command;
}

/* Returns true if a command that is sent alone could be executed on a cached copy, without a log entry. */
static bool may_bypass_log(const struct sim *s, enum verb verb)
{
    return s->cache->back && verb >= VERB_SET && verb <= VERB_PEXPIRE;
}

static void choose_for_collections(struct sim *s, struct sim_client *c, struct keyspace_request *q)
{
    uint32_t first = draw(c, 0, FAMILIES - 1) * FAMILY_KEYS, kind = draw(c, 0, 999);
    q->form = kind < 650 ? REQUEST_SINGLE : kind < 880 ? REQUEST_TRANSACTION : REQUEST_SCRIPT;
    q->n = q->form == REQUEST_SINGLE ? 1 : draw(c, 2, REQUEST_COMMANDS);
    q->lower_case = draw(c, 0, UINT16_MAX);
    for (uint32_t i = 0; i < q->n; i++) {
        /* The string is drawn twice as often, because only it has cached copies. */
        uint32_t key = draw(c, 0, FAMILY_KEYS);
        q->commands[i] = collection_command(s, c, first + (key < FAMILY_KEYS ? key : KEY_CACHED_STRING));
    }
    if (q->form == REQUEST_SINGLE && may_bypass_log(s, q->commands[0].verb)) {
        q->form = REQUEST_TRANSACTION;
    }
    if (kind < 4) { /* This transaction exceeds a limit after it has published, and before or after it has written. */
        uint32_t after = kind % 2;
        q->form = REQUEST_TRANSACTION;
        q->n = 3;
        q->commands[after ? 0 : 2] = (struct model_command){.verb = VERB_SET, .key = first + KEY_CACHED_STRING};
        q->commands[after] = (struct model_command){VERB_PUBLISH, first, .id = s->keys->items++, .count = 1};
        q->commands[after + 1] = (struct model_command){.verb = VERB_EXHAUST, .key = first + KEY_FIRST_SET};
    }
}

void request_choose(struct sim *s, struct sim_client *c, struct keyspace_request *q)
{
    if (keyspace_evicts(s) && percent(c, 15)) {
        q->form = REQUEST_FILLER;
    } else if (collections_on(s)) {
        choose_for_collections(s, c, q);
    } else {
        choose_for_streams(s, c, q);
        keep_to_family_type(s, q);
    }
}

struct model_command request_blocking_pop(struct sim_client *c)
{
    static const uint8_t VERBS[] = {VERB_BLPOP, VERB_BLPOP, VERB_BLPOP, VERB_BLMPOP, VERB_BLMOVE, VERB_BLMOVE};
    struct model_command pop = {.verb = VERBS[draw(c, 0, sizeof VERBS - 1)]};
    pop.key = draw(c, 0, FAMILIES - 1) * FAMILY_KEYS;
    pop.key += draw(c, percent(c, 80) ? KEY_QUEUE : KEY_LONG_LIST, KEY_SECOND_QUEUE);
    pop.other = other_key(c, pop.key);
    pop.count = pop.verb == VERB_BLMPOP ? draw(c, 1, 4) : 1;
    pop.arg = percent(c, 25) ? 0 : draw(c, 1, percent(c, 50) ? 20 : 2000);
    pop.from_last = percent(c, 50);
    pop.to_last = percent(c, 50);
    if (pop.arg != 0 && percent(c, 10)) {
        pop = (struct model_command){VERB_BZPOPMIN, FAMILY_KEYS + KEY_HASH_OR_ZSET, .count = 1, .arg = pop.arg};
    }
    return pop;
}

enum verb request_whole_read(enum model_type type)
{
    static const uint8_t VERBS[] = {VERB_TYPE,     VERB_GET,     VERB_XRANGE, VERB_LRANGE,
                                    VERB_SMEMBERS, VERB_HGETALL, VERB_ZRANGE};
    return VERBS[type];
}
