/* Tests the TLS layer with a client and a server connected in memory. Data is passed whole and byte by byte, and the
 * tests include bad certificates and records that no correct peer sends. */
#include "communication/cert_name_match.h"
#include "tls/tls_context.h"
#include "tls/tls_context_internal.h"
#include "tls/cert_generate.h"
#include "tls/tls.h"

#include <openssl/core_names.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/ssl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

static char dir[64];

struct side {
    struct tls *tls;
    struct buf plain, out; /* The plaintext received, and the ciphertext waiting to be sent. */
    enum tls_state state;
};

struct pair {
    struct side client, server;
    size_t step; /* The number of bytes delivered at a time, or 0 for all. */
};

static const char *path_of(const char *name, char out[128])
{
    snprintf(out, 128, "%s/%s", dir, name);
    return out;
}

static void put(const char *name, const struct buf *text)
{
    char path[128];
    FILE *f = fopen(path_of(name, path), "w");
    assert_non_null(f);
    assert_int_equal(fwrite(text->ptr, 1, text->len, f), text->len);
    fclose(f);
}

static void put_certificate(const struct tls_pem_pair *ca, const char *name, const char *names)
{
    struct tls_pem_pair m = {0};
    struct buf why = {0};
    char file[64];
    assert_true(tls_generate_cert(ca, name, names, 30, &m, &why));
    snprintf(file, sizeof file, "%s.crt", name);
    put(file, &m.cert);
    snprintf(file, sizeof file, "%s.key", name);
    put(file, &m.key);
    tls_pem_pair_wipe(&m);
}

static int make_files(void **state)
{
    (void)state;
    struct tls_pem_pair ca = {0}, other = {0};
    snprintf(dir, sizeof dir, "/tmp/synaxis-tls-XXXXXX");
    assert_non_null(mkdtemp(dir));
    tls_generate_ca(30, &ca);
    tls_generate_ca(30, &other);
    put("ca.crt", &ca.cert);
    put("other.crt", &other.cert);
    put_certificate(&ca, "n1", "n1 db.example.com 10.0.0.1 ::1");
    put_certificate(&ca, "n2", "n2");
    put_certificate(&ca, "user", NULL);
    put_certificate(&other, "stranger", "n1");
    tls_pem_pair_wipe(&ca);
    tls_pem_pair_wipe(&other);
    return 0;
}

static int remove_files(void **state)
{
    (void)state;
    static const char *const names[] = {"ca.crt",   "other.crt", "n1.crt",       "n1.key",       "n2.crt", "n2.key",
                                        "user.crt", "user.key",  "stranger.crt", "stranger.key", "bad.crt"};
    char path[128];
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        unlink(path_of(names[i], path));
    }
    return rmdir(dir);
}

static struct tls_context *context(enum tls_role role, const char *name, const char *ca,
                                   enum tls_client_auth client_auth)
{
    char cert[128], key[128], authority[128], file[64];
    struct tls_files f = {.ca = path_of(ca, authority), .client_auth = client_auth};
    struct buf error = {0};
    if (name != NULL) {
        snprintf(file, sizeof file, "%s.crt", name);
        f.cert = path_of(file, cert);
        snprintf(file, sizeof file, "%s.key", name);
        f.key = path_of(file, key);
    }
    struct tls_context *x = tls_context_new(role, &f, &error);
    assert_non_null(x);
    return x;
}

/* Creates a client and a server and starts the handshake. Takes over the caller's references to both contexts. */
static struct pair pair_of(struct tls_context *client, struct tls_context *server, const char *host, size_t step)
{
    struct pair p = {.client.tls = tls_dial(client, host), .server.tls = tls_accept(server), .step = step};
    tls_context_release(client);
    tls_context_release(server);
    p.client.state = tls_decrypt(p.client.tls, SLICE_NONE, &p.client.plain, &p.client.out);
    return p;
}

static void side_fini(struct side *s)
{
    tls_destroy(s->tls);
    buf_fini(&s->plain);
    buf_fini(&s->out);
}

static void pair_fini(struct pair *p)
{
    side_fini(&p->client);
    side_fini(&p->server);
}

static bool transfer(struct side *from, struct side *to, size_t step)
{
    struct buf in_flight = {0};
    buf_swap(&in_flight, &from->out);
    for (size_t at = 0; at < in_flight.len && to->state != TLS_FAILED;) {
        size_t n = step > 0 && step < in_flight.len - at ? step : in_flight.len - at;
        to->state = tls_decrypt(to->tls, slice_of(in_flight.ptr + at, n), &to->plain, &to->out);
        at += n;
    }
    bool any = in_flight.len > 0;
    buf_fini(&in_flight);
    return any;
}

static void settle(struct pair *p)
{
    while (transfer(&p->client, &p->server, p->step) | transfer(&p->server, &p->client, p->step)) {
    }
}

static void assert_delivers(struct pair *p, struct side *from, struct side *to, const char *text, size_t times)
{
    struct buf all = {0};
    for (size_t i = 0; i < times; i++) {
        buf_append_str(&all, text);
    }
    buf_clear(&to->plain);
    tls_encrypt(from->tls, buf_slice(&all), &from->out);
    settle(p);
    assert_true(slice_eq(buf_slice(&to->plain), buf_slice(&all)));
    buf_fini(&all);
}

static void test_two_ends_talk(void **state)
{
    (void)state;
    static const size_t steps[] = {0, 1, 7, 5000};
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        struct pair p =
            pair_of(context(TLS_ROLE_DIAL, NULL, "ca.crt", TLS_CLIENT_AUTH_NONE),
                    context(TLS_ROLE_CLIENTS, "n1", "ca.crt", TLS_CLIENT_AUTH_NONE), "db.example.com", steps[i]);
        settle(&p);
        assert_int_equal(p.client.state, TLS_OPEN);
        assert_int_equal(p.server.state, TLS_OPEN);
        struct buf names = {0};
        tls_peer_names(p.server.tls, &names);
        assert_int_equal(names.len, 0);
        tls_peer_names(p.client.tls, &names);
        assert_true(names.len > 0);
        buf_fini(&names);
        assert_delivers(&p, &p.client, &p.server, "PING\r\n", 1);
        assert_delivers(&p, &p.server, &p.client, "a long answer ", 10000);
        assert_delivers(&p, &p.client, &p.server, "PING\r\n", 20000);
        tls_shutdown(p.client.tls, &p.client.out);
        transfer(&p.client, &p.server, p.step);
        assert_int_equal(p.server.state, TLS_PEER_CLOSED);
        pair_fini(&p);
    }
}

static void test_a_host_must_be_named(void **state)
{
    (void)state;
    static const struct {
        const char *host;
        bool good;
    } hosts[] = {{"n1", true},           {"10.0.0.1", true},  {"::1", true},
                 {"example.com", false}, {"10.0.0.2", false}, {NULL, true}};
    for (size_t i = 0; i < sizeof hosts / sizeof *hosts; i++) {
        struct pair p = pair_of(context(TLS_ROLE_DIAL, NULL, "ca.crt", TLS_CLIENT_AUTH_NONE),
                                context(TLS_ROLE_CLIENTS, "n1", "ca.crt", TLS_CLIENT_AUTH_NONE), hosts[i].host, 0);
        settle(&p);
        assert_int_equal(p.client.state, hosts[i].good ? TLS_OPEN : TLS_FAILED);
        assert_int_equal(hosts[i].good, strstr(tls_why(p.client.tls), "mismatch") == NULL);
        pair_fini(&p);
    }
}

/* Both peers must present a certificate, and each sees the names in the other's. */
static void test_peers_show_certificates(void **state)
{
    (void)state;
    static const struct {
        const char *client, *client_ca, *server;
        bool good;
    } ends[] = {{"n2", "ca.crt", "n1", true},
                {"user", "ca.crt", "n1", false},
                {"stranger", "ca.crt", "n1", false},
                {"n2", "other.crt", "n1", false},
                {NULL, "ca.crt", "n1", false}};
    for (size_t i = 0; i < sizeof ends / sizeof *ends; i++) {
        struct pair p =
            pair_of(context(TLS_ROLE_PEERS, ends[i].client, ends[i].client_ca, TLS_CLIENT_AUTH_NONE),
                    context(TLS_ROLE_PEERS, ends[i].server, "ca.crt", TLS_CLIENT_AUTH_NONE), "elsewhere", 0);
        settle(&p);
        assert_int_equal(ends[i].good, p.client.state == TLS_OPEN && p.server.state == TLS_OPEN);
        if (ends[i].good) {
            struct buf names = {0};
            tls_peer_names(p.server.tls, &names);
            assert_true(slice_eq(buf_slice(&names), SLICE_LIT("n2")));
            buf_clear(&names);
            tls_peer_names(p.client.tls, &names);
            assert_true(slice_eq(buf_slice(&names), SLICE_LIT("n1 db.example.com 10.0.0.1 ::1")));
            buf_fini(&names);
        }
        pair_fini(&p);
    }
}

static void test_client_certificates(void **state)
{
    (void)state;
    static const struct {
        const char *client;
        enum tls_client_auth client_auth;
        bool good;
    } cases[] = {{"user", TLS_CLIENT_AUTH_REQUIRED, true},
                 {NULL, TLS_CLIENT_AUTH_REQUIRED, false},
                 {NULL, TLS_CLIENT_AUTH_OPTIONAL, true},
                 {"stranger", TLS_CLIENT_AUTH_OPTIONAL, false},
                 {"stranger", TLS_CLIENT_AUTH_NONE, true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct pair p = pair_of(context(TLS_ROLE_DIAL, cases[i].client, "ca.crt", TLS_CLIENT_AUTH_NONE),
                                context(TLS_ROLE_CLIENTS, "n1", "ca.crt", cases[i].client_auth), "n1", 0);
        settle(&p);
        assert_int_equal(p.server.state, cases[i].good ? TLS_OPEN : TLS_FAILED);
        pair_fini(&p);
    }
}

static void test_a_client_cannot_choose_a_costly_handshake(void **state)
{
    (void)state;
    static const struct {
        const char *groups;
        bool good;
    } offers[] = {{"X25519", true}, {"P-384", true}, {"ffdhe8192:P-256", true}, {"ffdhe8192", false}, {"P-521", false}};
    for (size_t i = 0; i < sizeof offers / sizeof *offers; i++) {
        struct tls_context *client = context(TLS_ROLE_DIAL, NULL, "ca.crt", TLS_CLIENT_AUTH_NONE);
        assert_int_equal(SSL_CTX_set1_groups_list(client->ctx, offers[i].groups), 1);
        struct pair p = pair_of(client, context(TLS_ROLE_CLIENTS, "n1", "ca.crt", TLS_CLIENT_AUTH_NONE), "n1", 0);
        settle(&p);
        assert_int_equal(p.server.state, offers[i].good ? TLS_OPEN : TLS_FAILED);
        pair_fini(&p);
    }
}

static void test_first_bytes(void **state)
{
    (void)state;
    assert_int_equal(tls_detect(SLICE_NONE), TLS_DETECT_NEED_MORE);
    assert_int_equal(tls_detect(SLICE_LIT("\x16")), TLS_DETECT_NEED_MORE);
    assert_int_equal(tls_detect(SLICE_LIT("\x16\x03\x01")), TLS_DETECT_TLS);
    assert_int_equal(tls_detect(SLICE_LIT("\x16\x03\0")), TLS_DETECT_PLAIN);
    assert_int_equal(tls_detect(SLICE_LIT("*1\r\n")), TLS_DETECT_PLAIN);
}

/* After a corrupted byte the server fails with a reason or waits for more input. It never yields plaintext that was not
 * sent. */
static void test_changed_bytes(void **state)
{
    (void)state;
    for (size_t at = 0; at < 60; at++) {
        struct pair p = pair_of(context(TLS_ROLE_DIAL, NULL, "ca.crt", TLS_CLIENT_AUTH_NONE),
                                context(TLS_ROLE_CLIENTS, "n1", "ca.crt", TLS_CLIENT_AUTH_NONE), "n1", 0);
        if (at >= 30) {
            settle(&p);
            tls_encrypt(p.client.tls, SLICE_LIT("SET secret of a client"), &p.client.out);
        }
        p.client.out.ptr[at % 30] ^= 0x41;
        settle(&p);
        assert_int_equal(p.server.plain.len, 0);
        assert_true(p.server.state != TLS_FAILED || tls_why(p.server.tls)[0] != '\0');
        assert_true(at < 30 || at % 30 < 5 || p.server.state == TLS_FAILED);
        pair_fini(&p);
    }
}

/* --- Records that no TLS library sends, built with the client's keys */

static uint8_t secret[EVP_MAX_MD_SIZE]; /* The client's application traffic secret. */
static size_t secret_len;

static void on_key(const SSL *ssl, const char *line)
{
    static const char name[] = "CLIENT_TRAFFIC_SECRET_0 ";
    (void)ssl;
    if (strncmp(line, name, sizeof name - 1) == 0) {
        const char *hex = strrchr(line, ' ') + 1;
        assert_int_equal(OPENSSL_hexstr2buf_ex(secret, sizeof secret, &secret_len, hex, '\0'), 1);
    }
}

/* Derives a traffic key or IV from `secret`, as in RFC 8446, section 7.3. */
static void derive(const char *label, uint8_t *out, size_t len)
{
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, "TLS13-KDF", NULL);
    EVP_KDF_CTX *c = EVP_KDF_CTX_new(kdf);
    int mode = EVP_KDF_HKDF_MODE_EXPAND_ONLY;
    OSSL_PARAM params[] = {
        OSSL_PARAM_construct_int(OSSL_KDF_PARAM_MODE, &mode),
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, (char *)(secret_len == 48 ? "SHA384" : "SHA256"), 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, secret, secret_len),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_PREFIX, (char *)"tls13 ", 6),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_LABEL, (char *)label, strlen(label)),
        OSSL_PARAM_construct_end()};
    assert_int_equal(EVP_KDF_derive(c, out, len, params), 1);
    EVP_KDF_CTX_free(c);
    EVP_KDF_free(kdf);
}

/* Appends the client's first record after the handshake, encrypted with AES-256-GCM. The last byte of `plain` is the
 * content type. */
static void put_record(struct buf *out, const uint8_t *plain, uint8_t len)
{
    uint8_t key[32], iv[12], head[5] = {23, 3, 3, 0, (uint8_t)(len + 16)}, sealed[64], tag[16];
    int n = 0;
    derive("key", key, sizeof key);
    derive("iv", iv, sizeof iv);
    EVP_CIPHER_CTX *c = EVP_CIPHER_CTX_new();
    assert_int_equal(EVP_EncryptInit_ex(c, EVP_aes_256_gcm(), NULL, key, iv), 1);
    assert_int_equal(EVP_EncryptUpdate(c, NULL, &n, head, sizeof head), 1);
    assert_int_equal(EVP_EncryptUpdate(c, sealed, &n, plain, len), 1);
    assert_int_equal(EVP_EncryptFinal_ex(c, sealed + n, &n), 1);
    assert_int_equal(EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_GCM_GET_TAG, sizeof tag, tag), 1);
    EVP_CIPHER_CTX_free(c);
    buf_append(out, head, sizeof head);
    buf_append(out, sealed, len);
    buf_append(out, tag, sizeof tag);
}

/* With only part of a KeyUpdate, OpenSSL can neither read nor write until the rest arrives. Replies could not be sent,
 * so the connection must fail. */
static void test_a_key_update_in_two_records(void **state)
{
    (void)state;
    static const uint8_t whole[] = {24, 0, 0, 1, 0, 22}, part[] = {24, 0, 0, 1, 22};
    for (int i = 0; i < 2; i++) {
        struct tls_context *client = context(TLS_ROLE_DIAL, NULL, "ca.crt", TLS_CLIENT_AUTH_NONE);
        SSL_CTX_set_keylog_callback(client->ctx, on_key);
        struct pair p = pair_of(client, context(TLS_ROLE_CLIENTS, "n1", "ca.crt", TLS_CLIENT_AUTH_NONE), "n1", 0);
        settle(&p);
        assert_int_equal(secret_len, 48);
        put_record(&p.client.out, i == 0 ? whole : part, i == 0 ? sizeof whole : sizeof part);
        transfer(&p.client, &p.server, 0);
        assert_int_equal(p.server.state, i == 0 ? TLS_OPEN : TLS_FAILED);
        if (i == 0) {
            assert_delivers(&p, &p.server, &p.client, "PONG", 1);
        }
        pair_fini(&p);
    }
}

static void test_files_that_are_wrong(void **state)
{
    (void)state;
    static const struct {
        const char *cert, *key, *ca, *message;
    } wrong[] = {{"none", "n1.key", "ca.crt", "none cannot be read: No such file"},
                 {"bad.crt", "n1.key", "ca.crt", "not a usable PEM"},
                 {"n1.crt", "n2.key", "ca.crt", "does not match"},
                 {"n1.crt", "bad.crt", "ca.crt", "PEM private key"},
                 {"n1.crt", "n1.key", "n1.key", "no PEM certificates"},
                 {"n1.crt", "n1.key", "none", "TLS_CA="}};
    struct buf error = {0}, text = {0};
    buf_append_str(&text, "-----BEGIN CERTIFICATE-----\nno\n-----END CERTIFICATE-----\n");
    put("bad.crt", &text);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        char cert[128], key[128], ca[128];
        struct tls_files f = {
            .cert = path_of(wrong[i].cert, cert), .key = path_of(wrong[i].key, key), .ca = path_of(wrong[i].ca, ca)};
        buf_clear(&error);
        assert_null(tls_context_new(TLS_ROLE_CLIENTS, &f, &error));
        buf_put_u8(&error, 0);
        assert_non_null(strstr((const char *)error.ptr, wrong[i].message));
    }
    buf_fini(&error);
    buf_fini(&text);
}

static void test_names(void **state)
{
    (void)state;
    static const struct {
        const char *names, *node, *host;
        bool is;
    } cases[] = {{"n1 localhost", "n1", "", true},
                 {"N1", "n1", "", true},
                 {"n1", "n10", "", false},
                 {"n10", "n1", "", false},
                 {"", "n1", "", false},
                 {"a.example.com", "n1", "A.example.com", true},
                 {"*.example.com", "n1", "a.example.com", true},
                 {"*.example.com", "n1", "a.b.example.com", false},
                 {"*.example.com", "n1", "example.com", false},
                 {"*", "n1", "n1", false},
                 {"*.", "n1", "a.", false},
                 {"10.0.0.1", "n1", "10.0.0.1", true},
                 {"10.0.0.1", "n1", "", false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(
            cert_names_match_node(slice_str(cases[i].names), slice_str(cases[i].node), slice_str(cases[i].host)),
            cases[i].is);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_two_ends_talk),
                                       cmocka_unit_test(test_a_host_must_be_named),
                                       cmocka_unit_test(test_peers_show_certificates),
                                       cmocka_unit_test(test_client_certificates),
                                       cmocka_unit_test(test_a_client_cannot_choose_a_costly_handshake),
                                       cmocka_unit_test(test_first_bytes),
                                       cmocka_unit_test(test_changed_bytes),
                                       cmocka_unit_test(test_a_key_update_in_two_records),
                                       cmocka_unit_test(test_files_that_are_wrong),
                                       cmocka_unit_test(test_names)};
    return cmocka_run_group_tests_name("tls", tests, make_files, remove_files);
}
