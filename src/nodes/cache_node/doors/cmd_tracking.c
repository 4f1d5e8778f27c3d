/* CLIENT TRACKING, CACHING and TRACKINGINFO with Redis' options and errors. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/subscriptions/subscriptions.h"

#include "utils/limits.h"

#include <stdio.h>

struct tracking { bool bcast, optin, optout, noloop; uint64_t redirect; struct buf prefixes; uint32_t n_prefixes; };

static bool take_redirect(struct call *c, slice_t id, struct tracking *t)
{
    if (t->redirect != 0) {
        call_error(c, "ERR", "A client can only redirect to a single other client");
        return false;
    }
    uint64_t v = 0;
    bool number = id.len > 0 && id.len < 19;
    for (size_t i = 0; i < id.len && number; i++) {
        number = id.ptr[i] >= '0' && id.ptr[i] <= '9';
        v = v * 10 + (uint64_t)(id.ptr[i] - '0');
    }
    if (!number) {
        call_error(c, "ERR", "value is not an integer or out of range");
        return false;
    }
    struct conn *to = conn_find(c->n, v);
    if (to == NULL || to->kind != DOOR_RESP) {
        call_error(c, "ERR", "The client ID you want redirect to does not exist");
        return false;
    }
    t->redirect = v;
    return true;
}

static bool take_options(struct call *c, struct tracking *t)
{
    for (uint32_t i = 3; i < c->argc; i++) {
        bool more = i + 1 < c->argc;
        if (slice_ieq(c->argv[i], "REDIRECT") && more) {
            if (!take_redirect(c, c->argv[++i], t)) {
                return false;
            }
        } else if (slice_ieq(c->argv[i], "BCAST")) {
            t->bcast = true;
        } else if (slice_ieq(c->argv[i], "OPTIN")) {
            t->optin = true;
        } else if (slice_ieq(c->argv[i], "OPTOUT")) {
            t->optout = true;
        } else if (slice_ieq(c->argv[i], "NOLOOP")) {
            t->noloop = true;
        } else if (slice_ieq(c->argv[i], "PREFIX") && more) {
            buf_put_bytes(&t->prefixes, c->argv[++i]);
            t->n_prefixes++;
        } else {
            call_error(c, "ERR", "syntax error");
            return false;
        }
    }
    return true;
}

static bool overlap(slice_t a, slice_t b)
{
    size_t n = a.len < b.len ? a.len : b.len;
    return slice_eq(slice_of(a.ptr, n), slice_of(b.ptr, n));
}

static void say_overlap(struct call *c, slice_t a, const char *which, slice_t b)
{
    call_error(c, "ERR", "Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not overlap.", (int)(a.len < 128 ? a.len : 128),
               (const char *)a.ptr, which, (int)(b.len < 128 ? b.len : 128), (const char *)b.ptr);
}

/* Each against those that the connection has, then against those that follow it. */
static bool prefixes_fit(struct call *c, const struct tracking *t)
{
    const struct cache_conn *has = cache_conn(c->conn);
    struct reader r = reader_of(buf_slice(&t->prefixes));
    for (uint32_t i = 0; i < t->n_prefixes; i++) {
        slice_t one = reader_bytes(&r);
        struct reader old = reader_of(buf_slice(&has->prefixes)), rest = r;
        for (uint32_t k = 0; k < has->n_prefixes; k++) {
            slice_t other = reader_bytes(&old);
            if (overlap(one, other)) {
                say_overlap(c, one, "an existing", other);
                return false;
            }
        }
        for (uint32_t k = i + 1; k < t->n_prefixes; k++) {
            slice_t other = reader_bytes(&rest);
            if (overlap(one, other)) {
                say_overlap(c, one, "another provided", other);
                return false;
            }
        }
    }
    return true;
}

/* What does not go together, with each other or with what is on already; NULL: all does. */
static const char *conflict(const struct cache_conn *k, const struct tracking *t, bool back)
{
    if (!t->bcast && t->n_prefixes > 0) {
        return "PREFIX option requires BCAST mode to be enabled";
    }
    if (k->tracking && k->track_bcast != t->bcast) {
        return "You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.";
    }
    if (t->bcast && (t->optin || t->optout)) {
        return "OPTIN and OPTOUT are not compatible with BCAST";
    }
    if (t->optin && t->optout) {
        return "You can't specify both OPTIN mode and OPTOUT mode";
    }
    if (k->tracking && ((t->optin && k->track_optout) || (t->optout && k->track_optin))) {
        return "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.";
    }
    if (t->bcast && back) {
        return "BCAST needs CACHE_WRITE_POLICY through: with back a node writes what it owns without telling anybody. Without BCAST, what was read is tracked";
    }
    bool fit = t->n_prefixes + k->n_prefixes <= LIMIT_TRACKING_PREFIXES && t->prefixes.len + k->prefixes.len <= LIMIT_TRACKING_PREFIX_BYTES;
    return fit ? NULL : "too many prefixes: the most is 10000, with 2 MiB in total";
}

/* Into its place: they are shown in order. */
static void prefix_insert(struct cache_conn *k, slice_t prefix)
{
    struct buf all = {0};
    struct reader r = reader_of(buf_slice(&k->prefixes));
    bool done = false;
    for (uint32_t i = 0; i < k->n_prefixes; i++) {
        slice_t other = reader_bytes(&r);
        size_t n = prefix.len < other.len ? prefix.len : other.len;
        if (!done && memcmp(prefix.ptr, other.ptr, n) < 0) { /* none begins with another: they differ in these */
            buf_put_bytes(&all, prefix);
            done = true;
        }
        buf_put_bytes(&all, other);
    }
    if (!done) {
        buf_put_bytes(&all, prefix);
    }
    buf_swap(&k->prefixes, &all);
    buf_fini(&all);
    k->n_prefixes++;
}

/* True: it said so. Whoever asked for it would keep copies that nobody calls back. */
static bool is_refused(struct call *c)
{
    if (cache_here(c->n)->is_bft) {
        call_error(c, "ERR", "there is no CLIENT TRACKING with CONSENSUS_TYPE=pbft: a node that lies would not tell of a write. Read keys when you need them");
        return true;
    }
    return false;
}

static void tracking_on(struct call *c, const struct tracking *t)
{
    struct cache_conn *k = cache_conn(c->conn);
    const char *why = conflict(k, t, c->n->opt.cache_back);
    if (why != NULL) {
        call_error(c, "ERR", "%s", why);
        return;
    }
    if (t->bcast && !prefixes_fit(c, t)) {
        return;
    }
    cache_doors(c->n)->n_tracking += !k->tracking;
    k->tracking = true;
    c->conn->holds_replies = c->n->opt.is_gateway;
    k->track_optin = t->optin;
    k->track_optout = t->optout;
    k->track_noloop = t->noloop;
    k->track_redirect = t->redirect;
    k->track_broken = false;
    if (!t->bcast) {
        resp_simple(c->reply, "OK");
        return;
    }
    size_t before = k->prefixes.len;
    struct reader r = reader_of(buf_slice(&t->prefixes));
    for (uint32_t i = 0; i < t->n_prefixes; i++) {
        prefix_insert(k, reader_bytes(&r));
    }
    if (t->n_prefixes == 0 && k->n_prefixes == 0) { /* of all keys */
        buf_put_bytes(&k->prefixes, SLICE_NONE);
        k->n_prefixes = 1;
    }
    conn_holds_long(c->n, c->conn, (int64_t)(k->prefixes.len - before));
    bcast_begin(c);
}

void tracking_off(struct node *n, struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    track_forget(n, c);
    bcast_end(n, c);
    k->track_optin = k->track_optout = k->track_noloop = k->track_broken = false;
    k->track_redirect = 0;
    k->caching = 0;
}

static void client_tracking(struct call *c)
{
    struct tracking t = {0};
    if (take_options(c, &t)) {
        if (slice_ieq(c->argv[2], "ON")) {
            if (!is_refused(c)) {
                tracking_on(c, &t);
            }
        } else if (slice_ieq(c->argv[2], "OFF")) {
            tracking_off(c->n, c->conn);
            resp_simple(c->reply, "OK");
        } else {
            call_error(c, "ERR", "syntax error");
        }
    }
    buf_fini(&t.prefixes);
}

/* CLIENT CACHING <YES | NO>: of the next command. */
static void client_caching(struct call *c)
{
    struct cache_conn *k = cache_conn(c->conn);
    bool yes = slice_ieq(c->argv[2], "YES");
    if (!k->tracking) {
        call_error(c, "ERR", "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled");
    } else if (!yes && !slice_ieq(c->argv[2], "NO")) {
        call_error(c, "ERR", "syntax error");
    } else if (yes ? !k->track_optin : !k->track_optout) {
        call_error(c, "ERR", yes ? "CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode." :
                                   "CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
    } else {
        k->caching = yes ? 1 : 2;
        k->caching_at = c->conn->non_client_commands;
        resp_simple(c->reply, "OK");
    }
}

static void client_tracking_info(struct call *c)
{
    const struct cache_conn *k = cache_conn(c->conn);
    const char *flags[6];
    uint32_t n = 0;
    flags[n++] = k->tracking ? "on" : "off";
    if (k->track_bcast) {
        flags[n++] = "bcast";
    }
    if (k->track_optin || k->track_optout) {
        flags[n++] = k->track_optin ? "optin" : "optout";
        if (track_caching(k) != 0) {
            flags[n++] = k->track_optin ? "caching-yes" : "caching-no";
        }
    }
    if (k->track_noloop) {
        flags[n++] = "noloop";
    }
    if (k->track_broken) {
        flags[n++] = "broken_redirect";
    }
    resp_map(c->reply, 3);
    resp_bulk_str(c->reply, "flags");
    resp_set(c->reply, n);
    for (uint32_t i = 0; i < n; i++) {
        resp_bulk_str(c->reply, flags[i]);
    }
    resp_bulk_str(c->reply, "redirect");
    k->tracking ? resp_u64(c->reply, k->track_redirect) : resp_int(c->reply, -1);
    resp_bulk_str(c->reply, "prefixes");
    resp_array(c->reply, k->n_prefixes);
    struct reader r = reader_of(buf_slice(&k->prefixes));
    for (uint32_t i = 0; i < k->n_prefixes; i++) {
        resp_bulk(c->reply, reader_bytes(&r));
    }
}

static void client_getredir(struct call *c)
{
    const struct cache_conn *k = cache_conn(c->conn);
    k->tracking ? resp_u64(c->reply, k->track_redirect) : resp_int(c->reply, -1);
}

const struct client_subcommand tracking_subcommands[] = {
    {"caching", "<YES | NO>", 3, 3, client_caching},
    {"getredir", "", 2, 2, client_getredir},
    {"tracking", "<ON | OFF> [REDIRECT client-id] [BCAST [PREFIX prefix ...]] [OPTIN | OPTOUT] [NOLOOP]", 3, 0, client_tracking},
    {"trackinginfo", "", 2, 2, client_tracking_info},
    {NULL, NULL, 0, 0, NULL},
};

void tracking_info(struct node *n, struct buf *out)
{
    const struct cache_doors *d = cache_doors(n);
    uint64_t prefixes = 0, clients = 0;
    list_each(it, &n->doors->all) {
        const struct conn *c = CONTAINER_OF(it, struct conn, all);
        prefixes += c->closing ? 0 : cache_conn(c)->n_prefixes;
        clients += !c->closing && cache_conn(c)->tracking;
    }
    buf_printf(out, "tracking_total_items:%llu\r\ntracking_total_prefixes:%llu\r\ntracking_clients:%llu\r\n", (unsigned long long)d->n_trackers,
               (unsigned long long)prefixes, (unsigned long long)clients);
}

void tracking_list_fields(const struct conn *c, struct client_list_fields *v)
{
    const struct cache_conn *k = cache_conn(c);
    size_t n = strlen(v->flags);
    snprintf(v->flags + n, sizeof v->flags - n, "%s%s%s", k->tracking ? "t" : "", k->track_broken ? "R" : "", k->track_bcast ? "B" : "");
    v->redirect = k->tracking ? (int64_t)k->track_redirect : -1;
}
