/* Creates TLS contexts from files (tls_context.h). They allow TLS 1.2 and 1.3, with forward secrecy and authenticated
 * ciphers only. Renegotiation and compression are disabled. So is session resumption, so that every connection is
 * verified against the current certificates. */
#include "tls/tls_context.h"

#include "tls/tls_context_internal.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"
#include "utils/limits.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static const char CIPHERS_1_2[] = "ECDHE+AESGCM:ECDHE+CHACHA20";

/* Lists of key exchange groups, from which the first one that this OpenSSL version accepts is used. OpenSSL's default
 * list is avoided because it includes ffdhe8192, which costs a hundred times as much CPU time as these, and any
 * unauthenticated client could choose it. */
static const char *const GROUPS[] = {"?X25519MLKEM768:?X25519:P-256:P-384", "X25519:P-256:P-384", "P-256:P-384"};

/* A password callback that refuses encrypted keys. OpenSSL's default callback would prompt on the terminal. It sets
 * the bool at `arg`, unless that is NULL. */
static int no_password(char *out, int size, int writing, void *arg)
{
    (void)writing;
    if (arg != NULL) {
        *(bool *)arg = true;
    }
    memset(out, 0, (size_t)size);
    return -1;
}

static bool is_set(const char *path)
{
    return path != NULL && path[0] != '\0';
}

/* How error messages refer to the files: by setting name for the server's contexts, and in plain words for
 * TLS_ROLE_DIAL. */
static const char *const FILE_NAMES[2][3] = {{"TLS_CERT=", "TLS_KEY=", "TLS_CA="},
                                             {"the certificate ", "the key ", "the authority "}};

static bool readable(enum tls_role role, enum tls_file file, const char *path, struct buf *error)
{
    struct stat st;
    const char *name = FILE_NAMES[role == TLS_ROLE_DIAL][file];
    if (access(path, R_OK) != 0 || stat(path, &st) != 0) {
        buf_printf(error, "%s%s cannot be read: %s", name, path, strerror(errno));
        return false;
    }
    bool empty = S_ISREG(st.st_mode) && st.st_size == 0;
    if (empty || S_ISDIR(st.st_mode)) {
        buf_printf(error, "%s%s is %s, but must be a PEM file", name, path, empty ? "empty" : "a directory");
        return false;
    }
    return true;
}

static bool report_bad_file(struct buf *error, enum tls_role role, enum tls_file file, const char *path,
                            const char *what)
{
    buf_printf(error, "%s%s %s (%s)", FILE_NAMES[role == TLS_ROLE_DIAL][file], path, what, tls_library_reason());
    return false;
}

static const char *key_type(const EVP_PKEY *key)
{
    const char *name = key != NULL ? EVP_PKEY_get0_type_name(key) : NULL;
    return name != NULL ? name : "unknown";
}

/* Loads the key of the certificate that is already loaded. OpenSSL keeps one certificate and key for each type of key,
 * so it would accept a key of another type without comparing it with the certificate. */
static bool load_key(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, SSL_CTX *kept, struct buf *error)
{
    const char *name = FILE_NAMES[role == TLS_ROLE_DIAL][FILE_KEY];
    const X509 *cert = SSL_CTX_get0_certificate(ctx);
    bool encrypted = false, ok = false;
    BIO *file = kept == NULL ? BIO_new_file(f->key, "re") : NULL;
    EVP_PKEY *key = file != NULL ? PEM_read_bio_PrivateKey(file, NULL, no_password, &encrypted) : NULL;
    BIO_free(file);
    if (kept != NULL) {
        key = SSL_CTX_get0_privatekey(kept);
        EVP_PKEY_up_ref(key);
    }
    if (key == NULL) {
        buf_printf(error, "%s%s is not an unencrypted PEM private key: %s", name, f->key,
                   encrypted ? "it is protected by a password, which `openssl pkey` can remove"
                             : "it has no intact BEGIN PRIVATE KEY block");
    } else if (X509_check_private_key(cert, key) != 1) {
        const char *has = key_type(key), *needs = key_type(X509_get0_pubkey(cert));
        buf_printf(error, "%s%s does not match the certificate %s: ", name, f->key, f->cert);
        if (strcmp(has, needs) != 0) {
            buf_printf(error, "it is an %s key, and the certificate is for an %s key", has, needs);
        } else {
            buf_append_str(error, "the first certificate in that file is for another key");
        }
    } else {
        ok = SSL_CTX_use_PrivateKey(ctx, key) == 1 || report_bad_file(error, role, FILE_KEY, f->key, "cannot be used");
    }
    EVP_PKEY_free(key);
    ERR_clear_error();
    return ok;
}

static bool copy_chain(SSL_CTX *to, SSL_CTX *from)
{
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(from, &chain);
    return SSL_CTX_use_certificate(to, SSL_CTX_get0_certificate(from)) == 1 && SSL_CTX_set1_chain(to, chain) == 1;
}

static bool load_own(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, SSL_CTX **kept, struct buf *error)
{
    if (!is_set(f->cert)) {
        return true;
    }
    if ((kept[FILE_CERT] == NULL && !readable(role, FILE_CERT, f->cert, error)) ||
        (kept[FILE_KEY] == NULL && !readable(role, FILE_KEY, f->key, error))) {
        return false;
    }
    if (kept[FILE_CERT] != NULL ? !copy_chain(ctx, kept[FILE_CERT])
                                : SSL_CTX_use_certificate_chain_file(ctx, f->cert) != 1) {
        return report_bad_file(error, role, FILE_CERT, f->cert, "is not a usable PEM certificate");
    }
    return load_key(ctx, role, f, kept[FILE_KEY], error);
}

/* OpenSSL decodes a certificate's extensions at their first use, and publishes them with an atomic flag that
 * ThreadSanitizer cannot see. Decoding them before any thread shares the context avoids a false report. */
static void decode_extensions(const SSL_CTX *ctx)
{
    STACK_OF(X509) *certs = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(ctx));
    for (int i = 0; i < sk_X509_num(certs); i++) {
        X509_check_purpose(sk_X509_value(certs, i), -1, 0);
    }
    sk_X509_pop_free(certs, X509_free);
    ERR_clear_error();
}

/* OpenSSL looks for the system's authorities where the distribution that built it keeps them. A static program also
 * runs on other distributions, so it falls back to their bundles. SSL_CERT_FILE and SSL_CERT_DIR override both. */
static bool load_system_authorities(SSL_CTX *ctx)
{
    static const char *const BUNDLES[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Alpine, Arch, Gentoo and NixOS */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora and RHEL */
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem", /* SUSE */
        "/etc/ssl/cert.pem",
    };
    bool has_default =
        getenv(X509_get_default_cert_file_env()) != NULL || getenv(X509_get_default_cert_dir_env()) != NULL ||
        access(X509_get_default_cert_file(), F_OK) == 0 || access(X509_get_default_cert_dir(), F_OK) == 0;
    for (size_t i = 0; !has_default && i < sizeof BUNDLES / sizeof *BUNDLES; i++) {
        if (access(BUNDLES[i], R_OK) == 0) {
            if (SSL_CTX_load_verify_file(ctx, BUNDLES[i]) == 1) {
                return true;
            }
            ERR_clear_error();
        }
    }
    return SSL_CTX_set_default_verify_paths(ctx) == 1;
}

static bool load_authorities(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, struct buf *error)
{
    if (!is_set(f->ca)) {
        return f->skip_verify || load_system_authorities(ctx);
    }
    if (!readable(role, FILE_CA, f->ca, error)) {
        return false;
    }
    /* Every certificate in the file is a trust anchor, so an intermediate works without its root. The root is then not
     * trusted, and neither is anything else that the root has signed. */
    X509_STORE_set_flags(SSL_CTX_get_cert_store(ctx), X509_V_FLAG_PARTIAL_CHAIN);
    if (SSL_CTX_load_verify_file(ctx, f->ca) == 1) {
        decode_extensions(ctx);
        return true;
    }
    bool none = ERR_GET_REASON(ERR_peek_last_error()) == X509_R_NO_CERTIFICATE_OR_CRL_FOUND;
    return report_bad_file(error, role, FILE_CA, f->ca,
                           none ? "contains no PEM certificates" : "contains a damaged PEM certificate");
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
    SSL_CTX_set_cert_verify_callback(ctx, tls_verify_peer, NULL);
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

/* Where kept[file] is not NULL, the contents of that file are taken from that earlier context. */
static bool load(SSL_CTX *ctx, enum tls_role role, const struct tls_files *f, SSL_CTX **kept, struct buf *error)
{
    SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION);
    SSL_CTX_set_options(ctx, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_num_tickets(ctx, 0);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_max_cert_list(ctx, LIMIT_TLS_CHAIN_BYTES);
    SSL_CTX_set_default_passwd_cb(ctx, no_password);
    int known = SSL_CTX_set_cipher_list(ctx, CIPHERS_1_2);
    syn_assert(known == 1);
    for (size_t i = 0; i < sizeof GROUPS / sizeof *GROUPS && SSL_CTX_set1_groups_list(ctx, GROUPS[i]) != 1; i++) {
    }
    ERR_clear_error();
    if (kept[FILE_CA] != NULL) {
        SSL_CTX_set1_cert_store(ctx, SSL_CTX_get_cert_store(kept[FILE_CA]));
    }
    if (!load_own(ctx, role, f, kept, error) || (kept[FILE_CA] == NULL && !load_authorities(ctx, role, f, error))) {
        return false;
    }
    set_verify(ctx, role, f);
    return true;
}

uint64_t tls_files_stamp(const struct tls_files *f)
{
    const char *paths[] = {f->cert, f->key, f->ca};
    uint64_t sum = 0;
    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        struct stat st;
        if (is_set(paths[i]) && stat(paths[i], &st) == 0 && S_ISREG(st.st_mode)) {
            sum = hash_u64(sum ^ st.st_ino);
            sum = hash_u64(sum ^ (uint64_t)st.st_size);
            sum = hash_u64(sum ^ (uint64_t)st.st_mtim.tv_sec * 1000000000 ^ (uint64_t)st.st_mtim.tv_nsec);
        }
        sum = hash_u64(sum + 1);
    }
    return sum;
}

/* Returns an allocated path that survives chdir(), or NULL if the file cannot be read twice, like a pipe. Symbolic
 * links are not resolved, because a renewal may replace them. */
static char *path_for_reload(enum tls_role role, const char *path)
{
    struct stat st;
    if (role != TLS_ROLE_DIAL || !is_set(path) || stat(path, &st) != 0 || !S_ISREG(st.st_mode)) {
        return NULL;
    }
    char directory[PATH_MAX];
    bool relative = path[0] != '/' && getcwd(directory, sizeof directory) != NULL;
    struct buf full = {0};
    buf_printf(&full, "%s%s%s", relative ? directory : "", relative ? "/" : "", path);
    buf_put_u8(&full, 0);
    return (char *)full.ptr;
}

void tls_context_reload(struct tls_context *x)
{
    struct tls_files f = {x->paths[FILE_CERT], x->paths[FILE_KEY], x->paths[FILE_CA], .skip_verify = x->any_host};
    uint64_t stamp = tls_files_stamp(&f);
    /* A failure is retried once a second, because its cause may be elsewhere, such as a lack of file descriptors. */
    if (stamp == x->stamp && (x->reload_error.len == 0 || time(NULL) == x->reloaded_s)) {
        return;
    }
    x->stamp = stamp;
    x->reloaded_s = time(NULL);
    buf_clear(&x->reload_error);
    SSL_CTX *ctx = SSL_CTX_new(TLS_method()), *kept[TLS_FILES];
    syn_assert(ctx != NULL);
    struct buf later_errors = {0}, *error = &x->reload_error;
    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        kept[i] = x->paths[i] != NULL && readable(TLS_ROLE_DIAL, i, x->paths[i], error) ? NULL : x->ctx;
        error = error->len > 0 ? &later_errors : error;
    }
    f.cert = f.cert == NULL && x->has_cert ? "from a pipe" : f.cert; /* These names appear only in messages. */
    f.key = f.key == NULL ? "from a pipe" : f.key;
    bool loaded = load(ctx, TLS_ROLE_DIAL, &f, kept, error);
    SSL_CTX_free(loaded ? x->ctx : ctx); /* Each open connection has its own reference. */
    x->ctx = loaded ? ctx : x->ctx;
    buf_fini(&later_errors);
}

struct tls_context *tls_context_new(enum tls_role role, const struct tls_files *f, struct buf *error)
{
    struct tls_context *x = xcalloc(1, sizeof *x);
    ERR_clear_error();
    *x = (struct tls_context){
        .ctx = SSL_CTX_new(TLS_method()),
        .memory = tls_memory_bio_new(),
        .refs = 1,
        .has_ca_file = is_set(f->ca),
        .has_cert = is_set(f->cert),
        .paths = {path_for_reload(role, f->cert), path_for_reload(role, f->key), path_for_reload(role, f->ca)},
        .any_host = role == TLS_ROLE_PEERS || f->skip_verify};
    syn_assert(x->ctx != NULL);
    pthread_mutex_init(&x->mutex, NULL);
    x->stamp = tls_files_stamp(role == TLS_ROLE_DIAL ? f : &(struct tls_files){0});
    if (is_set(f->server_name)) {
        buf_append(&x->server_name, f->server_name, strlen(f->server_name) + 1);
    }
    if (!load(x->ctx, role, f, (SSL_CTX *[TLS_FILES]){0}, error)) {
        tls_context_release(x);
        return NULL;
    }
    if (role != TLS_ROLE_DIAL && is_set(f->cert)) {
        tls_chain_inspect(x, is_set(f->ca));
    }
    return x;
}

const char *tls_context_required_name(const struct tls_context *x, const char *host, bool is_loopback, bool is_own_node)
{
    if (x->server_name.len > 0) {
        return (const char *)x->server_name.ptr;
    }
    bool exempt = x->has_ca_file ? is_loopback || is_own_node : is_own_node && x->has_cert;
    return exempt ? NULL : host;
}

void tls_context_release(struct tls_context *x)
{
    if (x != NULL && --x->refs == 0) {
        SSL_CTX_free(x->ctx);
        sk_X509_pop_free(x->authorities, X509_free);
        BIO_meth_free(x->memory);
        buf_fini(&x->server_name);
        buf_fini(&x->reload_error);
        for (enum tls_file i = 0; i < TLS_FILES; i++) {
            free(x->paths[i]);
        }
        pthread_mutex_destroy(&x->mutex);
        free(x);
    }
}

void tls_context_own_names(const struct tls_context *x, struct buf *out)
{
    tls_cert_names(SSL_CTX_get0_certificate(x->ctx), out);
}

bool tls_context_try_handshake(struct tls_context *x, struct buf *why)
{
    struct tls_context *dialler = tls_context_new(TLS_ROLE_DIAL, &(struct tls_files){.skip_verify = true}, why);
    syn_assert(dialler != NULL);
    struct tls *client = tls_dial(dialler, NULL), *server = tls_accept(x);
    struct buf hello = {0}, reply = {0}, unused = {0};
    /* In TLS 1.3 the client's handshake is complete after one round trip. */
    tls_decrypt(client, SLICE_NONE, &unused, &hello);
    bool served = tls_decrypt(server, buf_slice(&hello), &unused, &reply) != TLS_FAILED;
    bool accepted = served && tls_decrypt(client, buf_slice(&reply), &unused, &hello) != TLS_FAILED;
    if (!served) {
        buf_printf(why, "TLS 1.3 cannot sign with this %s key; use RSA, ECDSA with P-256 or P-384, or Ed25519",
                   key_type(SSL_CTX_get0_privatekey(x->ctx)));
    } else if (!accepted) {
        buf_append_str(why, tls_why(client));
    }
    tls_destroy(client);
    tls_destroy(server);
    tls_context_release(dialler);
    buf_fini(&hello);
    buf_fini(&reply);
    buf_fini(&unused);
    return accepted;
}

/* Verifies a server's certificate. Returns its root, which the caller frees, or NULL with the reason in `why`. */
static X509 *verified_root(const SSL_CTX *trust, X509 *cert, STACK_OF(X509) * chain, struct buf *why)
{
    X509 *root = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    syn_assert(check != NULL && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(trust), cert, chain) == 1);
    X509_STORE_CTX_set_purpose(check, X509_PURPOSE_SSL_SERVER);
    if (X509_verify_cert(check) == 1) {
        chain = X509_STORE_CTX_get0_chain(check);
        root = sk_X509_value(chain, sk_X509_num(chain) - 1);
        X509_up_ref(root);
    } else {
        tls_explain_verification(check, why);
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return root;
}

static X509 *own_root(const struct tls_context *x, const SSL_CTX *trust, struct buf *why)
{
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(x->ctx, &chain);
    return verified_root(trust, SSL_CTX_get0_certificate(x->ctx), chain, why);
}

bool tls_context_verify_own_cert(const struct tls_context *x, struct buf *why)
{
    X509 *root = own_root(x, x->ctx, why);
    bool valid = root != NULL;
    X509_free(root);
    return valid;
}

enum tls_kinship tls_context_compare(const struct tls_context *x, const struct tls *t, struct buf *why)
{
    const SSL *ssl = tls_ssl(t);
    X509 *ours = own_root(x, SSL_get_SSL_CTX(ssl), why);
    if (ours == NULL) {
        return TLS_UNTRUSTED;
    }
    X509 *theirs = verified_root(x->ctx, SSL_get0_peer_certificate(ssl), SSL_get_peer_cert_chain(ssl), why);
    enum tls_kinship result = theirs == NULL ? TLS_DISTRUSTS : X509_cmp(ours, theirs) == 0 ? TLS_SAME_CA : TLS_OTHER_CA;
    X509_free(ours);
    X509_free(theirs);
    return result;
}
