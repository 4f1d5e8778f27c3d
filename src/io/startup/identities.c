/* Replaces the names and numbers that a node derives from CLUSTER_NODES with those that its cluster uses. They come
 * from the data directory, or from a member if the directory is empty (member_query.h). The addresses stay as the
 * operator wrote them, so the node never dials one that it would not have dialled anyway. */
#include "io/startup/server_state.h"

#include "io/exit_codes.h"
#include "io/server.h"
#include "nodes/base_node/membership/member_query.h"

#include <stdio.h>

/* A node waits for ASK_MS at most before it starts. It then asks again at that interval, for as long as it has to. */
enum { ASK_MS = 3000, POLL_MS = 10 };

bool identities_adopt(struct config *c, const struct node_member *list, uint32_t count, bool may_drop)
{
    struct config_member adopted[CONFIG_MEMBERS_MAX] = {0};
    const char *node_id = config_text(c, SETTING_NODE_ID);
    uint32_t n = 0, self = UINT32_MAX;
    bool is_named = c->unlisted.len > 0;
    for (uint32_t i = 0; i < count; i++) {
        is_named |= strcmp(list[i].name, node_id) == 0;
    }
    /* A first pass takes the entries whose addresses identify them, so that no position takes a name from those. */
    for (uint32_t at = 0; at < 2 * c->n_members; at++) {
        uint32_t i = at % c->n_members;
        struct node_member entry = {.peer_port = c->members[i].port};
        memcpy(entry.host, c->members[i].host, sizeof entry.host);
        bool is_located = member_query_match(&entry, list, count) != NULL;
        if (is_located != (at < c->n_members)) {
            continue;
        }
        memcpy(entry.name, c->members[i].name, sizeof entry.name);
        const struct node_member *m = member_query_match(&entry, list, count);
        adopted[n] = c->members[i];
        if (m != NULL) {
            adopted[n].id = m->id;
            memcpy(adopted[n].name, m->name, sizeof m->name);
        }
        bool is_taken = false;
        for (uint32_t j = 0; j < n; j++) {
            is_taken |= adopted[j].id == adopted[n].id || strcmp(adopted[j].name, adopted[n].name) == 0;
        }
        if (is_taken && (!may_drop || strcmp(config_text(c, SETTING_CONSENSUS_TYPE), "pbft") == 0)) {
            return false;
        }
        bool is_self = is_named ? strcmp(adopted[n].name, node_id) == 0 : i == c->self;
        self = is_self && !is_taken && (is_located || c->unlisted.len == 0) ? n : self;
        n += !is_taken;
    }
    /* A name that the operator has written stays, and so does one under which Redis stores the node's state. */
    bool may_rename = config_lists_only_addresses(c) && store_backend_is_directory(c);
    if (self == UINT32_MAX || (!may_rename && strcmp(adopted[self].name, config_self(c)->name) != 0)) {
        return false;
    }
    config_set_members(c, adopted, n, self);
    return true;
}

int identities_learn(struct server *sv)
{
    struct node_member list[NODE_MEMBERS_MAX];
    struct config *c = &sv->config;
    struct buf error = {0};
    uint32_t count = member_query_decode(buf_slice(&sv->learned), list);
    size_t warned = c->warnings.len;
    int code = 0;
    bool is_stranger = count > 0 && !identities_adopt(c, list, count, true);
    /* A replacement may start at a dead member's address before the operator has changed the members. */
    sv->keeps_own_ids = is_stranger && !config_lists_only_addresses(c);
    if (is_stranger && !sv->keeps_own_ids) {
        buf_append_str(&error, "NODE_ID and CLUSTER_NODES do not identify this node as one of the cluster's members: "
                               "add it with synaxis cluster add, or correct them; the members are ");
        for (uint32_t i = 0; i < count; i++) {
            buf_printf(&error, "%s%s@%s:%u", i > 0 ? "," : "", list[i].name, list[i].host, list[i].peer_port);
        }
    }
    buf_append_slice(&error, error.len == 0 ? buf_slice(&c->unlisted) : SLICE_NONE);
    if (error.len > 0 || !node_keys_load(c, &sv->keys, &error)) {
        code = EXIT_USAGE;
        fprintf(stderr, "synaxis: %.*s\n", (int)error.len, (const char *)error.ptr);
    }
    c->warnings.len = warned; /* server_check has collected the warnings about the keys. */
    buf_clear(&sv->learned);
    buf_fini(&error);
    return code;
}

static void ask(uv_timer_t *timer)
{
    struct server *sv = timer->data;
    struct buf address = {0};
    for (uint32_t i = 0; i < sv->config.n_members && !sv->keeps_own_ids && member_query_is_needed(sv->shell->node);
         i++) {
        buf_clear(&address);
        buf_printf(&address, "%s:%u", sv->config.members[i].host, sv->config.members[i].port);
        peers_dial(sv->shell, MEMBER_QUERY_QUESTION, buf_slice(&address));
    }
    buf_fini(&address);
}

void identities_keep_asking(struct server *sv)
{
    uv_timer_init(&sv->shell->loop, &sv->ask_timer);
    sv->ask_timer.data = sv;
    uv_timer_start(&sv->ask_timer, ask, ASK_MS, ASK_MS);
}

static void stop_when_unanswered(uv_timer_t *timer)
{
    struct server *sv = timer->data;
    struct shell *s = sv->shell;
    if ((list_empty(&s->dials) && s->links.count == 0) || shell_now_ms(s) >= sv->ask_until_ms) {
        shell_stop(s, NODE_EXIT_RESTART);
    }
}

int identities_run_loop(struct server *sv)
{
    identities_keep_asking(sv);
    ask(&sv->ask_timer);
    sv->ask_until_ms = shell_now_ms(sv->shell) + ASK_MS;
    uv_timer_start(&sv->ask_timer, stop_when_unanswered, POLL_MS, POLL_MS);
    int code = shell_run(sv->shell);
    shell_finish_writes(sv->shell);
    return code;
}

int identities_ask_first(struct server *sv)
{
    server_set_options(sv);
    sv->options.self = sv->options.members[sv->config.self].id = MEMBER_QUERY_SELF;
    sv->options.keyspace = KEYSPACE_UNSET; /* The node would try to store any other value. */
    sv->options.node_uuid = server_random() | 1;
    int code = server_run_without_store(sv);
    return code == NODE_EXIT_RESTART ? identities_learn(sv) : code;
}
