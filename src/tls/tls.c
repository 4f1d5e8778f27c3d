/* Implements one TLS connection (tls.h). OpenSSL reads from and writes to the caller's buffers through a custom BIO, so
 * no data is buffered twice. An incomplete record stays in OpenSSL's own buffer. */
#include "tls/tls.h"

#include "tls/tls_context.h"
#include "tls/tls_context_internal.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>

enum { RECORD_BYTES = 16 * 1024, NAME_BYTES_MAX = 255 };

struct tls {
    SSL *ssl;
    struct tls_context *x;
    /* The unread input and the output buffer of the call in progress. */
    slice_t in;
    struct buf *out;
    enum tls_state state;
    bool admits_own_certificate;
    char why[TLS_WHY_BYTES];
};

/* --- The BIO that connects OpenSSL to the caller's buffers */

static int memory_read(BIO *b, char *p, int n)
{
    struct tls *t = BIO_get_data(b);
    BIO_clear_retry_flags(b);
    if (t->in.len == 0) {
        BIO_set_retry_read(b);
        return -1;
    }
    size_t count = (size_t)n < t->in.len ? (size_t)n : t->in.len;
    memcpy(p, t->in.ptr, count);
    t->in = slice_of(t->in.ptr + count, t->in.len - count);
    return (int)count;
}

static int memory_write(BIO *b, const char *p, int n)
{
    struct tls *t = BIO_get_data(b);
    BIO_clear_retry_flags(b);
    buf_append(t->out, p, (size_t)n);
    return n;
}

static long memory_control(BIO *b, int what, long number, void *pointer)
{
    (void)b;
    (void)number;
    (void)pointer;
    return what == BIO_CTRL_FLUSH;
}

BIO_METHOD *tls_memory_bio_new(void)
{
    BIO_METHOD *m = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "memory of a call");
    syn_assert(m != NULL && BIO_meth_set_read(m, memory_read) && BIO_meth_set_write(m, memory_write) &&
               BIO_meth_set_ctrl(m, memory_control));
    return m;
}

/* --- Connections */

enum tls_detection tls_detect(slice_t in)
{
    /* A TLS connection begins with 0x16 0x03 and a minor version from 1 to 4 (RFC 8446, section 5.1). A plaintext frame
     * between nodes can begin with the same two bytes, but its third byte is then 0. */
    static const uint8_t handshake[] = {0x16, 0x03};
    for (size_t i = 0; i < 2 && i < in.len; i++) {
        if (in.ptr[i] != handshake[i]) {
            return TLS_DETECT_PLAIN;
        }
    }
    return in.len < 3 ? TLS_DETECT_NEED_MORE : in.ptr[2] > 0 && in.ptr[2] <= 4 ? TLS_DETECT_TLS : TLS_DETECT_PLAIN;
}

static struct tls *tls_new(struct tls_context *x)
{
    struct tls *t = xcalloc(1, sizeof *t);
    BIO *b = BIO_new(x->memory);
    syn_assert(b != NULL);
    t->ssl = SSL_new(x->ctx);
    syn_assert(t->ssl != NULL);
    SSL_set_app_data(t->ssl, t);
    t->x = x;
    x->refs++;
    BIO_set_data(b, t);
    BIO_set_init(b, 1);
    SSL_set_bio(t->ssl, b, b);
    return t;
}

struct tls *tls_accept(struct tls_context *x)
{
    struct tls *t = tls_new(x);
    SSL_set_accept_state(t->ssl);
    return t;
}

void tls_admit_own_certificate(struct tls *t)
{
    t->admits_own_certificate = true;
}

struct tls *tls_dial(struct tls_context *x, const char *host)
{
    pthread_mutex_lock(&x->mutex);
    tls_context_reload(x);
    struct tls *t = tls_new(x);
    pthread_mutex_unlock(&x->mutex);
    SSL_set_connect_state(t->ssl);
    if (host != NULL) {
        uint8_t address[16];
        bool is_address = inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1;
        if (!is_address) {
            SSL_set_tlsext_host_name(t->ssl, host);
        }
        if (!t->x->any_host && is_address) {
            X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(t->ssl), host);
        } else if (!t->x->any_host) {
            SSL_set1_host(t->ssl, host);
        }
    }
    return t;
}

void tls_destroy(struct tls *t)
{
    if (t != NULL) {
        SSL_free(t->ssl);
        tls_context_release(t->x);
        free(t);
    }
}

int tls_verify_peer(X509_STORE_CTX *check, void *unused)
{
    (void)unused;
    SSL *ssl = X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls *t = SSL_get_app_data(ssl);
    if (t->admits_own_certificate &&
        X509_cmp(X509_STORE_CTX_get0_cert(check), SSL_CTX_get0_certificate(t->x->ctx)) == 0) {
        return 1;
    }
    bool valid = X509_verify_cert(check) == 1;
    if (valid && t->x->authorities != NULL) {
        STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(check);
        tls_chain_note_authority(t->x, sk_X509_value(chain, sk_X509_num(chain) - 1));
    } else if (!valid && SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE) {
        struct buf why = {0};
        tls_explain_verification(check, &why);
        snprintf(t->why, sizeof t->why, "its certificate is not trusted: %.*s", (int)why.len, (const char *)why.ptr);
        buf_fini(&why);
    }
    return valid;
}

static void fail(struct tls *t)
{
    if (t->why[0] == '\0') { /* Otherwise tls_verify_peer has recorded the cause. */
        tls_explain_failure(t->why);
    }
    pthread_mutex_lock(&t->x->mutex);
    if (t->x->reload_error.len > 0) {
        size_t len = strlen(t->why);
        snprintf(t->why + len, sizeof t->why - len, "; reloading failed: %.*s", (int)t->x->reload_error.len,
                 (const char *)t->x->reload_error.ptr);
    }
    pthread_mutex_unlock(&t->x->mutex);
    ERR_clear_error();
    t->state = TLS_FAILED;
}

/* Updates the state from the return value of SSL_read or SSL_do_handshake. Returns true if that call succeeded, and
 * false if it needs more input or the connection has ended. */
static bool check_result(struct tls *t, int returned)
{
    switch (SSL_get_error(t->ssl, returned)) {
    case SSL_ERROR_NONE:
        return true;
    case SSL_ERROR_WANT_READ:
        return false;
    case SSL_ERROR_ZERO_RETURN:
        t->state = TLS_PEER_CLOSED;
        return false;
    default:
        fail(t);
        return false;
    }
}

enum tls_state tls_decrypt(struct tls *t, slice_t ciphertext, struct buf *plain, struct buf *out)
{
    syn_assert(t->state != TLS_FAILED);
    t->in = ciphertext;
    t->out = out;
    ERR_clear_error();
    if (t->state == TLS_HANDSHAKING && check_result(t, SSL_do_handshake(t->ssl))) {
        t->state = TLS_OPEN;
    }
    while (t->state == TLS_OPEN) {
        int n = SSL_read(t->ssl, buf_reserve(plain, RECORD_BYTES), RECORD_BYTES);
        plain->len += n > 0 ? (size_t)n : 0;
        if (!check_result(t, n)) {
            break;
        }
    }
    /* Part of a post-handshake message, such as a key update, has arrived. OpenSSL cannot write until the rest arrives,
     * but tls_encrypt must always succeed, so the connection is failed. Real clients do not split such a short message
     * across records. */
    if (t->state == TLS_OPEN && SSL_in_init(t->ssl)) {
        t->state = TLS_FAILED;
        snprintf(t->why, sizeof t->why, "a post-handshake message was split across records");
    }
    t->in = SLICE_NONE; /* Any bytes after close_notify are ignored. */
    t->out = NULL;
    return t->state;
}

void tls_encrypt(struct tls *t, slice_t plain, struct buf *out)
{
    size_t written = 0;
    syn_assert(t->state == TLS_OPEN || t->state == TLS_PEER_CLOSED);
    if (plain.len > 0) {
        /* Each record holds up to 16 KB, and adds 22 bytes of overhead. */
        buf_reserve(out, plain.len + plain.len / 256 + 64);
        t->out = out;
        int ok = SSL_write_ex(t->ssl, plain.ptr, plain.len, &written);
        syn_assert(ok == 1 && written == plain.len);
        t->out = NULL;
    }
}

void tls_shutdown(struct tls *t, struct buf *out)
{
    if (t->state == TLS_OPEN || t->state == TLS_PEER_CLOSED) {
        t->out = out;
        SSL_shutdown(t->ssl);
        t->out = NULL;
        t->state = TLS_FAILED;
        snprintf(t->why, sizeof t->why, "the connection was closed locally");
    }
}

enum tls_state tls_state(const struct tls *t)
{
    return t->state;
}

const char *tls_why(const struct tls *t)
{
    return t->why;
}

/* --- Certificates */

/* Appends a name to a space-separated list. A name with spaces or unprintable bytes is skipped, because it could be
 * mistaken for two names. */
static void put_name(struct buf *out, const uint8_t *name, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (name[i] <= ' ' || name[i] >= 0x7f) {
            return;
        }
    }
    if (len > 0 && len <= NAME_BYTES_MAX) {
        buf_append_str(out, out->len > 0 ? " " : "");
        buf_append(out, name, len);
    }
}

static void put_alt_name(struct buf *out, const GENERAL_NAME *g)
{
    char text[INET6_ADDRSTRLEN];
    if (g->type == GEN_DNS) {
        put_name(out, ASN1_STRING_get0_data(g->d.dNSName), (size_t)ASN1_STRING_length(g->d.dNSName));
    } else if (g->type == GEN_IPADD) {
        int len = ASN1_STRING_length(g->d.iPAddress), family = len == 4 ? AF_INET : AF_INET6;
        if ((len == 4 || len == 16) &&
            inet_ntop(family, ASN1_STRING_get0_data(g->d.iPAddress), text, sizeof text) != NULL) {
            put_name(out, (const uint8_t *)text, strlen(text));
        }
    }
}

void tls_cert_names(const X509 *x, struct buf *out)
{
    size_t before = out->len;
    GENERAL_NAMES *names = X509_get_ext_d2i(x, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; names != NULL && i < sk_GENERAL_NAME_num(names); i++) {
        put_alt_name(out, sk_GENERAL_NAME_value(names, i));
    }
    GENERAL_NAMES_free(names);
    char common[NAME_BYTES_MAX + 1];
    int len = out->len == before
                  ? X509_NAME_get_text_by_NID(X509_get_subject_name(x), NID_commonName, common, sizeof common)
                  : 0;
    put_name(out, (const uint8_t *)common, len > 0 ? (size_t)len : 0);
}

const SSL *tls_ssl(const struct tls *t)
{
    return t->ssl;
}

void tls_peer_names(const struct tls *t, struct buf *out)
{
    X509 *x = SSL_get1_peer_certificate(t->ssl);
    if (x != NULL) {
        tls_cert_names(x, out);
        X509_free(x);
    }
}
