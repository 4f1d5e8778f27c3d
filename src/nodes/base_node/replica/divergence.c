/* Samples, exchanges and compares the state digests of Raft replicas.
 *
 * Replicas are rarely at the same index at the same moment. Each one therefore samples its digest after the last entry
 * of every second, going by the times in the entries. That is the same index on all of them, and needs no entry of its
 * own. A report has the newest samples, and also the current digest, so that the replicas of an idle group can be
 * compared too. */
#include "nodes/base_node/replica/divergence.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <inttypes.h>

enum {
    SAMPLE_EVERY_MS = 1000,
    SAMPLES_KEPT = 8,
    COMPARE_EVERY_MS = 1000,
    REPEAT_EVERY_MS = 10000,
    /* If replicas differ and no digest has a majority, that is reported only after this many comparisons in a row,
     * which gives the other replicas time to send their digests. */
    DISPUTE_ROUNDS = 5,
};

struct digest_sample {
    uint64_t index, digest;
};

/* The oldest sample comes first. */
struct digest_samples {
    uint32_t count;
    struct digest_sample at[SAMPLES_KEPT + 1];
};

struct digest_report {
    node_id_t from;
    uint64_t origin; /* Identifies the sending process, since the peer may have another state after a restart. */
    struct digest_samples samples;
};

struct group_digests {
    struct digest_samples own;
    uint64_t sent_index;
    uint32_t disputed_rounds;
    struct digest_report reports[CONSENSUS_MEMBERS_MAX];
};

static bool compares_digests(const struct node *n, const struct node_group *g)
{
    return g->cluster_version >= FEATURE_DIGESTS && !consensus_is_bft(n->opt.protocol);
}

static struct group_digests *digests_of(struct node_group *g)
{
    if (g->digests == NULL) {
        g->digests = xcalloc(1, sizeof *g->digests);
    }
    return g->digests;
}

static void add_current_state(struct digest_samples *s, const struct node_group *g)
{
    s->at[s->count++] = (struct digest_sample){g->applied, group_digest(g)};
}

void divergence_before_entry(struct node *n, struct node_group *g, uint32_t version, uint64_t time_ms)
{
    if (g->cluster_version < FEATURE_DIGESTS && version >= FEATURE_DIGESTS) {
        /* Restart the digests when the group reaches the version that compares them. They cover every reply so far, and
         * replicas that ran different earlier releases may have worded some replies differently. */
        services_each (s) {
            if ((*s)->machine->reset_digest != NULL) {
                (*s)->machine->reset_digest(g->machine[(*s)->id]);
            }
        }
    }
    if (time_ms / SAMPLE_EVERY_MS <= g->applied_time / SAMPLE_EVERY_MS || !compares_digests(n, g)) {
        return;
    }
    struct digest_samples *own = &digests_of(g)->own;
    if (own->count == SAMPLES_KEPT) {
        memmove(own->at, own->at + 1, --own->count * sizeof own->at[0]);
    }
    add_current_state(own, g);
}

static void send_report(struct node *n, const struct node_group *g, const struct digest_samples *own)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_DIGESTS);
    buf_put_u32(&op, own->count);
    for (uint32_t i = 0; i < own->count; i++) {
        buf_put_u64(&op, own->at[i].index);
        buf_put_u64(&op, own->at[i].digest);
    }
    const struct consensus_config *config = consensus_config_applied(g->consensus);
    for (uint32_t i = 0; i < config->count; i++) {
        admin_notify(n, node_peer_of(n, config->members[i].id), g->id, buf_slice(&op));
    }
    buf_fini(&op);
}

/* Returns the slot for a member's report: the slot of its previous report, or one that no member of the group uses.
 * Returns NULL if there is neither. */
static struct digest_report *report_slot(struct node_group *g, node_id_t from)
{
    struct digest_report *reports = digests_of(g)->reports, *unused = NULL;
    for (uint32_t i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        if (reports[i].from == from) {
            return &reports[i];
        }
        unused = config_find(consensus_config_applied(g->consensus), reports[i].from) < 0 ? &reports[i] : unused;
    }
    return unused;
}

void divergence_received(struct node *n, struct node_group *g, const struct node_peer *from, struct reader *r)
{
    struct digest_report report = {.from = from->member.id, .origin = from->origin, .samples.count = reader_u32(r)};
    r->ok = r->ok && report.samples.count <= SAMPLES_KEPT + 1;
    for (uint32_t i = 0; i < report.samples.count && r->ok; i++) {
        report.samples.at[i].index = reader_u64(r);
        report.samples.at[i].digest = reader_u64(r);
    }
    if (!r->ok) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    struct digest_report *slot = g->consensus != NULL ? report_slot(g, report.from) : NULL;
    if (slot != NULL) {
        *slot = report;
    }
}

/* Returns false if the member has not reported a digest for this index, or cannot be reached any more. */
static bool reported_digest(struct node *n, const struct node_group *g, node_id_t member, uint64_t index,
                            uint64_t *digest)
{
    const struct node_peer *p = node_peer_of(n, member);
    for (uint32_t i = 0; i < CONSENSUS_MEMBERS_MAX && p != NULL && peer_linked(p); i++) {
        const struct digest_report *report = &g->digests->reports[i];
        for (uint32_t k = 0; report->from == member && report->origin == p->origin && k < report->samples.count; k++) {
            if (report->samples.at[k].index == index) {
                *digest = report->samples.at[k].digest;
                return true;
            }
        }
    }
    return false;
}

/* The outcomes of comparing one sample, in ascending order of severity: too few replicas have reported, a majority
 * agrees with this replica, the digests differ without a majority, or a majority has another digest. */
enum digest_verdict { DIGEST_UNCOMPARED, DIGEST_CONFIRMED, DIGEST_DISPUTED, DIGEST_OUTVOTED };

/* Compares one of this replica's samples with the peers' reports. A verdict needs a majority of all the group's voters,
 * including those that are unreachable. */
static enum digest_verdict judge_sample(struct node *n, const struct node_group *g, struct digest_sample own)
{
    const struct consensus_config *config = consensus_config_applied(g->consensus);
    uint64_t digests[CONSENSUS_MEMBERS_MAX];
    uint32_t voters = 0, known = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        const struct consensus_member *m = &config->members[i];
        digests[known] = own.digest;
        voters += m->voter;
        known += m->voter && (m->id == n->opt.self || reported_digest(n, g, m->id, own.index, &digests[known]));
    }
    bool differs = false;
    for (uint32_t i = 0; i < known; i++) {
        uint32_t equal = 0;
        for (uint32_t k = 0; k < known; k++) {
            equal += digests[k] == digests[i];
        }
        if (equal > voters / 2) {
            return digests[i] == own.digest ? DIGEST_CONFIRMED : DIGEST_OUTVOTED;
        }
        differs |= digests[i] != own.digest;
    }
    return differs ? DIGEST_DISPUTED : DIGEST_UNCOMPARED;
}

/* Takes this diverged node out of service. Without links it loses its leaderships at once, and cannot pass its state on
 * in a snapshot. */
static void stop_serving(struct node *n, const struct node_group *g, uint64_t index)
{
    node_log(n, LOG_ERROR, ABOUT_GROUP(DIVERGED, g->id),
             "group %u at index %" PRIu64 ": " DIVERGED_TEXT
             ". Stop it, move its data directory away and start it again",
             g->id, index);
    n->divergence.found = true;
    cluster_meta_mark_dirty(n);
    links_drop_all(n, "this node has diverged");
}

static void compare_group(struct node *n, struct node_group *g, const struct digest_samples *own)
{
    enum digest_verdict worst = DIGEST_UNCOMPARED;
    uint64_t index = 0;
    for (uint32_t i = 0; i < own->count; i++) {
        enum digest_verdict verdict = judge_sample(n, g, own->at[i]);
        index = verdict > worst ? own->at[i].index : index;
        worst = verdict > worst ? verdict : worst;
    }
    struct group_digests *d = g->digests;
    d->disputed_rounds = worst == DIGEST_DISPUTED ? d->disputed_rounds + 1 : 0;
    n->divergence.disputed += d->disputed_rounds >= DISPUTE_ROUNDS;
    metrics_add(&n->metrics, METRIC_REPLICA_CHECKS_TOTAL, worst == DIGEST_CONFIRMED);
    if (worst == DIGEST_OUTVOTED) {
        stop_serving(n, g, index);
    } else if (d->disputed_rounds == DISPUTE_ROUNDS) {
        node_log(
            n, LOG_ERROR, ABOUT_GROUP(DIVERGED, g->id),
            "group %u at index %" PRIu64
            ": the replicas' states differ, and there is no majority for any of them. Start the members that are down",
            g->id, index);
    }
}

void divergence_duty(struct node *n)
{
    struct divergence *v = &n->divergence;
    if (n->now_ms < v->compare_ms) {
        return;
    }
    if (v->found && v->compare_ms == 0) {
        node_log(n, LOG_ERROR, ABOUT(DIVERGED),
                 DIVERGED_TEXT ". Stop it, move its data directory away and start it again");
    }
    bool repeat = n->now_ms >= v->repeat_ms;
    v->compare_ms = n->now_ms + COMPARE_EVERY_MS;
    v->repeat_ms = repeat ? n->now_ms + REPEAT_EVERY_MS : v->repeat_ms;
    v->disputed = 0;
    for (uint32_t i = 0; i < n->opt.groups && !v->found; i++) {
        struct node_group *g = &n->groups[i];
        if (!g->hosted || g->state_released || !compares_digests(n, g)) {
            continue;
        }
        struct digest_samples own = digests_of(g)->own;
        add_current_state(&own, g);
        if (repeat || g->digests->sent_index != g->applied) {
            g->digests->sent_index = g->applied;
            send_report(n, g, &own);
        }
        compare_group(n, g, &own);
    }
}
