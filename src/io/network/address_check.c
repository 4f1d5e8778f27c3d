/* Compares the address that the node listens on with those of the members (address_check.h). A name that does not
 * resolve is tried again, because in an orchestrator it often appears only after its node has started. */
#include "io/network/address_check.h"

#include "dns/name_lookup.h"
#include "io/network/listen_address.h"
#include "io/shell.h"
#include "utils/alloc.h"
#include "utils/config.h"

#include <stdio.h>
#include <stdlib.h>

enum { TICK_MS = 200, RETRY_MS = 5000, TEXT_BYTES = 800 };

struct member_check {
    struct name_lookup *lookup; /* NULL between attempts */
    uint64_t started_ms;        /* of the last attempt, or 0 */
    bool checked, reported_unresolved;
};

struct address_check {
    struct shell *shell;
    const char *listen_host;
    uv_timer_t timer;
    bool reported_other; /* One warning about the other members is enough, because they all have the same remedy. */
    struct member_check members[];
};

/* What a member's addresses have in common with this node. Each flag is set if it holds for any of them. */
struct overlap {
    bool family;   /* The node listens on its address family. */
    bool listened; /* The node listens on it. */
    bool local;    /* It belongs to this machine. */
};

static bool is_ipv6(const char *address)
{
    return strchr(address, ':') != NULL;
}

static bool is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strcmp(address, "::1") == 0;
}

static struct overlap overlap_of(const char *listen_host, const struct addrinfo *list)
{
    struct overlap o = {0};
    bool dual_stack = strcmp(listen_host, "::") == 0, wildcard = dual_stack || strcmp(listen_host, "0.0.0.0") == 0;
    for (const struct addrinfo *a = list; a != NULL; a = a->ai_next) {
        char address[64] = "";
        getnameinfo(a->ai_addr, a->ai_addrlen, address, sizeof address, NULL, 0, NI_NUMERICHOST);
        bool family = dual_stack || is_ipv6(address) == is_ipv6(listen_host);
        o.family = o.family || family;
        o.listened = o.listened || (wildcard && family) || strcmp(address, listen_host) == 0;
        o.local = o.local || listen_address_try(a) == 0;
    }
    return o;
}

/* Returns why other nodes cannot connect to this node, as far as the addresses of one member show it, or NULL. An own
 * address that is not on this machine is no fault, because NAT may forward it. */
static const char *mismatch_of(const char *listen_host, struct overlap o, bool self)
{
    if (self && o.listened) {
        return NULL;
    }
    if (is_loopback(listen_host) && !o.local) {
        return "is not on this machine, and other machines cannot connect to a loopback address";
    }
    if (!o.family) {
        return is_ipv6(listen_host) ? "has only IPv4 addresses, and this node does not listen on IPv4"
                                    : "has only IPv6 addresses, and this node does not listen on IPv6";
    }
    return self && o.local ? "has only addresses that this node does not listen on" : NULL;
}

static void check_member(struct address_check *c, uint32_t i, const struct addrinfo *addresses)
{
    const struct config *config = c->shell->config;
    bool self = i == config->self;
    const char *mismatch = mismatch_of(c->listen_host, overlap_of(c->listen_host, addresses), self);
    if (mismatch == NULL || (!self && c->reported_other)) {
        return;
    }
    c->reported_other = c->reported_other || !self;
    char text[TEXT_BYTES];
    snprintf(
        text, sizeof text,
        "NODE_HOST=%s may keep other nodes from connecting: %s, the host of %s in CLUSTER_NODES, %s. Set NODE_HOST "
        "to the address at which they reach this node, or set NODE_HOST=:: to open all ports on every IPv4 and "
        "IPv6 address",
        config_text(config, SETTING_NODE_HOST), config->members[i].host, self ? "this node" : config->members[i].name,
        mismatch);
    shell_log(c->shell, LOG_WARN, ABOUT(SETTINGS), text);
}

static void report_unresolved(struct address_check *c, uint32_t i, const char *why)
{
    const struct config_member *member = &c->shell->config->members[i];
    char text[TEXT_BYTES];
    if (!c->members[i].reported_unresolved) {
        c->members[i].reported_unresolved = true;
        snprintf(text, sizeof text, "%s, the host of %s in CLUSTER_NODES, does not resolve yet: %s", member->host,
                 member->name, why);
        shell_log(c->shell, LOG_WARN, ABOUT(SETTINGS), text);
    }
}

static void advance(struct address_check *c, uint32_t i)
{
    struct member_check *m = &c->members[i];
    uint64_t now_ms = shell_now_ms(c->shell);
    bool overdue = m->started_ms == 0 || now_ms - m->started_ms >= RETRY_MS;
    if (m->lookup == NULL && overdue) {
        m->lookup = name_lookup_start(c->shell->config->members[i].host, 0);
        m->started_ms = now_ms;
    } else if (m->lookup != NULL && name_lookup_wait(m->lookup, 0)) {
        m->checked = name_lookup_addresses(m->lookup) != NULL;
        if (m->checked) {
            check_member(c, i, name_lookup_addresses(m->lookup));
        } else {
            report_unresolved(c, i, name_lookup_error(m->lookup));
        }
        name_lookup_release(m->lookup);
        m->lookup = NULL;
    } else if (overdue) {
        report_unresolved(c, i, "the name server does not answer");
    }
}

static void on_tick(uv_timer_t *t)
{
    struct address_check *c = t->data;
    bool finished = true;
    for (uint32_t i = 0; i < c->shell->config->n_members; i++) {
        if (!c->members[i].checked) {
            advance(c, i);
            finished = false;
        }
    }
    if (finished) {
        uv_timer_stop(t);
    }
}

struct address_check *address_check_start(struct shell *s, const char *listen_host)
{
    struct address_check *c = xcalloc(1, sizeof *c + s->config->n_members * sizeof *c->members);
    c->shell = s;
    c->listen_host = listen_host;
    uv_timer_init(&s->loop, &c->timer);
    c->timer.data = c;
    if (s->config->n_members > 1) {
        uv_timer_start(&c->timer, on_tick, 0, TICK_MS);
    }
    return c;
}

void address_check_free(struct address_check *c)
{
    for (uint32_t i = 0; c != NULL && i < c->shell->config->n_members; i++) {
        name_lookup_release(c->members[i].lookup);
    }
    free(c);
}
