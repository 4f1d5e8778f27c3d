/* Loads and reloads TLS certificates (certs.h). While the node runs, the files are polled and read on a libuv worker
 * thread, because their disk may be slow. A change is loaded only after two consecutive polls saw the same files,
 * because a certificate and its key are not replaced at the same instant. */
#include "io/security/certs.h"

#include "communication/cert_name_match.h"
#include "io/shell.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { POLL_MS = 1000, DAY_S = 24 * 60 * 60, WARN_S = 30 * DAY_S, RETRY_S = 60 };

/* The result of reading the files. The contexts are NULL if the files were refused. */
struct loaded {
    struct tls_context *clients, *peers;
    int64_t valid_from_s; /* If the files were refused for not being valid yet, when they become valid; otherwise 0. */
};

/* One poll of the files, which runs on a worker thread. */
struct cert_poll {
    uv_work_t work;
    struct certs *certs;
    /* `requested` forces a reload even if nothing changed. The worker sets `tried` if it attempted to load the
     * files. */
    bool requested, tried;
    int64_t retry_s; /* copied from struct certs */
    /* `stamp` and `seen` are copies of loaded_stamp and polled_stamp in struct certs. The worker sets `seen` to the
     * files' current stamp_of(). */
    uint64_t stamp, seen;
    struct loaded loaded;
    struct buf error;
};

static uint64_t stamp_of(const struct config *c)
{
    return tls_files_stamp(&(struct tls_files){.cert = config_text(c, SETTING_TLS_CERT),
                                               .key = config_text(c, SETTING_TLS_KEY),
                                               .ca = config_text(c, SETTING_TLS_CA)});
}

/* Checks that the other nodes will accept this node's certificate: it must be trusted, and must contain this node's
 * name or host. The host counts only if no other member has the same one. Failing here gives a clearer error than a
 * refused connection would. */
static bool check_valid_for_peers(const struct config *c, const struct tls_context *peers, struct buf *error)
{
    const struct config_member *self = config_self(c);
    struct buf why = {0}, names = {0};
    bool shared = false;
    for (uint32_t i = 0; i < c->n_members; i++) {
        shared = shared || (i != c->self && strcmp(c->members[i].host, self->host) == 0);
    }
    tls_context_own_names(peers, &names);
    bool trusted = tls_context_verify_own_cert(peers, &why),
         named = c->is_gateway || cert_names_match_node(buf_slice(&names), slice_str(self->name),
                                                        shared ? SLICE_NONE : slice_str(self->host));
    if (!trusted) {
        buf_printf(error,
                   "TLS_CERT=%s would not be trusted by the other nodes: %.*s; TLS_CA must hold a valid certificate of "
                   "the authority that signed it, and TLS_CERT any intermediates",
                   config_text(c, SETTING_TLS_CERT), (int)why.len, (const char *)why.ptr);
    } else if (!named) {
        buf_printf(error, "TLS_CERT=%s names ", config_text(c, SETTING_TLS_CERT));
        tls_put_names(error, buf_slice(&names));
        buf_printf(error,
                   " and not this node, so the other nodes would refuse it. Generate a certificate "
                   "for %s%s%s (synaxis keygen --tls)",
                   self->name, shared ? "" : " or ", shared ? "" : self->host);
    }
    buf_fini(&why);
    buf_fini(&names);
    return trusted && named;
}

static bool is_trusted(const struct tls_context *x)
{
    struct buf why = {0};
    bool trusted = tls_context_verify_own_cert(x, &why);
    buf_fini(&why);
    return trusted;
}

/* Checks that the certificate and its intermediates are valid now, because clients would refuse them otherwise. An
 * expired intermediate passes if TLS_CA makes it unnecessary; the log then reports it. If `warnings` is not NULL, only
 * an expired leaf is refused, and any other fault is appended there as a line. */
static bool check_dates(const char *path, struct loaded *l, struct buf *warnings, struct buf *error)
{
    const struct tls_chain *chain = tls_context_chain(l->clients);
    const struct tls_validity *leaf = &chain->parts[TLS_PART_LEAF], *middle = &chain->parts[TLS_PART_INTERMEDIATE];
    int64_t now = (int64_t)time(NULL);
    if (leaf->not_after_s < now) {
        buf_printf(error, "TLS_CERT=%s has expired: it was valid until ", path);
        tls_put_time(error, leaf->not_after_s);
        return false;
    }
    struct buf *out = warnings != NULL ? warnings : error;
    if (middle->present && middle->not_after_s < now && !is_trusted(l->peers)) {
        buf_printf(out,
                   "TLS_CERT=%s depends on the intermediate certificate %s, which has expired: it was valid until ",
                   path, middle->subject);
        tls_put_time(out, middle->not_after_s);
    } else if (chain->valid_from_s > now) {
        l->valid_from_s = chain->valid_from_s;
        buf_printf(out, "TLS_CERT=%s is not yet valid: its chain is valid from ", path);
        tls_put_time(out, chain->valid_from_s);
        buf_append_str(out, ", and this machine's clock shows ");
        tls_put_time(out, now);
    } else {
        return true;
    }
    buf_append_str(out, warnings != NULL ? "; clients may refuse it\n" : "");
    return warnings != NULL;
}

static bool check_handshake(const char *path, struct tls_context *clients, struct buf *error)
{
    struct buf why = {0};
    bool ok = tls_context_try_handshake(clients, &why);
    if (!ok) {
        buf_printf(error, "TLS_CERT=%s fails in a handshake: %.*s", path, (int)why.len, (const char *)why.ptr);
    }
    buf_fini(&why);
    return ok;
}

/* Loads and checks the files. `warnings` is passed to check_dates. */
static bool read_files(const struct config *c, struct loaded *l, struct buf *warnings, struct buf *error)
{
    struct tls_files f = {.cert = config_text(c, SETTING_TLS_CERT),
                          .key = config_text(c, SETTING_TLS_KEY),
                          .ca = config_text(c, SETTING_TLS_CA),
                          .client_auth = (enum tls_client_auth)config_number(c, SETTING_TLS_AUTH_CLIENTS)};
    *l = (struct loaded){.clients = tls_context_new(TLS_ROLE_CLIENTS, &f, error)};
    l->peers = l->clients != NULL ? tls_context_new(TLS_ROLE_PEERS, &f, error) : NULL;
    bool ok = l->peers != NULL && check_dates(f.cert, l, warnings, error) &&
              check_handshake(f.cert, l->clients, error) &&
              ((c->n_members == 1 && !c->is_gateway) || check_valid_for_peers(c, l->peers, error));
    if (!ok) {
        tls_context_release(l->clients);
        tls_context_release(l->peers);
        l->clients = l->peers = NULL;
    }
    return ok;
}

/* Returns true if the files were refused only until a moment that is less than RETRY_S away. A new certificate is
 * briefly not yet valid if the issuer's clock is ahead of this node's. */
static bool becomes_valid_soon(const struct loaded *l)
{
    return l->valid_from_s != 0 && l->valid_from_s < (int64_t)time(NULL) + RETRY_S;
}

/* Reads the files at start-up, and waits for a certificate that is about to become valid. Exiting instead would leave
 * the node down, because supervisors do not restart a node whose settings were refused.
 *
 * A node without peers starts even if its chain is not valid by this machine's clock and files. Only its clients verify
 * the chain, and they may have a correct clock or a renewed intermediate. */
static bool read_files_at_start(struct config *c, struct loaded *l, struct buf *error)
{
    struct buf why = {0};
    bool ok = read_files(c, l, NULL, &why);
    if (!ok && becomes_valid_soon(l)) {
        fprintf(stderr, "synaxis: %.*s; waiting for it\n", (int)why.len, (const char *)why.ptr);
        for (int waited_s = 0; waited_s < RETRY_S && (int64_t)time(NULL) < l->valid_from_s; waited_s++) {
            sleep(1);
        }
    }
    buf_fini(&why);
    return ok || read_files(c, l, c->n_members == 1 ? &c->warnings : NULL, error);
}

const struct tls_validity *certs_first_to_expire(const struct certs *c, enum tls_part part)
{
    const struct tls_validity *clients = &tls_context_chain(c->clients)->parts[part],
                              *peers = &tls_context_chain(c->peers)->parts[part];
    return peers->present && (!clients->present || peers->not_after_s < clients->not_after_s) ? peers : clients;
}

/* Returns true if a certificate has less than 30 days and less than a quarter of its lifetime left. Without the second
 * condition a short-lived certificate would always cause warnings; those are usually renewed when a third of their
 * lifetime is left. */
static bool expires_soon(const struct tls_validity *v, int64_t now)
{
    int64_t left = v->not_after_s - now;
    return v->present && left <= WARN_S && left <= (v->not_after_s - v->not_before_s) / 4;
}

static void put_expiry_warning(struct buf *out, enum tls_part part, const struct tls_validity *v, int64_t now)
{
    if (part == TLS_PART_LEAF) {
        buf_append_str(out, "TLS: the certificate of this node");
    } else {
        buf_printf(out, "TLS: the %s certificate %s", part == TLS_PART_CA ? "CA" : "intermediate", v->subject);
    }
    bool expired = v->not_after_s <= now;
    buf_append_str(out, expired ? " expired on " : " expires on ");
    tls_put_time(out, v->not_after_s);
    if (part == TLS_PART_LEAF) {
        buf_append_str(out, expired ? ": clients and peers refuse this node until it is renewed"
                                    : ": renew it, or clients and peers will refuse this node");
    } else {
        buf_printf(out, ": the certificates that it signed %s; renew it, or replace them",
                   expired ? "are refused" : "will be refused");
    }
}

bool certs_load(struct config *c, struct certs *out, struct buf *error)
{
    struct stat st;
    const char *key = config_text(c, SETTING_TLS_KEY);
    *out = (struct certs){.config = c};
    if (config_text(c, SETTING_TLS_CERT)[0] == '\0') {
        return true;
    }
    uint64_t plain = config_number(c, SETTING_TLS_PLAIN); /* 0 none, 1 clients, 2 peers, 3 all */
    out->plain_clients = plain & 1;
    out->plain_peers = plain & 2;
    out->loaded_stamp = out->polled_stamp = stamp_of(c);
    if (stat(key, &st) == 0 && (st.st_mode & S_IRWXO)) {
        buf_printf(&c->warnings, "TLS_KEY: %s can be read by every user of this machine: chmod 600 it\n", key);
    }
    if (out->plain_peers && c->n_members > 1) {
        buf_printf(
            &c->warnings,
            "TLS_PLAIN allows other nodes to connect without TLS: remove it once all of them have certificates\n");
    }
    struct loaded l;
    if (!read_files_at_start(c, &l, error)) {
        return false;
    }
    out->clients = l.clients;
    out->peers = l.peers;
    /* A running node logs these warnings from its timer. */
    for (enum tls_part part = 0; part < TLS_PARTS && c->action == CONFIG_CHECK; part++) {
        if (expires_soon(certs_first_to_expire(out, part), (int64_t)time(NULL))) {
            put_expiry_warning(&c->warnings, part, certs_first_to_expire(out, part), (int64_t)time(NULL));
            buf_put_u8(&c->warnings, '\n');
        }
    }
    return true;
}

/* --- Reloading while the node runs */

/* Logs `text` and frees it. */
static void log_text(const struct certs *c, enum log_level level, struct buf *text)
{
    buf_put_u8(text, 0);
    shell_log(c->shell, level, ABOUT(SETTINGS), (const char *)text->ptr);
    buf_fini(text);
}

/* Logs each part of the chain that expires soon: once a day, and at the moment when it expires. */
static void warn_if_expiring(struct certs *c)
{
    int64_t now = (int64_t)time(NULL);
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        const struct tls_validity *v = certs_first_to_expire(c, part);
        bool expired = v->not_after_s <= now;
        if (expires_soon(v, now) && (now - c->warned[part].at_s >= DAY_S || expired != c->warned[part].expired)) {
            struct buf text = {0};
            c->warned[part].at_s = now;
            c->warned[part].expired = expired;
            put_expiry_warning(&text, part, v, now);
            log_text(c, expired ? LOG_ERROR : LOG_WARN, &text);
        }
    }
}

static void poll_files(uv_work_t *w)
{
    struct cert_poll *r = w->data;
    uint64_t stamp = stamp_of(r->certs->config);
    bool retry = r->retry_s != 0 && (int64_t)time(NULL) >= r->retry_s;
    r->tried = r->requested || ((stamp != r->stamp || retry) && stamp == r->seen);
    r->seen = stamp;
    if (r->tried) {
        read_files(r->certs->config, &r->loaded, NULL, &r->error);
    }
}

/* Installs the contexts that a poll has loaded, or schedules another attempt, and logs the outcome. Unchanged files are
 * tried again because they may become valid or readable. */
static void finish_reload(struct certs *c, const struct cert_poll *r)
{
    struct buf text = {0};
    const struct loaded *l = &r->loaded;
    enum log_level level = LOG_INFO;
    if (l->clients != NULL) {
        certs_free(c);
        c->clients = l->clients;
        c->peers = l->peers;
        c->retry_s = 0;
        memset(c->warned, 0, sizeof c->warned);
        c->shell->measured_ms = 0; /* The expiry metrics are sampled again at once. */
        buf_append_str(&text, "TLS: certificates were reloaded; this node's certificate is valid until ");
    } else {
        c->retry_s = becomes_valid_soon(l) ? l->valid_from_s : (int64_t)time(NULL) + RETRY_S;
        level = becomes_valid_soon(l) ? LOG_WARN : LOG_ERROR;
        buf_printf(&text, "TLS: %.*s. The earlier certificate stays in use; it is valid until ", (int)r->error.len,
                   (const char *)r->error.ptr);
    }
    tls_put_time(&text, certs_first_to_expire(c, TLS_PART_LEAF)->not_after_s);
    log_text(c, level, &text);
}

static void on_poll_done(uv_work_t *w, int status)
{
    struct cert_poll *r = w->data;
    struct certs *c = r->certs;
    c->reading = false;
    c->polled_stamp = r->seen;
    if (status == 0 && r->tried) {
        c->loaded_stamp = r->seen;
        finish_reload(c, r);
    }
    buf_fini(&r->error);
    free(r);
    if (c->reload_requested) {
        certs_reload(c);
    }
}

static void start_reading(struct certs *c, bool requested)
{
    struct cert_poll *r = xcalloc(1, sizeof *r);
    syn_assert(!c->reading);
    *r = (struct cert_poll){.work.data = r,
                            .certs = c,
                            .requested = requested,
                            .retry_s = c->retry_s,
                            .stamp = c->loaded_stamp,
                            .seen = c->polled_stamp};
    c->reading = true;
    c->reload_requested = false;
    int rc = uv_queue_work(&c->shell->loop, &r->work, poll_files, on_poll_done);
    syn_assert(rc == 0);
}

void certs_reload(struct certs *c)
{
    if (c->reading) {
        c->reload_requested = true; /* The read in progress may have missed the change, so another one follows it. */
    } else {
        start_reading(c, true);
    }
}

static void on_timer(uv_timer_t *t)
{
    struct certs *c = t->data;
    warn_if_expiring(c);
    if (!c->reading) {
        start_reading(c, false);
    }
}

void certs_watch(struct certs *c, struct shell *s)
{
    c->shell = s;
    c->reading = c->reload_requested = false;
    uv_timer_init(&s->loop, &c->timer);
    c->timer.data = c;
    uv_timer_start(&c->timer, on_timer, 0, POLL_MS);
}

void certs_free(struct certs *c)
{
    tls_context_release(c->clients);
    tls_context_release(c->peers);
    c->clients = c->peers = NULL;
}
