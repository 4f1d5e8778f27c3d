/* Loads and reloads TLS certificates (certs.h). While the node runs, the files are polled and read on a libuv worker
 * thread, because their disk may be slow. A change is loaded only after two consecutive polls saw the same files,
 * because a certificate and its key are not replaced at the same instant. */
#include "io/certs.h"

#include "communication/cert_name_match.h"
#include "io/shell.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

enum { POLL_MS = 1000, DAY_S = 24 * 60 * 60, WARN_S = 30 * DAY_S, RETRY_S = 60 };

static const enum setting FILES[] = {SETTING_TLS_CERT, SETTING_TLS_KEY, SETTING_TLS_CA};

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
    struct tls_context *clients, *peers;
    struct tls_cert_info own;
    struct buf error;
};

/* Returns a hash of the files' metadata, which changes when any of the files is modified or replaced. */
static uint64_t stamp_of(const struct config *c)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < sizeof FILES / sizeof FILES[0]; i++) {
        struct stat st = {0};
        const char *path = config_text(c, FILES[i]);
        if (path[0] != '\0' && stat(path, &st) == 0) {
            sum = hash_u64(sum ^ st.st_ino);
            sum = hash_u64(sum ^ (uint64_t)st.st_size);
            sum = hash_u64(sum ^ (uint64_t)st.st_mtim.tv_sec * 1000000000 ^ (uint64_t)st.st_mtim.tv_nsec);
        }
        sum = hash_u64(sum + 1);
    }
    return sum;
}

/* Checks that the other nodes will accept this node's certificate: it must be trusted, and must contain this node's
 * name or host. The host counts only if no other member has the same one. Failing here gives a clearer error than a
 * refused connection would. */
static bool check_valid_for_peers(const struct config *c, const struct tls_context *peers,
                                  const struct tls_cert_info *own, struct buf *error)
{
    const struct config_member *self = config_self(c);
    struct buf why = {0};
    bool shared = false;
    for (uint32_t i = 0; i < c->n_members; i++) {
        shared = shared || (i != c->self && strcmp(c->members[i].host, self->host) == 0);
    }
    bool trusted = tls_context_verify_own_cert(peers, &why),
         named = cert_names_match_node(slice_str(own->names), slice_str(self->name),
                                       shared ? SLICE_NONE : slice_str(self->host));
    if (!trusted) {
        buf_printf(
            error,
            "TLS_CERT=%s would not be trusted by the other nodes: %.*s; set TLS_CA to the authority that signed it",
            config_text(c, SETTING_TLS_CERT), (int)why.len, (const char *)why.ptr);
    } else if (!named) {
        buf_printf(error,
                   "TLS_CERT=%s names %s and not this node, so the other nodes would refuse it. Generate a certificate "
                   "for %s%s%s (synaxis keygen --tls)",
                   config_text(c, SETTING_TLS_CERT), own->names[0] != '\0' ? own->names : "nobody", self->name,
                   shared ? "" : " or ", shared ? "" : self->host);
    }
    buf_fini(&why);
    return trusted && named;
}

static bool read_files(const struct config *c, struct tls_context **clients, struct tls_context **peers,
                       struct tls_cert_info *own, struct buf *error)
{
    struct tls_files f = {.cert = config_text(c, SETTING_TLS_CERT),
                          .key = config_text(c, SETTING_TLS_KEY),
                          .ca = config_text(c, SETTING_TLS_CA),
                          .client_auth = (enum tls_client_auth)config_number(c, SETTING_TLS_AUTH_CLIENTS)};
    *clients = tls_context_new(TLS_ROLE_CLIENTS, &f, error);
    *peers = *clients != NULL ? tls_context_new(TLS_ROLE_PEERS, &f, error) : NULL;
    bool ok = *peers != NULL && tls_context_cert_info(*clients, own);
    if (ok && own->not_after_s < (int64_t)time(NULL)) {
        buf_printf(error, "TLS_CERT=%s has expired", f.cert);
        ok = false;
    }
    ok = ok && (c->n_members == 1 || check_valid_for_peers(c, *peers, own, error));
    if (!ok) {
        tls_context_release(*clients);
        tls_context_release(*peers);
        *clients = *peers = NULL;
    }
    return ok;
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
    return read_files(c, &out->clients, &out->peers, &out->own, error);
}

/* --- Reloading while the node runs */

static void log_with_expiry(const struct certs *c, enum log_level level, const char *before, const char *after)
{
    char text[1024], until[32];
    time_t t = (time_t)c->own.not_after_s;
    struct tm tm;
    gmtime_r(&t, &tm);
    strftime(until, sizeof until, "%Y-%m-%d %H:%M UTC", &tm);
    snprintf(text, sizeof text, "TLS: %s%s%s", before, until, after);
    shell_log(c->shell, level, ABOUT(SETTINGS), text);
}

/* Logs a warning once a day when the certificate has less than 30 days and less than a quarter of its lifetime left.
 * Without the second condition a short-lived certificate would always cause warnings; those are usually renewed when a
 * third of their lifetime is left. */
static void warn_if_expiring(struct certs *c)
{
    int64_t now = (int64_t)time(NULL), left = c->own.not_after_s - now,
            lifetime_s = c->own.not_after_s - c->own.not_before_s;
    if (left > WARN_S || left > lifetime_s / 4 || now - c->warned_s < DAY_S) {
        return;
    }
    c->warned_s = now;
    if (left > 0) {
        log_with_expiry(c, LOG_WARN, "the certificate of this node expires on ",
                        ": renew it, or clients and peers will refuse this node");
    } else {
        log_with_expiry(c, LOG_ERROR, "the certificate of this node expired on ",
                        ": clients and peers refuse this node until it is renewed");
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
        read_files(r->certs->config, &r->clients, &r->peers, &r->own, &r->error);
    }
}

static void install_contexts(struct certs *c, struct cert_poll *r)
{
    tls_context_release(c->clients);
    tls_context_release(c->peers);
    c->clients = r->clients;
    c->peers = r->peers;
    c->own = r->own;
    c->warned_s = 0;
    log_with_expiry(c, LOG_INFO, "certificates were reloaded; this node's certificate is valid until ", "");
}

/* Returns the Unix time at which to try again to load rejected files: in RETRY_S, or sooner if the certificate becomes
 * valid sooner. Unchanged files are retried because a new certificate, or its CA's, is briefly not yet valid if the
 * issuer's clock is ahead of this node's. */
static int64_t retry_at(const struct cert_poll *r)
{
    int64_t now = (int64_t)time(NULL), later = now + RETRY_S;
    return r->own.not_before_s + 1 >= now && r->own.not_before_s < later ? r->own.not_before_s + 1 : later;
}

static void on_poll_done(uv_work_t *w, int status)
{
    struct cert_poll *r = w->data;
    struct certs *c = r->certs;
    c->reading = false;
    c->polled_stamp = r->seen;
    if (status == 0 && r->tried) {
        c->loaded_stamp = r->seen;
        c->retry_s = r->clients != NULL ? 0 : retry_at(r);
        if (r->clients != NULL) {
            install_contexts(c, r);
        } else {
            buf_printf(&r->error, ". The earlier certificate stays in use; it is valid until %c", 0);
            log_with_expiry(c, LOG_ERROR, (const char *)r->error.ptr, "");
        }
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
