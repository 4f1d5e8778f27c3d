/* Creates TLS contexts from files (tls_context.h). They allow TLS 1.2 and 1.3, with forward secrecy and authenticated
 * ciphers only. Renegotiation and compression are disabled. So is session resumption, so that every connection is
 * verified against the current certificates. */
#include "tls/tls_context.h"

#include "tls/tls_context_internal.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { CHAIN_BYTES_MAX = 32 * 1024 /* limit on an unauthenticated peer's certificate chain */ };

static const char CIPHERS_1_2[] = "ECDHE+AESGCM:ECDHE+CHACHA20";

/* Lists of key exchange groups, from which the first one that this OpenSSL version accepts is used. OpenSSL's default
 * list is avoided because it includes ffdhe8192, which costs a hundred times as much CPU time as these, and any
 * unauthenticated client could choose it. */
static const char *const GROUPS[] = {"?X25519MLKEM768:?X25519:P-256:P-384", "X25519:P-256:P-384", "P-256:P-384"};

/* A password callback that refuses encrypted keys. OpenSSL's default callback would prompt on the terminal. */
static int no_password(char *out, int size, int writing, void *arg)
{
    (void)writing;
    (void)arg;
    memset(out, 0, (size_t)size);
    return -1;
}

static bool is_set(const char *path)
{
    return path != NULL && path[0] != '\0';
}

enum file { FILE_CERT, FILE_KEY, FILE_CA };
/* How error messages refer to the files: by setting name for the server's contexts, and in plain words for
 * TLS_ROLE_DIAL. */
static const char *const FILE_NAMES[2][3] = {{"TLS_CERT=", "TLS_KEY=", "TLS_CA="},
                                             {"the certificate ", "the key ", "the authority "}};

static bool readable(enum tls_role role, enum file file, const char *path, struct buf *error)
{
    if (access(path, R_OK) != 0) {
        buf_printf(error, "%s%s cannot be read: %s", FILE_NAMES[role == TLS_ROLE_DIAL][file], path, strerror(errno));
        return false;
    }
    return true;
}

static bool report_bad_file(struct buf *error, enum tls_role role, enum file file, const char *path, const char *what)
{
    buf_printf(error, "%s%s %s (%s)", FILE_NAMES[role == TLS_ROLE_DIAL][file], path, what, tls_library_reason());
    return false;
}

static bool load_own(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, struct buf *error)
{
    if (!is_set(f->cert)) {
        return true;
    }
    if (!readable(role, FILE_CERT, f->cert, error) || !readable(role, FILE_KEY, f->key, error)) {
        return false;
    }
    if (SSL_CTX_use_certificate_chain_file(ctx, f->cert) != 1) {
        return report_bad_file(error, role, FILE_CERT, f->cert, "is not a usable PEM certificate");
    }
    /* This call also fails if the key does not match the certificate. */
    if (SSL_CTX_use_PrivateKey_file(ctx, f->key, SSL_FILETYPE_PEM) != 1) {
        bool mismatch = ERR_GET_REASON(ERR_peek_last_error()) == X509_R_KEY_VALUES_MISMATCH ||
                        ERR_GET_REASON(ERR_peek_last_error()) == X509_R_KEY_TYPE_MISMATCH;
        return report_bad_file(error, role, FILE_KEY, f->key,
                               mismatch ? "does not match the certificate" : "is not an unencrypted PEM private key");
    }
    return true;
}

static bool load_authorities(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, struct buf *error)
{
    if (!is_set(f->ca)) {
        return SSL_CTX_set_default_verify_paths(ctx) == 1;
    }
    if (!readable(role, FILE_CA, f->ca, error)) {
        return false;
    }
    return SSL_CTX_load_verify_file(ctx, f->ca) == 1 ||
           report_bad_file(error, role, FILE_CA, f->ca, "contains no PEM certificates");
}

static void set_verify(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f)
{
    bool requests_cert = role != TLS_ROLE_CLIENTS || f->client_auth != TLS_CLIENT_AUTH_NONE,
         requires_cert = role == TLS_ROLE_PEERS || f->client_auth == TLS_CLIENT_AUTH_REQUIRED;
    SSL_CTX_set_verify(ctx,
                       requests_cert && !f->skip_verify
                           ? SSL_VERIFY_PEER | (requires_cert ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0)
                           : SSL_VERIFY_NONE,
                       NULL);
    /* OpenSSL normally requires the connecting side's certificate to be valid for client use. Between nodes, both
     * sides' must be valid for server use instead. One certificate then works in both directions, and a client's
     * certificate cannot pass as a node's. */
    if (role == TLS_ROLE_PEERS) {
        SSL_CTX_set_purpose(ctx, X509_PURPOSE_SSL_SERVER);
    }
    if (role == TLS_ROLE_CLIENTS && requests_cert && is_set(f->ca)) {
        /* The server sends this list of CAs, which browsers use to choose a client certificate. */
        SSL_CTX_set_client_CA_list(ctx, SSL_load_client_CA_file(f->ca));
    }
}

static bool load(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, struct buf *error)
{
    SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION);
    SSL_CTX_set_options(ctx, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_num_tickets(ctx, 0);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_max_cert_list(ctx, CHAIN_BYTES_MAX);
    SSL_CTX_set_default_passwd_cb(ctx, no_password);
    int known = SSL_CTX_set_cipher_list(ctx, CIPHERS_1_2);
    syn_assert(known == 1);
    for (size_t i = 0; i < sizeof GROUPS / sizeof *GROUPS && SSL_CTX_set1_groups_list(ctx, GROUPS[i]) != 1; i++) {
    }
    ERR_clear_error();
    if (!load_own(ctx, role, f, error) || !load_authorities(ctx, role, f, error)) {
        return false;
    }
    set_verify(ctx, role, f);
    return true;
}

struct tls_context *tls_context_new(enum tls_role role, const struct tls_files *f, struct buf *error)
{
    struct tls_context *x = xcalloc(1, sizeof *x);
    ERR_clear_error();
    *x = (struct tls_context){.ctx = SSL_CTX_new(TLS_method()),
                              .memory = tls_memory_bio_new(),
                              .refs = 1,
                              .any_host = role == TLS_ROLE_PEERS || f->skip_verify};
    syn_assert(x->ctx != NULL);
    if (!load(x->ctx, role, f, error)) {
        tls_context_release(x);
        return NULL;
    }
    return x;
}

void tls_context_release(struct tls_context *x)
{
    if (x != NULL && --x->refs == 0) {
        SSL_CTX_free(x->ctx);
        BIO_meth_free(x->memory);
        free(x);
    }
}

static int64_t unix_time(const ASN1_TIME *t)
{
    struct tm tm;
    return ASN1_TIME_to_tm(t, &tm) == 1 ? (int64_t)timegm(&tm) : 0;
}

bool tls_context_cert_info(const struct tls_context *x, struct tls_cert_info *out)
{
    const X509 *own = SSL_CTX_get0_certificate(x->ctx);
    struct buf names = {0};
    if (own == NULL) {
        return false;
    }
    *out = (struct tls_cert_info){.not_before_s = unix_time(X509_get0_notBefore(own)),
                                  .not_after_s = unix_time(X509_get0_notAfter(own))};
    tls_cert_names(own, &names);
    snprintf(out->names, sizeof out->names, "%.*s", (int)names.len, names.len > 0 ? (const char *)names.ptr : "");
    buf_fini(&names);
    return true;
}

bool tls_context_verify_own_cert(const struct tls_context *x, struct buf *why)
{
    STACK_OF(X509) *chain = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    SSL_CTX_get0_chain_certs(x->ctx, &chain);
    syn_assert(check != NULL && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(x->ctx),
                                                    SSL_CTX_get0_certificate(x->ctx), chain) == 1);
    X509_STORE_CTX_set_purpose(check, X509_PURPOSE_SSL_SERVER);
    bool valid = X509_verify_cert(check) == 1;
    if (!valid) {
        buf_append_str(why, X509_verify_cert_error_string(X509_STORE_CTX_get_error(check)));
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return valid;
}
