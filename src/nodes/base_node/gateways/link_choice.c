/* Implements link_choice.h. */
#include "nodes/base_node/gateways/link_choice.h"

#include "nodes/base_node/gateways/relay.h"
#include "nodes/node_state.h"

enum {
    DIRECT_HEAD_START_MS = 100,
    RELAY_HEAD_START_MS = 250,
    RETRY_MS = 250,
    SHORT_LINK_MS = 10000,
    RETURN_MS = 1000, /* This doubles with each short link. */
    SHORT_LINKS_MAX = 5,
};

static struct link_choice *choice_of(const struct node *n, const struct node_peer *p)
{
    return &n->relay->choices[p - n->peers];
}

/* Returns a member that may relay, or NULL. Gateways spread over them, and each attempt takes the next one. */
static struct node_peer *choose_relay(struct node *n, uint32_t attempt)
{
    struct node_peer *usable[NODE_PEERS_MAX];
    uint32_t count = 0;
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (relay_can_use(p)) {
            usable[count++] = p;
        }
    }
    return count > 0 ? usable[(n->opt.self + attempt) % count] : NULL;
}

void link_choice_on_link_up(struct node *n, struct node_peer *p, const struct link *l)
{
    const struct link_choice *choice = choice_of(n, p);
    if (link_is_relayed(l->id)) {
        p->dial_at_ms = choice->return_at_ms > n->now_ms ? choice->return_at_ms : n->now_ms;
        node_log(n, LOG_WARN, ABOUT_PEER(LINKED, l->peer), "linked with %s through %s, until a direct link works",
                 p->member.name, node_name_of(n, choice->via));
    } else {
        links_down(n, choice->relayed);
        node_log(n, LOG_INFO, ABOUT_PEER(LINKED, l->peer), "linked with %s", p->member.name);
    }
}

void link_choice_on_link_down(struct node *n, struct node_peer *p, const struct link *l)
{
    struct link_choice *choice = choice_of(n, p);
    if (link_is_relayed(l->id)) {
        /* The member itself may be down, so the direct link is no longer suspected. */
        choice->relayed = choice->return_at_ms = 0;
        p->dial_at_ms = l->hello_seen ? n->now_ms : p->dial_at_ms;
    } else if (l->hello_seen) {
        bool was_short = n->now_ms - l->opened_ms < SHORT_LINK_MS;
        choice->short_links = was_short ? choice->short_links + (choice->short_links < SHORT_LINKS_MAX) : 0;
        choice->relay_at_ms = n->now_ms + DIRECT_HEAD_START_MS;
        /* A path may pass every handshake and fail afterwards, for example if it drops only large packets. */
        if ((links_is_silent(n, p) || choice->short_links > 1) && choose_relay(n, 0) != NULL) {
            choice->relay_at_ms = n->now_ms;
            choice->return_at_ms = n->now_ms + ((uint64_t)RETURN_MS << choice->short_links);
            p->dial_at_ms = n->now_ms + RELAY_HEAD_START_MS;
        }
    }
}

void link_choice_duty(struct node *n)
{
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        struct link_choice *choice = choice_of(n, p);
        bool is_due = p->member.id != 0 && p->link == 0 && n->now_ms >= choice->relay_at_ms;
        struct node_peer *via =
            is_due && link_find(n, choice->relayed) == NULL ? choose_relay(n, choice->attempts++) : NULL;
        if (via != NULL) {
            choice->relay_at_ms = n->now_ms + RETRY_MS;
            choice->via = via->member.id;
            choice->relayed = relay_open(n, via, p->member.id);
        }
    }
}
