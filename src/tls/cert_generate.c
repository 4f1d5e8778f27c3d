/* Generates certificates with OpenSSL (cert_generate.h). Keys use the curve P-256, which every client supports and with
 * which a signature takes about 0.1 ms. */
#include "tls/cert_generate.h"

#include "tls/tls_context_internal.h"
#include "utils/assert.h"

#include <openssl/ec.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <string.h>

enum { DAY_S = 24 * 60 * 60, SERIAL_BYTES = 16, BACKDATE_S = 60 * 60 /* allows for clock skew */ };

static void put_extension(X509 *x, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX c;
    X509V3_set_ctx(&c, issuer, x, NULL, NULL, 0);
    X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, &c, nid, value);
    syn_assert(e != NULL && X509_add_ext(x, e, -1) == 1);
    X509_EXTENSION_free(e);
}

static X509 *certificate_new(EVP_PKEY *key, const char *common_name, uint32_t days)
{
    X509 *x = X509_new();
    uint8_t serial[SERIAL_BYTES];
    syn_assert(x != NULL && RAND_bytes(serial, sizeof serial) == 1);
    serial[0] &= 0x7f; /* The serial number must be positive. */
    BIGNUM *number = BN_bin2bn(serial, sizeof serial, NULL);
    BN_to_ASN1_INTEGER(number, X509_get_serialNumber(x));
    BN_free(number);
    X509_set_version(x, 2);
    X509_gmtime_adj(X509_getm_notBefore(x), -BACKDATE_S);
    X509_gmtime_adj(X509_getm_notAfter(x), (long)days * DAY_S);
    X509_set_pubkey(x, key);
    X509_NAME_add_entry_by_NID(X509_get_subject_name(x), NID_commonName, MBSTRING_ASC, (const uint8_t *)common_name, -1,
                               -1, 0);
    return x;
}

static void drain_bio(BIO *b, struct buf *out)
{
    char *text;
    long len = BIO_get_mem_data(b, &text);
    buf_append(out, text, (size_t)len);
    BIO_free(b);
}

/* Encodes the certificate and its key as PEM into `out`, and frees both. */
static void write_pem_pair(X509 *x, EVP_PKEY *key, struct tls_pem_pair *out)
{
    BIO *cert = BIO_new(BIO_s_mem()), *private = BIO_new(BIO_s_secmem());
    syn_assert(PEM_write_bio_X509(cert, x) == 1 &&
               PEM_write_bio_PrivateKey(private, key, NULL, NULL, 0, NULL, NULL) == 1);
    drain_bio(cert, &out->cert);
    drain_bio(private, &out->key);
    X509_free(x);
    EVP_PKEY_free(key);
}

void tls_generate_ca(uint32_t days, struct tls_pem_pair *out)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    syn_assert(key != NULL);
    X509 *x = certificate_new(key, "Synaxis cluster", days);
    X509_set_issuer_name(x, X509_get_subject_name(x));
    put_extension(x, x, NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
    put_extension(x, x, NID_key_usage, "critical,keyCertSign,cRLSign");
    put_extension(x, x, NID_subject_key_identifier, "hash");
    int signed_bytes = X509_sign(x, key, EVP_sha256());
    syn_assert(signed_bytes > 0);
    write_pem_pair(x, key, out);
}

/* Converts space-separated names to OpenSSL's subjectAltName syntax, such as "DNS:one,IP:10.0.0.1". */
static bool alternative_names(const char *names, struct buf *out, struct buf *why)
{
    for (const char *p = names; *p != '\0';) {
        size_t len = strcspn(p, " ");
        ASN1_OCTET_STRING *address;
        char name[256];
        if (len == 0 || len >= sizeof name ||
            strspn(p, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:*") < len) {
            buf_printf(why, "'%.*s' is neither a host name nor an address", (int)(len < 100 ? len : 100), p);
            return false;
        }
        memcpy(name, p, len);
        name[len] = '\0';
        address = a2i_IPADDRESS(name);
        buf_printf(out, "%s%s:%s", out->len > 0 ? "," : "", address != NULL ? "IP" : "DNS", name);
        ASN1_OCTET_STRING_free(address);
        p += len + (p[len] == ' ');
    }
    buf_put_u8(out, 0);
    return true;
}

static bool read_authority(const struct tls_pem_pair *m, X509 **x, EVP_PKEY **key, struct buf *why)
{
    BIO *cert = BIO_new_mem_buf(m->cert.ptr, (int)m->cert.len), *private = BIO_new_mem_buf(m->key.ptr, (int)m->key.len);
    char no_password[] = "";
    *x = PEM_read_bio_X509(cert, NULL, NULL, NULL);
    *key = PEM_read_bio_PrivateKey(private, NULL, NULL, no_password);
    BIO_free(cert);
    BIO_free(private);
    if (*x != NULL && *key != NULL && X509_check_private_key(*x, *key) == 1) {
        return true;
    }
    buf_printf(why, "the existing certificate authority cannot be used: %s",
               *x == NULL     ? "its certificate is not valid PEM"
               : *key == NULL ? "its key is not an unencrypted PEM key"
                              : "its key does not match its certificate");
    X509_free(*x);
    EVP_PKEY_free(*key);
    (void)tls_library_reason();
    return false;
}

/* Verifies a certificate as a node does that has `authorities` as its TLS_CA, at the time `when`. */
static bool verify_at(const struct buf *authorities, X509 *x, int purpose, time_t when, struct buf *why)
{
    BIO *text = BIO_new_mem_buf(authorities->ptr, (int)authorities->len);
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    for (X509 *ca; (ca = PEM_read_bio_X509(text, NULL, NULL, NULL)) != NULL; X509_free(ca)) {
        X509_STORE_add_cert(store, ca);
    }
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    syn_assert(check != NULL && X509_STORE_CTX_init(check, store, x, NULL) == 1);
    X509_STORE_CTX_set_purpose(check, purpose);
    X509_STORE_CTX_set_time(check, 0, when);
    bool ok = X509_verify_cert(check) == 1;
    if (!ok) {
        tls_explain_verification(check, why);
    }
    X509_STORE_CTX_free(check);
    X509_STORE_free(store);
    BIO_free(text);
    (void)tls_library_reason();
    return ok;
}

bool tls_check_cert(const struct buf *authorities, const struct buf *cert, bool until_expiry, struct buf *why)
{
    BIO *text = BIO_new_mem_buf(cert->len > 0 ? cert->ptr : (const uint8_t *)"", (int)cert->len);
    X509 *x = PEM_read_bio_X509(text, NULL, NULL, NULL);
    if (x == NULL) {
        buf_append_str(why, "it is not a certificate in PEM format");
    }
    /* Nodes are clients of each other, and only their certificates have alternative names. */
    bool ok = x != NULL && verify_at(authorities, x, X509_PURPOSE_SSL_CLIENT, time(NULL), why) &&
              (X509_get_ext_by_NID(x, NID_subject_alt_name, -1) < 0 ||
               verify_at(authorities, x, X509_PURPOSE_SSL_SERVER, time(NULL), why));
    if (ok && until_expiry &&
        !verify_at(authorities, x, X509_PURPOSE_SSL_CLIENT, (time_t)tls_unix_time(X509_get0_notAfter(x)) - 1, why)) {
        buf_append_str(why, " by the certificate's last day, so give fewer --days");
        ok = false;
    }
    X509_free(x);
    BIO_free(text);
    return ok;
}

bool tls_generate_cert(const struct tls_pem_pair *authority, const char *common_name, const char *names, uint32_t days,
                       struct tls_pem_pair *out, struct buf *why)
{
    struct buf alternatives = {0};
    X509 *issuer;
    EVP_PKEY *issuer_key;
    if ((names != NULL && !alternative_names(names, &alternatives, why)) ||
        !read_authority(authority, &issuer, &issuer_key, why)) {
        buf_fini(&alternatives);
        return false;
    }
    EVP_PKEY *key = EVP_EC_gen("P-256");
    syn_assert(key != NULL);
    X509 *x = certificate_new(key, common_name, days);
    X509_set_issuer_name(x, X509_get_subject_name(issuer));
    put_extension(x, issuer, NID_basic_constraints, "critical,CA:FALSE");
    put_extension(x, issuer, NID_key_usage, "critical,digitalSignature");
    put_extension(x, issuer, NID_ext_key_usage, names != NULL ? "serverAuth,clientAuth" : "clientAuth");
    /* A CA that was created by another program may have no key identifier to refer to. */
    const ASN1_OCTET_STRING *key_id = X509_get0_subject_key_id(issuer);
    if (key_id != NULL && ASN1_STRING_length(key_id) > 0) {
        put_extension(x, issuer, NID_authority_key_identifier, "keyid");
    }
    if (names != NULL) {
        put_extension(x, issuer, NID_subject_alt_name, (const char *)alternatives.ptr);
    }
    /* EdDSA has its own digest, and refuses to be given one. */
    bool is_eddsa = EVP_PKEY_id(issuer_key) == EVP_PKEY_ED25519 || EVP_PKEY_id(issuer_key) == EVP_PKEY_ED448;
    bool ok = X509_sign(x, issuer_key, is_eddsa ? NULL : EVP_sha256()) > 0;
    if (ok) {
        write_pem_pair(x, key, out);
    } else {
        buf_printf(why, "the existing certificate authority cannot be used: its key cannot sign (%s)",
                   tls_library_reason());
        X509_free(x);
        EVP_PKEY_free(key);
    }
    X509_free(issuer);
    EVP_PKEY_free(issuer_key);
    buf_fini(&alternatives);
    return ok;
}

void tls_pem_pair_wipe(struct tls_pem_pair *m)
{
    if (m->key.ptr != NULL) {
        explicit_bzero(m->key.ptr, m->key.cap);
    }
    buf_fini(&m->key);
    buf_fini(&m->cert);
}
