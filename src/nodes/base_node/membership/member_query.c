/* Implements both ends of a query for the members (member_query.h). */
#include "nodes/base_node/membership/member_query.h"

#include "communication/cert_name_match.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/hello.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"
#include "utils/config.h"

bool member_query_is_needed(const struct node *n)
{
    return n->bootstrap.waiting && n->fresh && n->cluster_id == 0 && members_linked(n) == 1 && !n->stop_sent;
}

uint32_t member_query_decode(slice_t message, struct node_member list[NODE_MEMBERS_MAX])
{
    struct reader r = reader_of(message);
    bool ok = reader_u8(&r) == SERVICE_ADMIN && reader_u8(&r) == ADMIN_MEMBERS;
    reader_pass(&r, 8 + 8); /* Skip the cluster's ID and the version of the list. */
    uint32_t count = reader_u32(&r);
    ok = ok && count <= NODE_MEMBERS_MAX && member_list_decode(&r, list, count);
    for (uint32_t i = 0; ok && i < count; i++) {
        ok = list[i].id < MEMBER_QUERY_SELF && config_name_ok(slice_str(list[i].name));
    }
    return ok ? count : 0;
}

const struct node_member *member_query_match(const struct node_member *entry, const struct node_member *list,
                                             uint32_t count)
{
    const struct node_member *by_host = NULL, *by_name = NULL;
    for (const struct node_member *m = list; m < list + count; m++) {
        if (m->peer_port == entry->peer_port && strcmp(m->host, entry->host) == 0) {
            return m;
        }
        by_host = slice_eq(config_host_name(slice_str(entry->host)), slice_str(m->name)) ? m : by_host;
        by_name = strcmp(m->name, entry->name) == 0 ? m : by_name;
    }
    return by_host != NULL ? by_host : by_name;
}

/* Under PBFT the node waits for f+1 equal answers, because one of those comes from a correct member. */
static bool is_confirmed(struct node *n, const struct link *l, slice_t answer)
{
    struct node_peer *from = node_peer_of(n, (node_id_t)l->number_seen);
    uint32_t equal = 0;
    if (from == NULL) {
        return !consensus_is_bft(n->opt.protocol);
    }
    uint8_t *digest = from->bootstrap.members_digest;
    consensus_digest(n->opt.crypto, answer, digest);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        equal += memcmp(n->peers[i].bootstrap.members_digest, digest, CONSENSUS_DIGEST_BYTES) == 0;
    }
    return equal > faults_tolerated(n->faults, n->opt.n_members);
}

static void on_answer(struct node *n, struct link *l, slice_t answer)
{
    struct node_member list[NODE_MEMBERS_MAX];
    uint32_t count = member_query_decode(answer, list);
    bool corrects = n->opt.self == MEMBER_QUERY_SELF;
    for (const struct node_member *entry = n->opt.members; entry < n->opt.members + n->opt.n_members; entry++) {
        const struct node_member *m = member_query_match(entry, list, count);
        corrects |= m != NULL && (m->id != entry->id || strcmp(m->name, entry->name) != 0);
    }
    if (count > 0 && corrects && member_query_is_needed(n) && is_confirmed(n, l, answer)) {
        n->stop_sent = true;
        struct effect *e = effects_add(n->fx, EF_STOP);
        e->value = NODE_EXIT_RESTART;
        buf_append_slice(&e->data, answer);
    }
    link_close(n, l, NULL);
}

/* A client's certificate may come from the same authority, so a query needs one that names a member. */
static bool certificate_names_member(const struct node *n, const struct link *l)
{
    bool named = l->cert_names == NULL;
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members && !named; m++) {
        named = cert_names_match_node(slice_str(l->cert_names), slice_str(m->name), slice_str(m->host));
    }
    return named;
}

static void on_hello(struct node *n, struct link *l, const struct peer_hello *h)
{
    bool is_first = !l->hello_sent_back, proves = hello_needs_auth(n, l) && !hello_certificate_suffices(n, l, h);
    if (is_first) {
        l->hello_sent_back = true;
        l->peer = l->accepted ? MEMBER_QUERY_ANSWER : MEMBER_QUERY_QUESTION;
        hello_send(n, l, h);
    }
    if (is_first && l->accepted) {
        return; /* The asking node's second HELLO has its proof. */
    }
    enum refused_reason reason;
    const char *why = proves ? hello_authenticate(n, l, h, &reason) : NULL;
    if (why != NULL) {
        link_refuse_as(n, l, reason, why);
        return;
    }
    l->hello_seen = l->ignored = true; /* Such a link times out like an unfinished handshake. */
    if (l->accepted) {
        struct buf answer = {0};
        buf_put_u8(&answer, SERVICE_ADMIN);
        buf_put_u8(&answer, ADMIN_MEMBERS);
        members_snapshot(n, &answer);
        links_send_now(n, l, FORWARD_ADMIN, buf_slice(&answer));
        buf_fini(&answer);
    } else if (consensus_is_bft(n->opt.protocol)) {
        /* A query has no numbered messages, so this field is free to hold the member that has signed. */
        l->number_seen = hello_sender(n, l, h)->member.id;
    }
}

void member_query_receive(struct node *n, struct link *l, const struct peer_msg *m)
{
    bool is_hello = m->kind == PEER_HELLO && m->u.hello.version == PEER_WIRE_VERSION &&
                    m->u.hello.to == (l->accepted ? MEMBER_QUERY_QUESTION : MEMBER_QUERY_ANSWER);
    if (l->accepted && (n->bootstrap.waiting || (n->cluster_id == 0 && !consensus_is_bft(n->opt.protocol)))) {
        link_close(n, l, NULL); /* This node has only its own CLUSTER_NODES so far. */
    } else if (!certificate_names_member(n, l)) {
        link_refuse_as(n, l, REFUSED_PEER_CERTIFICATE, "its TLS_CERT names no member: add it with CLUSTER.ADD");
    } else if (is_hello && !l->hello_seen) {
        on_hello(n, l, &m->u.hello);
    } else if (l->hello_seen && !l->accepted && m->kind == PEER_FORWARD) {
        on_answer(n, l, m->u.forward.payload);
    } else {
        link_refuse_as(n, l, REFUSED_PEER, "it has not completed a query for the members");
    }
}
