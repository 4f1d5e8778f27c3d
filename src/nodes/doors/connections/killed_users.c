/* Implements killed_users.h. ADMIN_KILLED_USERS has the member's u64 origin and the u64 number of a kill, then a u8
 * that selects subscribers, the u64 minimum age, and the user's name. The last message of a series ends after the
 * number, and says that all kills up to it have been sent. */
#include "nodes/doors/connections/killed_users.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/doors/door.h"
#include "nodes/service_calls.h"

/* Sends one kill of a user, or the end of the series if `user` is NULL. */
static void send_kill(struct node *n, struct node_peer *to, const struct access_account *user, bool subscribers)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_KILLED_USERS);
    buf_put_u64(&op, n->origin);
    buf_put_u64(&op, user != NULL ? user->kills[subscribers].number : n->gateways.kills);
    if (user != NULL) {
        buf_put_u8(&op, subscribers);
        buf_put_u64(&op, n->now_ms - (uint64_t)user->kills[subscribers].opened_by_ms);
        buf_put_bytes(&op, buf_slice(&user->name));
    }
    admin_notify(n, to, 0, buf_slice(&op));
    buf_fini(&op);
}

void killed_users_announce(struct node *n, struct node_peer *to, uint64_t after)
{
    list_each (it, &access_node(n)->accounts) {
        const struct access_account *user = CONTAINER_OF(it, struct access_account, link);
        for (size_t i = 0; i < 2; i++) {
            if (user->kills[i].number > after) {
                send_kill(n, to, user, i);
            }
        }
    }
    send_kill(n, to, NULL, false);
}

void killed_users_add(struct node *n, struct access_account *user, bool subscribers, uint64_t age_ms)
{
    struct user_kill *kill = &user->kills[subscribers];
    int64_t opened_by_ms = (int64_t)n->now_ms - (int64_t)age_ms;
    if (kill->number == 0 || opened_by_ms > kill->opened_by_ms) {
        kill->opened_by_ms = opened_by_ms;
    }
    kill->number = ++n->gateways.kills;
    gateways_each (w, n) {
        send_kill(n, &w->peer, user, subscribers);
        send_kill(n, &w->peer, NULL, false);
    }
}

static void apply_kill(struct node *n, struct reader *r)
{
    bool subscribers = reader_u8(r);
    uint64_t age_ms = reader_u64(r);
    slice_t name = reader_bytes(r);
    const struct access_account *user = r->ok && age_ms <= n->now_ms - n->started_ms ? access_account(n, name) : NULL;
    if (user == NULL) {
        return;
    }
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->account == user && conn_is_subscriber(c) == subscribers && n->now_ms - c->opened_ms >= age_ms) {
            conn_end(n, c);
        }
    }
}

void killed_users_receive(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct member_link *member = &n->as_gateway->members[from - n->peers];
    uint64_t origin = reader_u64(r), number = reader_u64(r);
    if (r->ok && origin != member->kills_origin) {
        n->as_gateway->kills_lost_ms = n->now_ms;
        member->kills_origin = origin;
        member->kills = 0;
    }
    if (reader_done(r)) {
        member->kills = number;
    } else if (number > member->kills) {
        apply_kill(n, r);
    }
}

void killed_users_cron(struct node *n)
{
    uint64_t *lost_ms = &n->as_gateway->kills_lost_ms;
    if (*lost_ms == 0) {
        return;
    }
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->account != NULL && !c->account->on && c->opened_ms <= *lost_ms) {
            conn_end(n, c);
        }
    }
    /* The check is repeated until the accounts are known to include every change from before the restart. */
    const struct access_node *access = access_node(n);
    bool is_current = access->freshness.confirmed_ms >= *lost_ms && access->version == access_table_of(n)->version;
    *lost_ms = is_current || !access_has_users(n) ? 0 : *lost_ms;
}
