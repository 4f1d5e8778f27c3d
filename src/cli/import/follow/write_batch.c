/* Sends commands to the target in transactions that commit exactly once (write_batch.h). */
#include "cli/import/follow/write_batch.h"

#include "cli/cli.h"
#include "cli/import/follow/doubted_keys.h"
#include "communication/resp.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/hash_ring.h"
#include "utils/number.h"

#include <inttypes.h>

enum { BATCH_COMMANDS = 2000, BATCH_BYTES = 512 * 1024, SLOW_COMMAND_WEIGHT = 50, POSITION_KEY_BYTES = 96 };

struct lane {
    struct write_batch *batch;
    uint32_t database;
    /* The name of the position key, which is empty until the lane is used. */
    char key[POSITION_KEY_BYTES];
    /* The value of that key. A transaction increments it at its start and at its end, so an odd value shows that the
     * target has ended a transaction halfway. */
    int64_t position;
    struct buf commands, keys;
    struct import_request *requests;
    uint32_t n_requests, cap_requests;
};

struct write_batch {
    struct import *im;
    struct import_server servers[DATABASES];
    /* The lanes of database 0 come first, followed by one for each other database. */
    struct lane *lanes;
    uint32_t shards, n_lanes;
    size_t weight, bytes;
    bool in_doubt;
};

/* The replies to one pipeline. */
struct replies {
    uint32_t n, error_index;
    struct buf first_error, last;
};

/* --- Lanes */

static void name_position_key(struct import *im, uint16_t slot, char key[POSITION_KEY_BYTES])
{
    snprintf(key, POSITION_KEY_BYTES, STAGING_PREFIX "{%" PRIu32 "}position-%" PRIx64, import_slot_tag(im, slot),
             im->seed);
}

struct write_batch *write_batch_new(struct import *im)
{
    struct write_batch *b = xcalloc(1, sizeof *b);
    const struct resp_client *target = &im->target.client;
    b->im = im;
    for (uint32_t i = 0; i < DATABASES; i++) {
        b->servers[i] = (struct import_server){.role = "target", .report = &im->report};
        resp_client_init(&b->servers[i].client, target->endpoints, target->n_endpoints, target->login);
        import_select(&b->servers[i], i);
    }
    bool sharded = im->target_is_sharded && im->target_database <= 0;
    int64_t shards = sharded ? (int64_t)im->target_shards : 1;
    b->shards = shards >= 1 && shards <= RING_SLOTS ? (uint32_t)shards : 1;
    b->n_lanes = b->shards + DATABASES - 1;
    b->lanes = xcalloc(b->n_lanes, sizeof *b->lanes);
    return b;
}

void write_batch_free(struct write_batch *b)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        import_server_fini(&b->servers[i]);
    }
    for (uint32_t i = 0; i < b->n_lanes; i++) {
        buf_fini(&b->lanes[i].commands);
        buf_fini(&b->lanes[i].keys);
        free(b->lanes[i].requests);
    }
    free(b->lanes);
    free(b);
}

struct import_server *write_batch_server(struct write_batch *b, uint32_t database)
{
    return &b->servers[database];
}

struct lane *write_batch_lane(struct write_batch *b, uint32_t database, slice_t key)
{
    bool by_slot = database == 0 && b->shards > 1;
    struct lane *lane = &b->lanes[by_slot ? name_group(key, b->shards) : b->shards + database - 1];
    if (lane->batch == NULL) {
        lane->batch = b;
        lane->database = database;
        name_position_key(b->im, hash_slot(key), lane->key);
    }
    buf_put_bytes(&lane->keys, key);
    return lane;
}

void lane_add_handled(struct lane *lane, import_handler handler, void *owner, const slice_t *argv, uint32_t argc)
{
    size_t before = lane->commands.len;
    resp_command(&lane->commands, argv, argc);
    *array_push(lane->requests, lane->n_requests, lane->cap_requests) = (struct import_request){handler, owner};
    lane->batch->bytes += lane->commands.len - before;
    lane->batch->weight++;
}

void lane_add(struct lane *lane, const slice_t *argv, uint32_t argc)
{
    lane_add_handled(lane, NULL, NULL, argv, argc);
}

void write_batch_count_slow_command(struct write_batch *b)
{
    b->weight += SLOW_COMMAND_WEIGHT;
}

bool write_batch_is_full(const struct write_batch *b, uint32_t batches)
{
    return b->weight >= (size_t)batches * BATCH_COMMANDS || b->bytes >= (size_t)batches * BATCH_BYTES;
}

bool write_batch_is_usable(const struct write_batch *b)
{
    return !b->in_doubt;
}

/* --- Replies */

static void collect(void *owner, slice_t reply)
{
    struct replies *r = owner;
    if (resp_is_error(reply) && r->first_error.len == 0) {
        buf_append_slice(&r->first_error, reply);
        r->error_index = r->n;
    }
    r->n++;
    buf_clear(&r->last);
    buf_append_slice(&r->last, reply);
}

static void reset_replies(struct replies *r)
{
    r->n = 0;
    buf_clear(&r->first_error);
}

/* Stops the import because of an error. If `index` is not that of a command, the error concerns the transaction. */
static void stop_refused(struct lane *lane, uint32_t index, slice_t error)
{
    struct import *im = lane->batch->im;
    char reason[IMPORT_REASON_BYTES], what[IMPORT_REASON_BYTES] = "a batch of commands";
    if (index < lane->n_requests) {
        struct reader in = reader_of(buf_slice(&lane->commands));
        struct resp_value head, name, argument = {.str = WORD("")};
        for (uint32_t i = 0; i < index; i++) {
            resp_skip(&in);
        }
        if (resp_next(&in, &head) && resp_next(&in, &name) && (head.count == 1 || resp_next(&in, &argument))) {
            snprintf(what, sizeof what, "%.*s \"%.*s\"", SHOWN(name.str), SHOWN(argument.str));
        }
    }
    import_stop(&im->report, CLI_FAILED, "cannot apply %s in database %" PRIu32 ": %s", what, lane->database,
                import_describe_error(&im->target, error, reason));
}

/* Distributes the results of EXEC, of which the first and the last belong to the position key. */
static void deliver_results(struct lane *lane, slice_t results)
{
    struct reader in = reader_of(results);
    struct resp_value head;
    resp_next(&in, &head);
    for (uint32_t i = 0; i < lane->n_requests + 2; i++) {
        const uint8_t *start = in.p;
        bool valid = resp_skip(&in);
        slice_t reply = slice_of(start, (size_t)(in.p - start));
        if (valid && i > 0 && i <= lane->n_requests && lane->requests[i - 1].handler != NULL) {
            lane->requests[i - 1].handler(lane->requests[i - 1].owner, reply);
        } else if (!valid || resp_is_error(reply)) {
            stop_refused(lane, i > 0 ? i - 1 : UINT32_MAX, reply);
        }
    }
}

static void deliver_uncertain(struct lane *lane)
{
    bool all_handled = true;
    for (uint32_t i = 0; i < lane->n_requests; i++) {
        if (lane->requests[i].handler != NULL) {
            lane->requests[i].handler(lane->requests[i].owner, WORD("-UNCERTAIN the reply was lost\r\n"));
        } else {
            all_handled = false;
        }
    }
    lane->batch->im->doubted_batches += !all_handled;
    for (struct reader in = reader_of(buf_slice(&lane->keys)); !all_handled && reader_left(&in) > 0;) {
        doubted_keys_add(lane->batch->im->doubted, lane->database, reader_bytes(&in));
    }
}

/* --- Committing */

/* Watches the position key, and reads it. Returns false after a failure. WATCH must not share a pipeline with the
 * transaction, because it would then be just as late. */
static bool watch_position(struct lane *lane, struct replies *r, bool is_retry, int64_t *position)
{
    struct import_server *s = write_batch_server(lane->batch, lane->database);
    reset_replies(r);
    import_queue(s, collect, r, ARGS(WORD("WATCH"), slice_str(lane->key)));
    /* An earlier attempt may commit at any moment, so the read must not overtake WATCH. */
    if (is_retry && !import_send(s, 0)) {
        return false;
    }
    import_queue(s, collect, r, ARGS(WORD("GET"), slice_str(lane->key)));
    if (!import_send(s, 0)) {
        return false;
    }
    struct reader in = reader_of(buf_slice(&r->last));
    struct resp_value v;
    *position = 0;
    if (r->first_error.len > 0 || !resp_next(&in, &v) || (v.type != RT_NULL && !number_parse(v.str, position))) {
        stop_refused(lane, UINT32_MAX, buf_slice(&r->first_error));
        return false;
    }
    return true;
}

/* Sends the transaction. Returns true if that has settled the lane: it has committed, or it was refused for good. */
static bool send_transaction(struct lane *lane, struct replies *r)
{
    enum { COMMANDS_BEFORE = 1 };
    struct import_server *s = write_batch_server(lane->batch, lane->database);
    /* If MULTI were refused in the same pipeline, the commands after it would run unprotected. */
    reset_replies(r);
    import_queue(s, collect, r, ARGS(WORD("MULTI")));
    if (!import_send(s, 0)) {
        return false;
    }
    if (r->first_error.len > 0) {
        stop_refused(lane, UINT32_MAX, buf_slice(&r->first_error));
        return true;
    }
    reset_replies(r);
    import_queue(s, collect, r, ARGS(WORD("INCR"), slice_str(lane->key)));
    buf_append_slice(&s->commands, buf_slice(&lane->commands));
    for (uint32_t i = 0; i < lane->n_requests; i++) {
        import_expect(s, collect, r);
    }
    import_queue(s, collect, r, ARGS(WORD("INCR"), slice_str(lane->key)));
    import_queue(s, collect, r, ARGS(WORD("EXEC")));
    if (!import_send(s, 0)) {
        return false;
    }
    if (r->first_error.len > 0) {
        stop_refused(lane, r->error_index > 0 ? r->error_index - COMMANDS_BEFORE : UINT32_MAX,
                     buf_slice(&r->first_error));
        return true;
    }
    if (slice_eq(buf_slice(&r->last), WORD("_\r\n"))) {
        return false;
    }
    lane->position += 2;
    deliver_results(lane, buf_slice(&r->last));
    return true;
}

static bool stop_at_wrong_position(const struct lane *lane, int64_t position)
{
    return import_stop(&lane->batch->im->report, CLI_FAILED, "database %" PRIu32 " of the target %s", lane->database,
                       position == lane->position + 1
                           ? "has applied only a part of a batch; check its WORK_CEILING"
                           : "has lost the import's position: it was flushed, it evicts keys, or another import runs");
}

/* Makes one attempt at committing a lane, and returns true if that has settled it. */
static bool attempt(struct lane *lane, struct replies *r, bool is_retry)
{
    int64_t position;
    if (!watch_position(lane, r, is_retry, &position)) {
        return false;
    }
    if (position == lane->position) {
        return send_transaction(lane, r);
    }
    if (is_retry && position == lane->position + 2) {
        /* The next transaction, which may be for another Raft group, must not inherit the watched key. */
        resp_client_close(&write_batch_server(lane->batch, lane->database)->client);
        lane->position = position;
        deliver_uncertain(lane);
        return true;
    }
    return stop_at_wrong_position(lane, position);
}

static void commit_lane(struct lane *lane)
{
    enum { ATTEMPTS_MIN = 5 };
    struct import_server *s = write_batch_server(lane->batch, lane->database);
    struct replies r = {0};
    uint64_t deadline_ms = now_ms() + import_patience_ms(s);
    for (uint32_t attempts = 1; !attempt(lane, &r, attempts > 1); attempts++) {
        /* A new connection has no watched keys and no open transaction. */
        resp_client_close(&s->client);
        if (attempts >= ATTEMPTS_MIN && now_ms() >= deadline_ms) {
            import_stop(s->report, CLI_NO_QUORUM, "writes to the target keep failing; check synaxis status");
        }
        if (import_stopped(s->report)) {
            lane->batch->in_doubt = true;
            break;
        }
    }
    buf_fini(&r.first_error);
    buf_fini(&r.last);
}

bool write_batch_commit(struct write_batch *b)
{
    for (struct lane *lane = b->lanes; lane < b->lanes + b->n_lanes; lane++) {
        if (lane->n_requests > 0 && !import_stopped(&b->im->report)) {
            commit_lane(lane);
        }
        buf_fini(&lane->commands);
        buf_fini(&lane->keys);
        lane->n_requests = 0;
    }
    b->weight = b->bytes = 0;
    return !import_stopped(&b->im->report);
}

/* --- Deleting. FLUSHDB is not used: it ignores --match, and a sharded database refuses it in a transaction. */

struct deletion {
    struct write_batch *batch;
    uint32_t database;
};

static void delete_page(void *arg, struct import_key **keys, uint32_t n)
{
    const struct deletion *d = arg;
    for (uint32_t i = 0; i < n; i++) {
        struct lane *lane = write_batch_lane(d->batch, d->database, keys[i]->name);
        if (!slice_eq(keys[i]->name, slice_str(lane->key))) {
            lane_add(lane, ARGS(WORD("DEL"), keys[i]->name));
        }
    }
    write_batch_commit(d->batch);
}

void write_batch_delete_staging_keys(struct write_batch *b, uint32_t database)
{
    import_scan(&b->servers[database], &STAGING_KEYS, delete_page, &(struct deletion){b, database});
}

/* Creates all position keys of a database. A later import deletes them, which stops this one at its next batch. */
static void claim_database(struct write_batch *b, uint32_t database)
{
    char key[POSITION_KEY_BYTES];
    for (uint32_t slot = 0; slot < (database == 0 && b->shards > 1 ? RING_SLOTS : 1); slot++) {
        name_position_key(b->im, (uint16_t)slot, key);
        struct lane *lane = write_batch_lane(b, database, slice_str(key));
        if (lane->position == 0 && lane->n_requests == 0) {
            lane_add_handled(lane, import_ignore_reply, NULL, ARGS(WORD("EXISTS"), slice_str(lane->key)));
        }
    }
    write_batch_commit(b);
}

static bool has_lost_position(struct write_batch *b, const struct lane *lane)
{
    struct buf reply = {0};
    bool lost = lane->position > 0 &&
                import_call(&b->servers[lane->database], &reply, ARGS(WORD("EXISTS"), slice_str(lane->key))) &&
                slice_eq(buf_slice(&reply), WORD(":0\r\n"));
    buf_fini(&reply);
    return lost;
}

void write_batch_check_claim(struct write_batch *b, uint32_t database)
{
    const struct lane *lane = &b->lanes[b->shards + database - 1];
    if (has_lost_position(b, lane)) {
        stop_at_wrong_position(lane, 0);
    }
}

void write_batch_empty_database(struct write_batch *b, uint32_t database)
{
    const struct cli_list *patterns = &b->im->report.cli->opt.match;
    claim_database(b, database);
    write_batch_delete_staging_keys(b, database); /* This comes first, because it stops any earlier import. */
    if (b->im->owns[database]) {
        import_scan(&b->servers[database], patterns, delete_page, &(struct deletion){b, database});
    }
}

void write_batch_finish(struct write_batch *b)
{
    const struct lane *lost = NULL;
    struct buf reply = {0};
    for (struct lane *lane = b->lanes; lane < b->lanes + b->n_lanes; lane++) {
        /* The reply to DEL cannot show that the key was missing, because that command may be repeated. */
        if (has_lost_position(b, lane)) {
            lost = lane;
        }
        if (lane->position > 0 &&
            import_call(&b->servers[lane->database], &reply, ARGS(WORD("DEL"), slice_str(lane->key))) &&
            resp_is_error(buf_slice(&reply))) {
            stop_refused(lane, UINT32_MAX, buf_slice(&reply));
        }
    }
    if (lost != NULL) {
        stop_at_wrong_position(lost, 0);
    }
    buf_fini(&reply);
}
