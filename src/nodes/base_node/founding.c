/* A new cluster begins as a whole, and once: by an agreement of all members of CLUSTER_NODES before any group of theirs
 * exists.
 *
 * A node with an empty directory hosts nothing. It tells the others what it would begin (its key) and whose directories
 * it has heard so from (its set). When all tell the same key and the same set, that set is sealed: written to KNOWN,
 * and then every group's log begins with the configuration that follows from it. Whoever has sealed a set never tells
 * another one, and answers with it: a founder that has not heard everybody in time finds its own directory in there and
 * begins as well. Who does not is a newcomer, or has lost its disk, and waits until a leader takes it in
 * (base_node/rejoin.c).
 *
 * Invariants: F1 of two sets that share a living directory at most one is sealed. F2 a group's first entry is the same
 * everywhere: it follows from the key alone. F3 no member begins whose directory may have held a promise. */
#include "nodes/base_node/founding.h"

#include "nodes/base_node/admin.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/node_types.h"
#include "nodes/base_node/old_copy.h"
#include "nodes/base_node/peers.h"
#include "nodes/base_node/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdio.h>
#include <stdlib.h>

enum { FOUND_NEW = 1, FOUND_BEGUN = 2, FOUND_EVERY_MS = 300, FOUND_SAY_MS = 10000, JOIN_MS = 2000 };

static int by_node(const void *a, const void *b)
{
    const struct known_disk *x = a, *y = b;
    return x->node < y->node ? -1 : x->node > y->node;
}

static uint64_t own_disk(const struct node *n)
{
    return n->opt.node_uuid;
}

/* All members and the directories that they have now, ascending; only those of peers that would begin the same. */
static uint32_t gather(struct node *n, uint64_t key, struct known_disk out[NODE_MEMBERS_MAX])
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        node_id_t id = n->opt.members[i].id;
        const struct node_peer *p = node_peer_of(n, id);
        if (id == n->opt.self) {
            out[count++] = (struct known_disk){.node = id, .disk = own_disk(n), .serves = types_own(n)};
        } else if (p != NULL && peer_linked(p) && p->founding.key == key) {
            out[count++] = (struct known_disk){
                .node = id, .disk = p->uuid, .serves = p->serves != 0 ? p->serves : served_everything()};
        }
    }
    qsort(out, count, sizeof *out, by_node);
    return count;
}

/* Members and REPLICATION_FACTOR; what else must be equal is in the cluster key of HELLO. */
static uint64_t key_of(const struct node *n)
{
    struct known_disk all[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        all[i].node = n->opt.members[i].id;
    }
    qsort(all, n->opt.n_members, sizeof *all, by_node);
    uint64_t h = hash_u64(n->opt.replication_factor);
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        h = hash_u64(h ^ all[i].node);
    }
    return h | 1;
}

static uint64_t set_of(const struct known_disk *d, uint32_t count)
{
    uint64_t h = 0;
    for (uint32_t i = 0; i < count; i++) {
        h = hash_u64(h ^ d[i].node ^ hash_u64(d[i].disk));
        h = d[i].serves != served_everything() ? hash_u64(h ^ d[i].serves) : h;
    }
    return h | 1;
}

static void tell(struct node *n, struct node_peer *p, uint8_t what)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_FOUND);
    buf_put_u8(&op, what);
    buf_put_u64(&op, key_of(n));
    buf_put_u64(&op, n->founding.set);
    uint32_t count = what == FOUND_BEGUN ? n->known.n_founders : 0;
    buf_put_u32(&op, n->known.replicas);
    buf_put_u32(&op, count);
    for (uint32_t i = 0; i < count; i++) {
        buf_put_u32(&op, n->known.founders[i].node);
        buf_put_u64(&op, n->known.founders[i].disk);
    }
    for (uint32_t i = 0; i < count && n->served.n_classes > 0; i++) {
        buf_put_u32(&op, n->known.founders[i].serves);
    }
    if (what == FOUND_NEW) {
        types_tell(n, &op);
    }
    struct peer_msg m = {.kind = PEER_FORWARD};
    m.u.forward = (struct peer_forward){.kind = FORWARD_ADMIN, .group = 0, .payload = buf_slice(&op)};
    links_send(n, p, &m);
    buf_fini(&op);
}

static void tell_all(struct node *n)
{
    n->founding.retry_ms = n->now_ms + FOUND_EVERY_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            tell(n, &n->peers[i], FOUND_NEW);
        }
    }
}

static void seal(struct node *n, const struct known_disk *founders, uint32_t count, uint32_t replicas)
{
    memcpy(n->known.founders, founders, count * sizeof *founders);
    n->known.n_founders = count;
    n->known.replicas = replicas;
    n->founding.waits = false;
    bool again = types_found(n, founders, count);
    n->founding.sealed = known_changed(n);
    n->founding.again = again ? n->founding.sealed : 0;
}

/* Its first entry is the group's first configuration: no replica ever computes it again. */
static void begin_group(struct node *n, struct node_group *g, const struct consensus_config *first)
{
    struct consensus_recovered r = {.term = n->opt.first_term > 1 ? n->opt.first_term : 1, .config = *first};
    struct buf config = {0}, run = {0};
    consensus_config_encode(first, &config);
    entry_encode(&run, r.term, MUTANT("F4") ? ENTRY_NOOP : ENTRY_CONFIG,
                 MUTANT("F4") ? SLICE_NONE : buf_slice(&config));
    group_host(n, g, &r);
    consensus_restore_entries(g->consensus, 1, buf_slice(&run), 1);
    if (n->log_buf.len == 0) {
        n->log_seq++;
    }
    log_put_hard_state(&n->log_buf, g->id, r.term, 0, 0);
    log_put_entries(&n->log_buf, g->id, 1, 1, buf_slice(&run));
    buf_fini(&config);
    buf_fini(&run);
    group_touch(n, g);
}

/* Where replicas may lie: the members are what the settings say, and whoever lost its disk has to know it. */
static void begin_doubting(struct node *n, bool lost)
{
    struct node_group *g = &n->groups[0];
    struct consensus_recovered r = {.config = g->placement};
    g->lost = lost;
    group_host(n, g, &r);
    group_touch(n, g);
    n->founding.waits = false;
    if (lost) {
        n->known.founded = true;
        known_changed(n);
        node_log(n, LOG_WARN, ABOUT(FOUNDING),
                 "this node's disk is empty, and the cluster has one: it takes over the state, and votes again once "
                 "the others have gone on for a while");
    }
}

/* By the sealed founders: the members may have changed since the others began. */
static void first_configs(const struct node *n, struct consensus_config *out)
{
    struct serving_node nodes[NODE_MEMBERS_MAX] = {0};
    uint32_t replicas = n->known.replicas;
    for (uint32_t i = 0; i < n->known.n_founders; i++) {
        nodes[i] = (struct serving_node){.id = n->known.founders[i].node, .serves = n->known.founders[i].serves};
    }
    uint32_t *rows = xcalloc((size_t)n->opt.groups * replicas, sizeof *rows);
    served_place(&n->served, nodes, n->known.n_founders, n->opt.virtual_nodes, n->opt.groups, replicas, rows);
    for (uint32_t g = 0; g < n->opt.groups; g++) {
        config_of_row(&rows[(size_t)g * replicas], replicas, &out[g]);
    }
    free(rows);
}

static void begin(struct node *n)
{
    uint32_t mine = 0, replicas = n->known.replicas;
    struct consensus_config *first = xcalloc(n->opt.groups, sizeof *first);
    first_configs(n, first);
    if (consensus_doubts(n->opt.protocol)) {
        begin_doubting(n, false);
        mine = 1;
    }
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (!n->groups[i].hosted && config_find(&first[i], n->opt.self) >= 0) {
            begin_group(n, &n->groups[i], &first[i]);
            mine++;
        }
    }
    free(first);
    n->founding.sealed = 0;
    n->founding.in_log = n->log_seq;
    n->factor = (struct factor){n->opt.replication_factor, 1};
    n->fresh = false;
    types_founded(n);
    node_log(n, LOG_INFO, ABOUT(FOUNDING),
             "a new cluster of %u: this node holds %u of its %u groups, each on %u nodes, which survive the loss of %u",
             n->known.n_founders, mine, n->opt.groups, replicas,
             consensus_doubts(n->opt.protocol) ? (replicas - 1) / 3 : (replicas - 1) / 2);
}

/* The next start finds in KNOWN how the groups are divided, and goes on from there. */
static void start_again(struct node *n)
{
    if (!n->stop_sent && known_durable(n, n->founding.again)) {
        n->stop_sent = true;
        node_log(n, LOG_INFO, ABOUT(FOUNDING),
                 "the cluster's nodes serve their NODE_TYPE each: starting again with that");
        effects_add(n->fx, EF_STOP)->value = NODE_EXIT_LEARNED;
    }
}

void founding_learn(struct node *n, slice_t created)
{
    if (n->founding.again != 0) {
        return;
    }
    if (types_learn(n, created)) {
        n->founding.again = known_changed(n);
    } else {
        node_log(n, LOG_ERROR, ABOUT(VERSION),
                 "the cluster has services that this program does not know: start a newer one");
    }
}

/* Where groups are divided every program answers FOUND_NEW, and a group may have begun on this node alone: it waits for
 * the answer however long that takes. */
static bool will_be_answered(const struct node *n)
{
    return n->served.n_classes > 0 && !consensus_doubts(n->opt.protocol);
}

void founding_start(struct node *n, bool remembers)
{
    bool sealed = n->known.n_founders > 0 && !n->known.founded;
    bool unanswered = n->known.n_founders == 0 && will_be_answered(n);
    n->founding =
        (struct founding){.waits = !remembers && !sealed && (n->cluster_id == 0 || unanswered), .said_ms = n->now_ms};
    if (sealed && !remembers) { /* it ended between the two */
        n->founding.sealed = known_changed(n);
    }
}

static void say_who_is_missing(struct node *n, uint32_t there)
{
    if (n->now_ms - n->founding.said_ms < FOUND_SAY_MS) {
        return;
    }
    n->founding.said_ms = n->now_ms;
    char names[256] = "";
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        size_t len = strlen(names);
        if (!peer_linked(p) || p->founding.key == 0) {
            snprintf(names + len, sizeof names - len, "%s%s", len > 0 ? ", " : "", p->member.name);
        }
    }
    node_log(n, LOG_WARN, ABOUT(FOUNDING),
             "%u of %u members are here: a new cluster begins when all are, an existing one takes this node in; "
             "waiting for %s",
             there, n->opt.n_members,
             names[0] != '\0' ? names : "the others to have the same CLUSTER_NODES and REPLICATION_FACTOR");
}

static void say_too_few_groups(struct node *n)
{
    if (n->now_ms - n->founding.said_ms >= FOUND_SAY_MS) {
        n->founding.said_ms = n->now_ms;
        node_log(n, LOG_ERROR, ABOUT(FOUNDING),
                 "the nodes have several kinds of NODE_TYPE, and each kind needs a group of its own: GROUPS=%u is too "
                 "few, unset it on every node",
                 n->opt.groups);
    }
}

static void look(struct node *n)
{
    struct known_disk all[NODE_MEMBERS_MAX] = {0};
    uint64_t key = key_of(n);
    uint32_t count = gather(n, key, all);
    if (MUTANT("F2")) {
        for (uint32_t i = 0; i < n->opt.n_members; i++) {
            all[i] = (struct known_disk){.node = n->opt.members[i].id, .disk = 1};
        }
        seal(n, all, n->opt.n_members, factor_of(n));
        return;
    }
    uint64_t set = count == n->opt.n_members ? set_of(all, count) : 0;
    bool same = set != 0;
    for (uint32_t i = 0; i < n->n_peers && same; i++) {
        same = !node_is_member(n, n->peers[i].member.id) || n->peers[i].founding.set == set;
    }
    bool changed = set != n->founding.set;
    n->founding.set = set;
    if (changed || n->now_ms >= n->founding.retry_ms) {
        tell_all(n);
    }
    if (same && !types_may_found(n, all, count)) {
        say_too_few_groups(n);
    } else if (same) {
        seal(n, all, count, factor_of(n));
    } else {
        say_who_is_missing(n, count);
    }
}

bool founding_expects(const struct node *n, const struct node_peer *p)
{
    return (n->founding.waits && p->founding.key == key_of(n)) || n->founding.sealed != 0;
}

/* Is somebody there who would begin, or has begun, the same cluster as this node, and has not said that it did so
 * without it? */
static bool is_begun_with(const struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i]) && founding_expects(n, &n->peers[i])) {
            return true;
        }
    }
    return false;
}

void founding_duty(struct node *n)
{
    struct founding *f = &n->founding;
    if (f->again != 0) {
        start_again(n);
        return;
    }
    if (f->waits && n->cluster_id != 0 && !will_be_answered(n) &&
        !MUTANT("F2")) { /* a cluster is there; did it begin with this node? */
        f->joined_ms = f->joined_ms != 0 ? f->joined_ms : n->now_ms + JOIN_MS;
        f->waits = is_begun_with(n) && n->now_ms < f->joined_ms;
    }
    if (f->waits) {
        look(n);
    }
    if (f->sealed != 0 && known_durable(n, f->sealed) && f->again == 0) {
        begin(n);
    }
    if (f->in_log != 0 && n->log_done >= f->in_log) {
        f->in_log = 0;
        n->known.founded = true;
        known_changed(n);
    }
}

uint64_t founding_deadline(const struct node *n)
{
    return n->founding.waits ? n->founding.retry_ms : UINT64_MAX;
}

static bool take_founders(struct reader *r, struct known_disk out[NODE_MEMBERS_MAX], uint32_t *count)
{
    *count = reader_u32(r);
    r->ok = r->ok && *count <= NODE_MEMBERS_MAX;
    for (uint32_t i = 0; r->ok && i < *count; i++) {
        out[i] = (struct known_disk){.node = reader_u32(r), .disk = reader_u64(r), .serves = served_everything()};
    }
    for (uint32_t i = 0, typed = reader_left(r) > 0; r->ok && typed && i < *count; i++) {
        out[i].serves = reader_u32(r) & served_everything();
    }
    return r->ok;
}

static void digest_founders(const struct node *n, const struct known_disk *founders, uint32_t count, uint32_t replicas,
                            uint8_t out[CONSENSUS_DIGEST_BYTES])
{
    struct buf b = {0};
    buf_put_u32(&b, replicas);
    for (uint32_t i = 0; i < count; i++) {
        buf_put_u32(&b, founders[i].node);
        buf_put_u64(&b, founders[i].disk);
    }
    consensus_digest(n->opt.crypto, buf_slice(&b), out);
    buf_fini(&b);
}

/* How many others have said the same of a cluster that exists: that it began without this directory, or with it and
 * these others. */
static uint32_t agreeing(const struct node *n, const struct peer_founding *with)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct peer_founding *f = &n->peers[i].founding;
        count += peer_linked(&n->peers[i]) && f->begun && f->with_us == with->with_us &&
                 (!f->with_us || memcmp(f->told, with->told, sizeof f->told) == 0);
    }
    return count;
}

/* One of f+1 tells the truth. Who began with us goes on saying which set it sealed: the others may not have heard it
 * before. */
static void told_by_one(struct node *n, struct node_peer *p, bool with_us, const struct known_disk *founders,
                        uint32_t count, uint32_t replicas)
{
    uint32_t faulty = (n->opt.n_members - 1) / 3;
    p->founding = (struct peer_founding){.begun = true,
                                         .with_us = with_us,
                                         .key = with_us ? key_of(n) : 0,
                                         .set = with_us ? set_of(founders, count) : 0};
    digest_founders(n, founders, count, replicas, p->founding.told);
    if (!n->founding.waits || agreeing(n, &p->founding) <= faulty) {
        return;
    }
    if (with_us) {
        seal(n, founders, count, replicas);
    } else {
        begin_doubting(n, true);
    }
}

void founding_told(struct node *n, struct node_peer *p, struct reader *r)
{
    uint8_t what = reader_u8(r);
    uint64_t key = reader_u64(r), set = reader_u64(r);
    uint32_t replicas = reader_u32(r);
    struct known_disk founders[NODE_MEMBERS_MAX] = {0};
    uint32_t count = 0;
    bool whole = take_founders(r, founders, &count);
    if (what == FOUND_NEW) {
        types_told(p, r);
    }
    if (!whole || !reader_done(r) ||
        (count > 0 && (replicas == 0 || replicas > count || !types_may_found(n, founders, count))) ||
        (what != FOUND_NEW && what != FOUND_BEGUN)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    if (what == FOUND_NEW) {
        p->founding = (struct peer_founding){.key = key, .set = set};
        if (!n->founding.waits) {
            tell(n, p, FOUND_BEGUN);
        }
        return;
    }
    bool with_us = false;
    for (uint32_t i = 0; i < count; i++) {
        with_us = with_us || (founders[i].node == n->opt.self && founders[i].disk == own_disk(n));
    }
    if (consensus_doubts(n->opt.protocol)) {
        told_by_one(n, p, with_us, founders, count, replicas);
        return;
    }
    p->founding = (struct peer_founding){0};
    bool waited = n->founding.waits;
    n->founding.waits = false;
    if (waited && with_us) {
        seal(n, founders, count, replicas);
    }
}

bool founding_config(const struct store_group *sg, struct consensus_config *out)
{
    struct reader r = reader_of(buf_slice(&sg->run));
    struct entry e;
    return !MUTANT("F4") && sg->snapshot_index == 0 && sg->first_index == 1 && sg->n_entries > 0 &&
           entry_decode(&r, &e) && e.type == ENTRY_CONFIG && consensus_config_decode(e.payload, out);
}
