/* Works out when the certificates that a context depends on expire (tls_context.h).
 *
 * The chain is followed here and not by X509_verify_cert, for two reasons. The dates are needed most when verification
 * fails. And when the CA file holds two certificates of one authority, OpenSSL picks whichever is valid today, but the
 * chain lasts as long as the later one. */
#include "tls/tls_context.h"

#include "tls/tls_context_internal.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

enum { DEPTH_MAX = 16 };

static bool is_root(X509 *x)
{
    return X509_self_signed(x, 0) == 1;
}

/* Returns true if both certificates are for the same subject and key, as an authority's are before and after a
 * renewal. */
static bool is_same_authority(X509 *a, X509 *b)
{
    return X509_NAME_cmp(X509_get_subject_name(a), X509_get_subject_name(b)) == 0 &&
           EVP_PKEY_eq(X509_get0_pubkey(a), X509_get0_pubkey(b)) == 1;
}

static bool has_signed(X509 *issuer, X509 *x)
{
    return X509_check_issued(issuer, x) == X509_V_OK && X509_verify(x, X509_get0_pubkey(issuer)) == 1;
}

/* Returns the certificate of `pool` that expires last among those for which matches(certificate, x) holds, or among all
 * if `matches` is NULL. Returns NULL if there is none. */
static X509 *longest_lived(STACK_OF(X509) * pool, bool (*matches)(X509 *, X509 *), X509 *x)
{
    X509 *best = NULL;
    for (int i = 0; i < sk_X509_num(pool); i++) {
        X509 *candidate = sk_X509_value(pool, i);
        if ((matches == NULL || matches(candidate, x)) &&
            (best == NULL || ASN1_TIME_compare(X509_get0_notAfter(candidate), X509_get0_notAfter(best)) > 0)) {
            best = candidate;
        }
    }
    return best;
}

/* Records that the context depends on `cert`. Each part keeps the certificate that expires first. */
static void depend_on(struct tls_context *x, enum tls_part part, const X509 *cert)
{
    struct tls_validity *v = &x->chain.parts[part];
    int64_t not_after_s = tls_unix_time(X509_get0_notAfter(cert));
    if (!v->present || not_after_s < v->not_after_s) {
        *v = (struct tls_validity){
            .present = true, .not_before_s = tls_unix_time(X509_get0_notBefore(cert)), .not_after_s = not_after_s};
        tls_name_text(X509_get_subject_name(cert), v->subject);
    }
}

/* Records a certificate that the node sends in its handshakes. */
static void present(struct tls_context *x, enum tls_part part, const X509 *cert)
{
    int64_t not_before_s = tls_unix_time(X509_get0_notBefore(cert));
    x->chain.valid_from_s = not_before_s > x->chain.valid_from_s ? not_before_s : x->chain.valid_from_s;
    depend_on(x, part, cert);
}

/* Records `trusted`, a certificate of the CA file, and its issuers in that file. The topmost one is the authority. */
static void follow_trusted(struct tls_context *x, X509 *trusted)
{
    for (int depth = 0; depth < DEPTH_MAX && trusted != NULL; depth++) {
        X509 *issuer = is_root(trusted) ? NULL : longest_lived(x->authorities, has_signed, trusted);
        depend_on(x, issuer != NULL ? TLS_PART_INTERMEDIATE : TLS_PART_CA, trusted);
        trusted = issuer;
    }
}

void tls_chain_inspect(struct tls_context *x, bool has_ca_file)
{
    STACK_OF(X509) *sent = NULL;
    X509 *at = SSL_CTX_get0_certificate(x->ctx), *trusted = NULL;
    SSL_CTX_get0_chain_certs(x->ctx, &sent);
    x->authorities = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(x->ctx));
    present(x, TLS_PART_LEAF, at);
    for (int depth = 0; depth < DEPTH_MAX && at != NULL && trusted == NULL; depth++) {
        trusted = longest_lived(x->authorities, has_signed, at);
        at = is_root(at) ? NULL : longest_lived(sent, has_signed, at);
        if (at != NULL && is_root(at) && trusted == NULL) {
            depend_on(x, TLS_PART_CA, at);
        } else if (at != NULL && (trusted == NULL || (!is_root(trusted) && X509_cmp(at, trusted) != 0))) {
            /* This copy counts even if the CA file has a newer one, because clients that know only the root use it. */
            present(x, TLS_PART_INTERMEDIATE, at);
        }
    }
    /* A CA file that did not sign the node's certificate is there for clients. Until one of them shows which authority
     * is in use, all that is known is that none outlasts the last. */
    follow_trusted(x, trusted == NULL && has_ca_file ? longest_lived(x->authorities, NULL, NULL) : trusted);
    ERR_clear_error();
}

void tls_chain_note_authority(struct tls_context *x, X509 *anchor)
{
    X509 *latest = longest_lived(x->authorities, is_same_authority, anchor);
    follow_trusted(x, latest != NULL ? latest : anchor);
}

const struct tls_chain *tls_context_chain(const struct tls_context *x)
{
    return &x->chain;
}
