/* Forges batches and their replies (forged_batches.h). */
#include "forged_batches.h"

#include "communication/peer_codec.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/node_state.h"
#include "rdb/writer.h"

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

enum { ARGS_MAX = 24, REPLIES_MAX = 12 };

/* Returns a number below `n`, which is at most 256. Once the choices are used up it returns 0, the valid choice. */
static uint32_t choose(struct reader *choices, size_t n)
{
    return reader_u8(choices) % (uint32_t)n;
}

static bool rarely(struct reader *choices)
{
    return choose(choices, 24) == 1;
}

static slice_t raw_bytes(struct reader *choices)
{
    size_t len = choose(choices, 48);
    return reader_take(choices, len < reader_left(choices) ? len : reader_left(choices));
}

/* Sometimes truncates the bytes from `start` on, changes one of them, or overwrites four with a huge count. */
static void damage(struct reader *choices, struct buf *b, size_t start)
{
    if (!rarely(choices) || b->len < start + sizeof(uint32_t)) {
        return;
    }
    size_t at = start + reader_u16(choices) % (b->len - start - sizeof(uint32_t) + 1);
    uint32_t how = choose(choices, 3);
    if (how == 0) {
        b->len = at;
    } else if (how == 1) {
        b->ptr[at] ^= reader_u8(choices);
    } else {
        le32_put(b->ptr + at, UINT32_MAX >> choose(choices, 12));
    }
}

/* --- Batches */

/* Valid commands, with | between their arguments. Those of other rows are made from WORDS alone. */
static const char *const COMMANDS[] = {
    "SET|a|1",
    "SET|b|text|PX|50|GET",
    "SET|a|2|FENCE|lock|7",
    "SET|b|v|EXAT|1800000000",
    "MSET|a|1|b|2",
    "GETEX|a|PXAT|1800000000000",
    "EXPIREAT|s|1800000000|GT",
    "SETRANGE|b|100|x",
    "GETRANGE|b|1|-1",
    "SETBIT|b|77|1",
    "INCRBYFLOAT|a|1.5",
    "RENAME|s|a",
    "COPY|s|b|DB|0|REPLACE",
    "OBJECT|ENCODING|a",
    "MEMORY|USAGE|s",
    "XADD|s|*|f|v",
    "XADD|s|MAXLEN|~|2|LIMIT|5|7-*|f|v",
    "XGROUP|CREATE|s|g|0|MKSTREAM|ENTRIESREAD|1",
    "XGROUP|SETID|s|g|$",
    "XGROUP|DELCONSUMER|s|g|c",
    "XREADGROUP|GROUP|g|c|COUNT|2|STREAMS|s|>",
    "XREAD|COUNT|2|STREAMS|s|a|0|0",
    "XCLAIM|s|g|c|0|7-0|IDLE|5|RETRYCOUNT|2|FORCE",
    "XAUTOCLAIM|s|g|c|0|0|COUNT|2",
    "XPENDING|s|g|IDLE|0|-|+|5|c",
    "XACK|s|g|7-0",
    "XDEL|s|7-0",
    "XTRIM|s|MINID|7-1",
    "XSETID|s|9-9|ENTRIESADDED|9|MAXDELETEDID|8-0",
    "XRANGE|s|-|+|COUNT|3",
    "XINFO|STREAM|s|FULL|COUNT|2",
    "RPUSH|l|1|2|3",
    "LMPOP|2|a|l|LEFT|COUNT|2",
    "LMOVE|l|a|LEFT|RIGHT",
    "LPOS|l|1|RANK|-1|COUNT|2|MAXLEN|5",
    "LTRIM|l|1|-1",
    "SADD|t|1|2|3",
    "SPOP|t|2",
    "SRANDMEMBER|t|-2",
    "SINTERCARD|2|t|a|LIMIT|1",
    "SUNIONSTORE|a|t|a",
    "SSCAN|t|0|MATCH|*|COUNT|5",
    "SORT|l|BY|*|LIMIT|0|2|GET|*->f|ALPHA|STORE|a",
    "BITOP|XOR|a|a|b",
    "BITFIELD|a|OVERFLOW|SAT|INCRBY|i8|#1|5|GET|u4|0",
    "EVAL|return redis.call(unpack(ARGV))|1|a|INCR|a",
    "EVAL|return redis.pcall(unpack(ARGV))|0|LOCK.ACQUIRE|lock|SHARED|OWNER|ann|TTL|100",
    "EVAL|return redis.pcall(unpack(ARGV))|0|SCAN|0|MATCH|*|COUNT|5",
    "EVAL_RO|return {redis.call('TIME'), math.random(9), redis.pcall('DEL', 'a')}|0",
    "EVALSHA|e0e1f9fabfc9d4800c877a703b823ac0578ff8db|0",
    "SCRIPT|LOAD|return 1",
    "SCRIPT|FLUSH",
    "CEILING.RULES|\002e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
    "CEILING.RULES|\003e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
    "CEILING.RULES|\004huge",
    "EVAL|return redis.pcall(unpack(ARGV))|0|FLUSHDB",
    "XACKDEL|s|g|ACKED|IDS|2|7-0|2",
    "XDELEX|s|DELREF|IDS|2|1|7-0",
    "XTRIM|s|MAXLEN|~|1|LIMIT|2|ACKED",
    "XADD|s|DELREF|MAXLEN|2|*|f|v",
    "MSETEX|2|a|1|b|2|XX|PX|50",
    "HSETEX|h|FNX|PX|50|FIELDS|2|a|1|b|2",
    "HGETEX|h|PERSIST|FIELDS|1|a",
    "HGETDEL|h|FIELDS|1|b",
    "PFADD|p|a|b",
    "PFMERGE|b|p",
    "PFCOUNT|p|b",
    "GEOADD|z|CH|13.4|38.1|a|180|-85|b",
    "GEOSEARCHSTORE|a|z|FROMMEMBER|a|BYBOX|400|400|KM|COUNT|1|STOREDIST",
    "GEORADIUS|z|15|37|20000|KM|WITHCOORD|WITHDIST|DESC",
    "DUMP|s",
    "EVAL|return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]), 'REPLACE')|2|s|s",
};

static slice_t some_argument(struct reader *choices)
{
    static const uint8_t LONG_NAME[LIMIT_KEY_BYTES + 1];
    static const char *const WORDS[] = {"a",
                                        "b",
                                        "s",
                                        "",
                                        "0",
                                        "1",
                                        "-1",
                                        "2",
                                        "*",
                                        "+",
                                        "-",
                                        "$",
                                        "7-0",
                                        "NX",
                                        "PX",
                                        "FILL",
                                        "FENCE",
                                        "DB",
                                        "HELP",
                                        "1048575",
                                        "4294967296",
                                        "9223372036854775807",
                                        "-9223372036854775808",
                                        "18446744073709551615",
                                        "18446744073709551615-18446744073709551615",
                                        "1e308"};
    uint32_t i = choose(choices, COUNT(WORDS) + 2);
    return i < COUNT(WORDS)    ? slice_str(WORDS[i])
           : i == COUNT(WORDS) ? raw_bytes(choices)
                               : slice_of(LONG_NAME, sizeof LONG_NAME);
}

static const struct command *some_row(struct reader *choices)
{
    const struct command *rows[UINT8_MAX + 1], *cmd;
    size_t n = 0;
    for (uint32_t i = 0; (cmd = command_at(i)) != NULL; i++) {
        syn_assert(n < COUNT(rows));
        rows[n] = cmd;
        n += cmd->exec != NULL;
    }
    syn_assert(n > 0);
    return rows[choose(choices, n)];
}

static uint32_t some_command(struct reader *choices, slice_t *argv)
{
    uint32_t argc = 0;
    if (choose(choices, 3) == 1) {
        const struct command *cmd = some_row(choices);
        uint32_t wanted = (uint32_t)(cmd->arity > 0 ? cmd->arity : -cmd->arity + (int)choose(choices, 4));
        for (argv[argc++] = slice_str(cmd->name); argc < wanted && argc < ARGS_MAX; argc++) {
            argv[argc] = some_argument(choices);
        }
        return argc;
    }
    for (const char *at = COMMANDS[choose(choices, COUNT(COMMANDS))];; at++) {
        size_t len = strcspn(at, "|");
        argv[argc] = argc > 0 && choose(choices, 10) == 1 ? some_argument(choices) : slice_of(at, len);
        argc++;
        at += len;
        if (*at == '\0' || rarely(choices)) {
            return argc;
        }
    }
}

/* Appends a pop for one of a few waiters, or a report on one that may have a handover. */
static void forge_handover(struct reader *choices, struct buf *steps)
{
    static const char *const NAMES[] = {"BLPOP", "BRPOP", "BRPOPLPUSH", "BZPOPMAX"};
    struct buf op = {0}, command = {0};
    struct request_id id = {2, choose(choices, 4)};
    uint32_t action = choose(choices, 8), argc = 4;
    slice_t argv[ARGS_MAX] = {slice_str(NAMES[choose(choices, COUNT(NAMES))]), SLICE_LIT("l"), SLICE_LIT("a"),
                              SLICE_LIT("0")};
    if (action > HANDOVER_POP && action <= HANDOVER_RENEW) {
        handover_put_report(&op, action, id, reader_u8(choices));
    } else {
        argc = rarely(choices) ? some_command(choices, argv) : argc;
        step_put_command(&command, 0, 0, argv, argc);
        handover_put_pop(&op, id, rarely(choices), reader_u8(choices), buf_slice(&command));
    }
    damage(choices, &op, 0);
    step_put_handover(steps, buf_slice(&op));
    buf_fini(&op);
    buf_fini(&command);
}

static struct rdb_stream_id some_id(struct reader *choices)
{
    return (struct rdb_stream_id){rarely(choices) ? UINT64_MAX : 8 - choose(choices, 9), 0};
}

/* The pending entries are chosen independently of the entries, so some of them count as deleted. */
static void forge_stream(struct reader *choices, struct rdb_value *v)
{
    const slice_t strings[] = {SLICE_LIT("f"), some_argument(choices)};
    struct rdb_stream_info info = {.last_id = {8, 0}, .max_deleted_id = some_id(choices)};
    struct rdb_stream_group group = {.name = SLICE_LIT("g"), .last_id = some_id(choices)};
    info.entries_added = choose(choices, 12);
    group.entries_read = (int64_t)choose(choices, 12) - 1;
    rdb_set_stream_info(v, &info);
    rdb_add_group(v, &group);
    rdb_add_consumer(v, &(struct rdb_stream_consumer){.name = SLICE_LIT("c")});
    rdb_add_consumer(v, &(struct rdb_stream_consumer){.name = SLICE_LIT("d"), .seen_ms = INT64_MAX});
    for (uint64_t ms = 1; ms <= info.last_id.ms; ms++) {
        if (choose(choices, 2) == 1) {
            rdb_add_entry(v, &(struct rdb_stream_entry){{ms, 0}, strings, COUNT(strings)});
        }
        if (choose(choices, 2) == 1) {
            struct rdb_stream_pending pending = {.id = {ms, 0}, .deliveries = UINT64_MAX >> choose(choices, 64)};
            rdb_add_pending(v, slice_of(&"cd"[choose(choices, 2)], 1), &pending);
        }
    }
}

/* Appends a RESTORE whose payload may be damaged, but has the right checksum. */
static void forge_restore(struct reader *choices, struct buf *steps)
{
    struct rdb_value v = {.type = choose(choices, 2) == 0 ? RDB_STREAM : (enum rdb_type)choose(choices, RDB_STREAM)};
    struct buf payload = {0};
    if (v.type == RDB_STREAM) {
        forge_stream(choices, &v);
    }
    for (uint32_t n = v.type != RDB_STREAM ? choose(choices, 5) : 0; n > 0; n--) {
        struct rdb_element element = {.name = some_argument(choices), .value = SLICE_LIT("v"), .score = n};
        element.expires_ms = v.type == RDB_HASH ? choose(choices, 3) * UINT64_C(900000000000) : 0;
        rdb_add_element(&v, &element);
    }
    rdb_value_end(&v);
    for (int i = 0; i < 8; i++) {
        damage(choices, &v.body, 0);
    }
    rdb_put_payload(&payload, &v);
    const slice_t argv[] = {SLICE_LIT("RESTORE"), v.type == RDB_STREAM ? SLICE_LIT("s") : SLICE_LIT("a"),
                            SLICE_LIT("0"), buf_slice(&payload), SLICE_LIT("REPLACE")};
    step_put_command(steps, 0, 0, argv, COUNT(argv));
    rdb_value_fini(&v);
    buf_fini(&payload);
}

/* Appends a step, and adds the flags that it needs. */
static void forge_step(struct reader *choices, struct buf *steps, uint8_t *unit_flags, uint8_t *batch_flags)
{
    slice_t argv[ARGS_MAX];
    uint32_t kind = choose(choices, 24);
    if (kind == 1) {
        uint8_t service = (uint8_t)choose(choices, SERVICE_IDS + 1), query = (uint8_t)choose(choices, 2);
        step_put_service_op(steps, service, query, raw_bytes(choices));
        *batch_flags |= BATCH_SERVICE_OPS;
    } else if (kind == 2) {
        uint64_t index = UINT64_MAX >> choose(choices, 64);
        uint8_t was = reader_u8(choices);
        step_put_watch(steps, some_argument(choices), index, was);
    } else if (kind == 3) {
        forge_handover(choices, steps);
    } else if (kind == 4) {
        forge_restore(choices, steps);
    } else {
        uint32_t argc = some_command(choices, argv), db = rarely(choices) ? choose(choices, 20) : 0;
        step_put_command(steps, db, rarely(choices) ? choose(choices, 4) : 0, argv, argc);
        *unit_flags |=
            argv[0].len > 3 && (memcmp(argv[0].ptr, "EVAL", 4) == 0 || slice_ieq(argv[0], "SCRIPT")) ? UNIT_SCRIPTS : 0;
    }
}

static void forge_unit(struct reader *choices, struct buf *units, uint8_t *batch_flags)
{
    struct buf keys = {0}, info = {0}, steps = {0}, encoded = {0};
    uint8_t flags = reader_u8(choices) & (uint8_t)~UNIT_SCRIPTS;
    for (uint32_t n = flags & UNIT_TRANSACTION ? choose(choices, 5) : 1; n > 0; n--) {
        forge_step(choices, &steps, &flags, batch_flags);
    }
    for (uint32_t n = flags & UNIT_LINE ? 1 : choose(choices, 3); n > 0; n--) {
        buf_put_bytes(&keys, rarely(choices) ? some_argument(choices) : slice_of(&"abs"[choose(choices, 3)], 1));
    }
    if (flags & UNIT_SCRIPTS) {
        buf_put_u8(&info, reader_u8(choices));
        buf_put_u64(&info, choose(choices, 2));
        buf_put_bytes(&info,
                      rarely(choices) ? raw_bytes(choices) : slice_str(choose(choices, 4) == 1 ? "on ~a +@all" : ""));
        for (uint32_t n = choose(choices, 3); n > 0; n--) {
            buf_put_bytes(&info, n == 1 ? SLICE_LIT("return 1") : raw_bytes(choices));
        }
    }
    flags ^= (uint8_t)(rarely(choices) ? reader_u8(choices) : 0);
    *batch_flags |= flags & UNIT_SCRIPTS ? BATCH_SCRIPTS : 0;
    unit_put(&encoded, &(struct unit){flags, buf_slice(&keys), buf_slice(&info), buf_slice(&steps)});
    damage(choices, &encoded, 0);
    buf_put_bytes(units, buf_slice(&encoded));
    buf_fini(&keys);
    buf_fini(&info);
    buf_fini(&steps);
    buf_fini(&encoded);
}

void forge_batch(struct reader *choices, struct request_id req, struct buf *out)
{
    struct buf units = {0};
    struct batch b = {.req = req, .wall_ms = 1700000000000};
    for (uint32_t n = 1 + choose(choices, 4); n > 0; n--) {
        forge_unit(choices, &units, &b.flags);
    }
    b.low = rarely(choices) ? UINT64_MAX >> choose(choices, 64) : 0;
    b.wall_ms = rarely(choices) ? UINT64_MAX >> choose(choices, 64) : b.wall_ms;
    b.flags ^= (uint8_t)(rarely(choices) ? reader_u8(choices) : 0);
    buf_put_u8(out, SERVICE_ENGINE);
    size_t start = out->len;
    batch_put_head(out, &b);
    buf_append_slice(out, buf_slice(&units));
    damage(choices, out, start);
    buf_fini(&units);
}

void run_as_query(struct node *n, slice_t batch)
{
    struct pending_read read = {0};
    struct buf reply = {0};
    enum reply_kind kind = REPLY_RESULT;
    uint64_t before = node_state_hash(n, 0) ^ node_digest(n, 0);
    buf_append_slice(&read.query, batch);
    n->costly.done = 0; /* Otherwise the read could be put off to the next turn. */
    service_by_id(SERVICE_ENGINE)->query(n, &n->groups[0], &read, &reply, &kind);
    syn_assert(before == (node_state_hash(n, 0) ^ node_digest(n, 0)) && reply.len <= LIMIT_FRAME_BYTES);
    buf_fini(&read.query);
    buf_fini(&reply);
}

/* --- Replies */

/* Returns the number of the peer's next message, which must rise on a link. */
static uint64_t next_number(void)
{
    static uint64_t last;
    return ++last;
}

static const char *const PIPELINES[] = {
    "SET k v\r\nINCR k\r\nGET k\r\n",
    "SET k v PX 50\r\nSETRANGE k 3 x\r\nDEL k\r\nSET k v FENCE r 3\r\nGETEX k EX 5\r\n",
    "MSET {k}a 1 {k}b 2\r\nMGET {k}a q k\r\nDEL k q\r\nEXISTS k q\r\n",
    "MULTI\r\nINCR k\r\nMGET k {k}a\r\nPING\r\nEXEC\r\n",
    "MULTI\r\nSET k v\r\nLOCK.ACQUIRE k EXCLUSIVE\r\nLOCK.INFO k\r\nEXEC\r\n",
    "EVAL \"return 1\" 1 k\r\nEVALSHA 0000000000000000000000000000000000000000 0\r\nSET k v\r\n",
    "SCRIPT LOAD \"return 2\"\r\nSCRIPT EXISTS a b\r\nSCRIPT FLUSH\r\n",
    "MULTI\r\nSCRIPT EXISTS a\r\nEVALSHA 0000000000000000000000000000000000000000 0\r\nEXEC\r\n",
    "HELLO 3\r\nCLIENT TRACKING ON\r\nSET k v\r\nGET k\r\nXLEN k\r\n",
    "XADD s * f v\r\nXRANGE s - +\r\nXREAD BLOCK 20 STREAMS s $\r\n",
    "XREADGROUP GROUP g c STREAMS s >\r\nXAUTOCLAIM s g c 0 0\r\nXINFO STREAM s\r\n",
};

static void put_value(struct reader *choices, struct buf *out)
{
    static const char *const VALUES[] = {"+OK\r\n",
                                         ":1\r\n",
                                         "$1\r\nv\r\n",
                                         "_\r\n",
                                         "*0\r\n",
                                         "-ERR no\r\n",
                                         ":-9223372036854775808\r\n",
                                         "*2\r\n:99\r\n:1\r\n",
                                         "*1\r\n*1\r\n$0\r\n\r\n",
                                         "%1\r\n$7\r\nlock_id\r\n$1\r\n7\r\n"};
    buf_append_slice(out, rarely(choices) ? raw_bytes(choices) : slice_str(VALUES[choose(choices, COUNT(VALUES))]));
}

static void forge_result(struct reader *choices, const struct unit *u, struct buf *results, struct buf *grants)
{
    struct buf body = {0}, value = {0};
    uint8_t status = (uint8_t)(choose(choices, 3) == 1 ? choose(choices, UNIT_UNREGISTERED + 2) : UNIT_DONE);
    struct reader steps = reader_of(u->steps);
    bool nested = u->flags & UNIT_TRANSACTION && status == UNIT_DONE;
    for (struct step s; nested && step_next(&steps, &s) && !rarely(choices);) {
        buf_clear(&value);
        put_value(choices, &value);
        buf_put_bytes(&body, buf_slice(&value));
    }
    if (!nested) {
        put_value(choices, &body);
    }
    buf_put_u8(results, status);
    buf_put_bytes(results,
                  status == UNIT_NEEDS_SCRIPTS && u->steps.len > 40 ? slice_of(u->steps.ptr, 40) : buf_slice(&body));
    if (u->flags & UNIT_LINE) {
        buf_put_u8(results, (uint8_t)choose(choices, LINE_OUTCOME_OVERWRITE + 1));
        buf_put_u8(grants, (uint8_t)choose(choices, 2));
        for (int i = 0; i < 2; i++) {
            buf_put_u64(results, choose(choices, 3));
            buf_put_u64(grants, choose(choices, 3));
        }
    }
    if (u->flags & UNIT_TRACKED) {
        buf_put_bytes(results, rarely(choices) ? raw_bytes(choices) : SLICE_LIT("\1\0\0\0k"));
    }
    buf_fini(&body);
    buf_fini(&value);
}

static void forge_reply(struct one_node *o, const struct peer_forward *f, struct reader *choices)
{
    struct buf results = {0}, grants = {0}, out = {0};
    struct batch b;
    bool valid = batch_decode_head(slice_of(f->payload.ptr + 1, f->payload.len - 1), &b) &&
                 batch_units_are_valid(&b, CLUSTER_VERSION_NEWEST);
    syn_assert(valid);
    struct reader units = reader_of(b.units);
    for (struct unit u; batch_next_unit(&units, &u);) {
        forge_result(choices, &u, &results, &grants);
    }
    buf_put_u64(&out, UINT64_MAX >> choose(choices, 64));
    buf_put_bytes(&out, buf_slice(&results));
    buf_append_slice(&out, buf_slice(&grants));
    damage(choices, &out, 0);
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    m.u.forward_reply = (struct peer_forward_reply){
        .req = f->req, .status = FORWARD_RESULT, .leader = 2, .payload = buf_slice(&out), .number = next_number()};
    if (rarely(choices)) {
        m.u.forward_reply.status = (uint8_t)choose(choices, FORWARD_REFUSED + 1);
        m.u.forward_reply.payload = choose(choices, 2) == 0 ? SLICE_LIT("-FULL no space\r\n") : SLICE_NONE;
    }
    one_peer_says(o, &m);
    buf_fini(&results);
    buf_fini(&grants);
    buf_fini(&out);
}

static uint32_t reply_to_batches(struct one_node *o, struct reader *choices)
{
    struct buf sent = o->to_peer;
    uint32_t replies = 0;
    slice_t body;
    const char *why = NULL;
    o->to_peer = (struct buf){0};
    for (size_t at = 0, used = 0; at < sent.len && frame_split(slice_of(sent.ptr + at, sent.len - at), UINT32_MAX,
                                                               &body, &used, &why) == FRAME_OK;
         at += used) {
        struct frame_reader r;
        frame_read(&r, body);
        for (struct peer_msg m; frame_next(&r, &m) && o->peer_link != 0;) {
            if (m.kind == PEER_FORWARD && m.u.forward.kind != FORWARD_ADMIN &&
                m.u.forward.payload.ptr[0] == SERVICE_ENGINE) {
                forge_reply(o, &m.u.forward, choices);
                replies++;
            }
        }
    }
    buf_fini(&sent);
    return replies;
}

static bool replies_are_complete(slice_t out)
{
    for (size_t at = 0, len; at < out.len; at += len) {
        len = resp_reply_size(slice_of(out.ptr + at, out.len - at));
        syn_assert(len != SIZE_MAX);
        if (len == 0) {
            return false;
        }
    }
    return true;
}

uint32_t forged_leader_serve(struct one_node *o, conn_id_t conn, struct reader *choices)
{
    uint32_t replies = 0;
    if (o->peer_link == 0) {
        one_peer_link(o, 2);
    }
    one_open(o, conn, DOOR_RESP);
    one_send(o, conn, PIPELINES[choose(choices, COUNT(PIPELINES))]);
    for (int round = 0; round < REPLIES_MAX; round++) {
        replies += reply_to_batches(o, choices);
        one_run(o, 1);
    }
    /* A transaction's reply begins before all of its commands have theirs, and the rest must follow by the timeout. */
    if (!replies_are_complete(buf_slice(&o->conns[conn].out))) {
        one_run(o, 2 * o->node->opt.request_timeout_ms);
        syn_assert(replies_are_complete(buf_slice(&o->conns[conn].out)));
    }
    one_close(o, conn);
    return replies;
}
