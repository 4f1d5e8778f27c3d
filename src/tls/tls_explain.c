/* Turns OpenSSL's errors into sentences that name the cause of a refusal (tls_context_internal.h). In the texts about a
 * connection, "it" is the other side. */
#include "tls/tls_context.h"

#include "tls/tls_context_internal.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <time.h>

enum { NAMES_SHOWN_BYTES = 120 };

static const struct {
    int reason;
    const char *text;
} CAUSES[] = {
    /* This side refused the handshake. */
    {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, "it presented no certificate, and one is required"},
    {SSL_R_UNSUPPORTED_PROTOCOL, "it supports neither TLS 1.2 nor TLS 1.3"},
    {SSL_R_VERSION_TOO_LOW, "it supports neither TLS 1.2 nor TLS 1.3"},
    {SSL_R_NO_SHARED_CIPHER, "it offers no ECDHE cipher with AES-GCM or ChaCha20 that suits this certificate's key"},
    {SSL_R_NO_SUITABLE_KEY_SHARE, "it supports none of the key exchange groups X25519, P-256 and P-384"},
    {SSL_R_NO_SHARED_SIGNATURE_ALGORITHMS, "it supports no signature algorithm for this certificate's key"},
    {SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, "it supports no signature algorithm for this certificate's key"},
    {SSL_R_EXCESSIVE_MESSAGE_SIZE, "its certificate chain or another handshake message is too large"},
    {SSL_R_WRONG_VERSION_NUMBER, "it sent data that is not TLS"},
    /* The other side refused it, and sent an alert. */
    {SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED, "it requires a client certificate"},
    {SSL_R_TLSV1_ALERT_UNKNOWN_CA, "it does not trust the authority that signed the certificate presented to it"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED, "by its clock, the certificate presented to it or an issuer has expired"},
    {SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE,
     "the certificate presented to it lacks the extended key usage clientAuth (clients) or serverAuth (nodes)"},
    {SSL_R_SSLV3_ALERT_BAD_CERTIFICATE,
     "it rejected the certificate presented to it, which may name another host or not be valid yet"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN, "it rejected the certificate presented to it"},
    {SSL_R_TLSV1_ALERT_DECRYPT_ERROR,
     "it could not verify a signature; it may trust another authority that has the same name"},
    {SSL_R_TLSV1_ALERT_PROTOCOL_VERSION, "it supports neither TLS 1.2 nor TLS 1.3"},
    {SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE,
     "it requires a client certificate, or has no cipher in common with this side"},
};

const char *tls_library_reason(void)
{
    unsigned long e = ERR_peek_error();
    const char *text = e != 0 ? ERR_reason_error_string(e) : NULL;
    ERR_clear_error();
    return text != NULL ? text : "OpenSSL reported no reason";
}

void tls_explain_failure(char out[static TLS_WHY_BYTES])
{
    unsigned long e = ERR_peek_last_error();
    for (size_t i = 0; i < sizeof CAUSES / sizeof *CAUSES; i++) {
        if (ERR_GET_LIB(e) == ERR_LIB_SSL && ERR_GET_REASON(e) == CAUSES[i].reason) {
            snprintf(out, TLS_WHY_BYTES, "%s (%s)", CAUSES[i].text, ERR_reason_error_string(e));
            ERR_clear_error();
            return;
        }
    }
    snprintf(out, TLS_WHY_BYTES, "%s", tls_library_reason());
}

int64_t tls_unix_time(const ASN1_TIME *t)
{
    struct tm tm;
    return ASN1_TIME_to_tm(t, &tm) == 1 ? (int64_t)timegm(&tm) : 0;
}

void tls_put_time(struct buf *out, int64_t unix_s)
{
    char text[40];
    time_t t = (time_t)unix_s;
    struct tm tm;
    gmtime_r(&t, &tm);
    buf_append(out, text, strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S UTC", &tm));
}

void tls_put_names(struct buf *out, slice_t names)
{
    buf_append_slice(out, names.len > 0
                              ? slice_of(names.ptr, names.len < NAMES_SHOWN_BYTES ? names.len : NAMES_SHOWN_BYTES)
                              : SLICE_LIT("nobody"));
    buf_append_str(out, names.len > NAMES_SHOWN_BYTES ? "..." : "");
}

void tls_name_text(const X509_NAME *name, char out[static TLS_SUBJECT_BYTES])
{
    /* The format of RFC 2253 escapes control characters and non-ASCII bytes, so a stranger's name is safe to log. */
    BIO *text = BIO_new(BIO_s_mem());
    int n = text != NULL && X509_NAME_print_ex(text, name, 0, XN_FLAG_RFC2253) > 0
                ? BIO_read(text, out, TLS_SUBJECT_BYTES - 1)
                : 0;
    BIO_free(text);
    if (n > 0) {
        out[n] = '\0';
    } else {
        snprintf(out, TLS_SUBJECT_BYTES, "no subject");
    }
}

static void put_details(struct buf *out, int error, const X509 *cert)
{
    char issuer[TLS_SUBJECT_BYTES];
    struct buf names = {0};
    switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        buf_append_str(out, ", valid until ");
        tls_put_time(out, tls_unix_time(X509_get0_notAfter(cert)));
        break;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        buf_append_str(out, ", valid from ");
        tls_put_time(out, tls_unix_time(X509_get0_notBefore(cert)));
        break;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        tls_cert_names(cert, &names);
        buf_append_str(out, ", which names ");
        tls_put_names(out, buf_slice(&names));
        buf_fini(&names);
        break;
    case X509_V_ERR_INVALID_PURPOSE:
        buf_append_str(out, "; a node's certificate needs the extended key usage serverAuth, a client's clientAuth");
        break;
    default:
        tls_name_text(X509_get_issuer_name(cert), issuer);
        buf_printf(out, ", issued by %s", issuer);
    }
}

void tls_explain_verification(X509_STORE_CTX *check, struct buf *out)
{
    int error = X509_STORE_CTX_get_error(check);
    const X509 *cert = X509_STORE_CTX_get_current_cert(check);
    buf_append_str(out, X509_verify_cert_error_string(error));
    if (cert != NULL) {
        char subject[TLS_SUBJECT_BYTES];
        tls_name_text(X509_get_subject_name(cert), subject);
        buf_printf(out, " (%s%s", X509_STORE_CTX_get_error_depth(check) > 0 ? "the authority " : "", subject);
        put_details(out, error, cert);
        buf_put_u8(out, ')');
    }
}
