/* Implements QUEUE.LIMIT, which sends each Raft group of a topic its share of a consumer group's limits. */
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/queue_limits.h"

#include <sys/param.h>

enum { FIRST_OPTION = 4 };
enum { GENERATION, HAS_EXCESS }; /* These index multi.args. */
enum { DEFAULT_BURST_MS = 100 }; /* The default burst is what the rate allows in this time. */

/* Parses the value of the option argv[*i], and advances *i to it. */
static bool parse_number(struct call *c, uint32_t *i, const char *name, uint32_t min, uint32_t *out)
{
    slice_t value;
    return arg_option(c, (*i)++, &value) && arg_u32(c, value, name, min, GROUP_LIMIT_MAX, out);
}

static bool parse_options(struct call *c, struct limit_change *change, bool *splits)
{
    struct group_limits *l = &change->limits;
    bool valid = true;
    uint32_t i = FIRST_OPTION;
    for (; valid && i < c->argc; i++) {
        if (slice_ieq(c->argv[i], "CONCURRENCY")) {
            valid = change->sets_concurrency = parse_number(c, &i, "CONCURRENCY", 0, &l->concurrency);
        } else if (slice_ieq(c->argv[i], "RATE") && i + 2 < c->argc) {
            valid = change->sets_rate =
                parse_number(c, &i, "RATE", 0, &l->rate) &&
                arg_u32(c, c->argv[++i], "the period of RATE", l->rate > 0, RATE_MS_MAX, &l->rate_ms);
        } else if (slice_ieq(c->argv[i], "BURST") && change->sets_rate) {
            valid = parse_number(c, &i, "BURST", 1, &l->burst);
        } else if (slice_ieq(c->argv[i], "SPLIT")) {
            *splits = true;
        } else {
            break;
        }
    }
    if (valid && (i < c->argc || !(change->sets_concurrency || change->sets_rate))) {
        call_error(c, "ERR", "syntax error: %s %s, with at least one limit", c->cmd->name, c->cmd->syntax);
        return false;
    }
    if (l->rate == 0) {
        l->rate_ms = l->burst = 0;
    } else if (valid && l->burst == 0) {
        uint64_t burst = ((uint64_t)l->rate * DEFAULT_BURST_MS + l->rate_ms - 1) / l->rate_ms;
        l->burst = burst < GROUP_LIMIT_MAX ? (uint32_t)burst : GROUP_LIMIT_MAX;
    }
    return valid;
}

/* Returns false, with an error in the call, if the limits cannot be divided among the topic's Raft groups. */
static bool check_shares(struct call *c, const struct limit_change *change, bool splits)
{
    const struct group_limits *l = &change->limits;
    uint32_t shares = change->shares;
    bool needs_split = shares > 1 && !splits && (l->concurrency > 0 || l->rate > 0);
    bool is_too_low = (l->concurrency > 0 && l->concurrency < shares) || (l->rate > 0 && l->burst < shares);
    /* The topic may have been replaced, as these errors advise, so they need a fresh row. */
    if ((needs_split || is_too_low) && call_topic(c, c->argv[1], WANT_FRESH) != NULL) {
        const char *advice = !splits ? "use SPLIT with a CONCURRENCY and BURST of"
                             : l->concurrency > 0 && l->concurrency < shares
                                 ? "raise CONCURRENCY to"
                                 : "raise BURST, whose default is only 100 ms' worth of the rate, to";
        call_error(c, "ERR",
                   "the topic is in %u Raft groups, which can each use only a share of a limit: create a topic with "
                   "COLOCATE, with PARTITIONS 1 or with a {tag} in its name, or %s at least %u",
                   shares, advice, shares);
    }
    return !needs_split && !is_too_low;
}

static void take_result(struct multi *m, uint32_t raft_group, slice_t reply)
{
    (void)raft_group;
    struct slot_report r;
    if (slot_report_get(reply, &r) && r.config.shares > 1 && r.config.limits.concurrency > 0) {
        m->args[GENERATION] = MAX(m->args[GENERATION], r.ceiling.generation);
        m->args[HAS_EXCESS] |= r.in_flight > limit_share(&r.config, r.config.limits.concurrency);
    }
    if (reply.ptr[0] == QUEUE_DONE) {
        m->is_partly_done = true;
    } else if (m->out.len == 0) {
        topic_limit_error(m->n, &m->out, slice_of(reply.ptr + 1, reply.len - 1), m->topic);
    }
}

/* Stops all deliveries until the leaders have counted how many slots are really free (limit_survey.h). */
static void send_ceilings(struct multi *m)
{
    buf_clear(&m->side);
    slot_ceiling_put(&m->side, (struct slot_ceiling){m->args[GENERATION] + 1, 0});
    for (uint32_t g = 0; g < m->n->opt.groups; g++) {
        if (multi_has_group(m, g)) {
            send_control(m, g, (struct queue_control){.action = CONTROL_CEILING, .messages = buf_slice(&m->side)});
        }
    }
}

static void reply_limited(struct multi *m, struct buf *reply)
{
    if (m->args[HAS_EXCESS] && m->out.len == 0) {
        m->args[HAS_EXCESS] = false;
        send_ceilings(m);
        return;
    }
    buf_append_slice(reply, m->out.len > 0 ? buf_slice(&m->out) : SLICE_LIT("+OK\r\n"));
}

void handle_queue_limit(struct call *c)
{
    struct limit_change change = {0};
    bool splits = false;
    slice_t group;
    bool valid = arg_group(c, 2, &group) && parse_options(c, &change, &splits) &&
                 call_topic(c, c->argv[1], WANT_OR_CREATE_SINGLE) != NULL;
    struct topic_ref *t = valid ? control_topic(c, c->cmd->name) : NULL;
    for (uint32_t g = 0; t != NULL && g < c->n->opt.groups; g++) {
        change.shares += topic_has_group(t, g);
    }
    if (t == NULL || !check_shares(c, &change, splits)) {
        return;
    }
    struct multi *m = multi_new(c, t, take_result, reply_limited);
    buf_append_slice(&m->name, group);
    for (uint32_t p = 0; p < t->config.partitions; p++) {
        if (topic_first_partition(t, t->groups[p]) == p) {
            buf_clear(&m->side);
            limit_change_put(&m->side, &change);
            send_control(m, t->groups[p],
                         (struct queue_control){.action = CONTROL_LIMIT, .messages = buf_slice(&m->side)});
            change.share++;
        }
    }
    multi_begin(m);
}
