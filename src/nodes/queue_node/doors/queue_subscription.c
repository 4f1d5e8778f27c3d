/* Gives a consumer group a position at every partition, so that other consumer groups cannot delete its messages
 * (docs/internals/queue.md, "Positions").
 *
 * The directory records whether that has been done. Until it has, each member that joins sends GROUP_SUBSCRIBE to every
 * Raft group of the topic, and reports success with its next renewal. No command of a new consumer group succeeds
 * before the directory has that report. */
#include "nodes/queue_node/doors/queue_offers.h"

#include "utils/alloc.h"
#include "utils/errors.h"
#include "utils/mutant.h"

/* A subscription that no command waits for is not sent while the node has this many unanswered ones. During an outage,
 * they would otherwise use up BOUND_PENDING_WORK, and throttle the clients of the other Raft groups. */
enum { BACKGROUND_REQUESTS_MAX = 1024 };

static void admit(struct subscription *s)
{
    s->admits = true;
    s->began_ms = 0;
}

static void end_attempt(struct node *n, struct local_member *m)
{
    struct subscription *s = &m->subscription;
    struct buf error = {0};
    buf_swap(&error, &s->error);
    free(s->seqs);
    s->seqs = NULL;
    s->is_confirmed = error.len == 0 && !s->is_early;
    s->is_missing &= !s->is_confirmed;
    uint64_t waited_ms = busy_waited_ms(n, s->began_ms);
    if (s->is_confirmed && s->is_repair && !m->joining && !m->force_join) {
        admit(s);
        consumes_joined(n, m, SLICE_NONE);
    } else if (s->is_confirmed) {
        if (!list_empty(&m->consumes)) {
            offers_of(n, m); /* The Raft groups are surveyed while the directory records the subscription. */
        }
        local_member_join(n, m);
    } else if (s->admits) {
        /* No command waits. If the attempt has failed, the next renewal repeats it. */
    } else if (error.len == 0 && s->is_early && waited_ms < n->opt.request_timeout_ms) {
        local_member_renew_in(n, m, RETRY_TOPIC_MS + waited_ms / 4);
    } else if (s->is_required) {
        if (error.len == 0) {
            resp_error(&error, "LOADING",
                       "the topic's partitions were not ready for the new consumer group in time: retry");
        }
        local_member_refuse(n, m, buf_slice(&error));
    } else {
        admit(s);
        consumes_joined(n, m, SLICE_NONE);
    }
    buf_fini(&error);
}

static void note_refusal(const struct node *n, struct local_member *m, uint32_t raft_group, struct reply a)
{
    struct subscription *s = &m->subscription;
    enum error_word word;
    if (a.kind == REPLY_RESULT && a.bytes.ptr[0] != QUEUE_LIMIT) {
        s->is_early = true; /* The topic's OPEN is still in flight, or a QUEUE.FORGET was newer than this attempt. */
    } else if (s->error.len > 0) {
        return;
    } else if (a.kind == REPLY_RESULT) {
        topic_limit_error(n, &s->error, slice_of(a.bytes.ptr + 1, a.bytes.len - 1), m->topic);
    } else if (error_find(a.bytes, &word) && (word == ERROR_FULL || word == ERROR_BUSY)) {
        buf_append_slice(&s->error, a.bytes);
    } else {
        resp_error(&s->error, "NOQUORUM",
                   "a new consumer group needs every partition of its topic, and Raft group %u did not answer: "
                   "retry; synaxis status says what is missing",
                   raft_group);
    }
}

static void subscribe_done(struct node *n, struct request *r, struct reply a)
{
    struct local_member *m = (struct local_member *)(uintptr_t)r->arg;
    struct subscription *s = &m->subscription;
    s->seqs[r->group] = 0;
    queue_doors(n)->n_subscribing--;
    if (a.kind != REPLY_RESULT || a.bytes.ptr[0] != QUEUE_DONE) {
        note_refusal(n, m, r->group, a);
    }
    if (--s->n_pending == 0) {
        end_attempt(n, m);
    }
}

static void begin_attempt(struct node *n, struct local_member *m, uint64_t as_of)
{
    struct subscription *s = &m->subscription;
    s->seqs = xcalloc(n->opt.groups, sizeof *s->seqs);
    s->as_of = as_of;
    s->is_confirmed = false;
    s->is_early = m->topic->id != m->topic_id; /* The next renewal then learns that the topic was deleted. */
    s->n_pending = 1; /* This placeholder keeps an immediate reply from ending the attempt during the loop. */
    for (uint32_t g = 0; g < n->opt.groups && !s->is_early; g++) {
        if (topic_has_group(m->topic, g)) {
            struct request *r = queue_request(n, g, QUEUE_OP_GROUP, subscribe_done);
            r->arg = (uintptr_t)m;
            queue_put_group(&r->payload, &(struct queue_group){.topic = m->topic_id,
                                                               .partition = topic_first_partition(m->topic, g),
                                                               .group = local_member_group(m),
                                                               .action = GROUP_SUBSCRIBE,
                                                               .as_of = as_of});
            s->seqs[g] = r->seq;
            s->n_pending++;
            queue_doors(n)->n_subscribing++;
            request_submit(n, r);
        }
    }
    if (--s->n_pending == 0) {
        end_attempt(n, m);
    }
}

void subscription_update(struct node *n, struct local_member *m, enum subscription_state state, uint64_t as_of)
{
    struct subscription *s = &m->subscription;
    /* XGROUP DESTROY accepts a topic with one partition, and the directory does not learn of it. */
    s->is_missing |= !s->admits && !s->is_confirmed && m->topic->config.partitions == 1;
    s->is_repair = state == SUBSCRIPTION_COMPLETE && m->topic->config.partitions == 1;
    if ((state == SUBSCRIPTION_COMPLETE && !s->is_missing) || MUTANT("Q15")) {
        admit(s);
        return;
    }
    s->is_required = state == SUBSCRIPTION_PENDING || s->is_missing;
    s->admits &= !s->is_required;
    s->began_ms = s->admits || s->began_ms != 0 ? s->began_ms : n->now_ms;
    bool is_being_reported = s->is_confirmed && m->rejoin && !s->is_missing;
    if (s->seqs == NULL && !is_being_reported &&
        (!s->admits || queue_doors(n)->n_subscribing < BACKGROUND_REQUESTS_MAX)) {
        begin_attempt(n, m, as_of);
    }
}

void subscription_reset(struct node *n, struct local_member *m)
{
    struct subscription *s = &m->subscription;
    for (uint32_t g = 0; g < n->opt.groups && s->seqs != NULL; g++) {
        if (s->seqs[g] != 0) {
            struct request *r = request_find(n, s->seqs[g]);
            r->done = request_done_ignore;
            request_expire(n, r);
            queue_doors(n)->n_subscribing--;
        }
    }
    free(s->seqs);
    buf_fini(&s->error);
    *s = (struct subscription){0};
}
