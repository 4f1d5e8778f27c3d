/* Reads the directory PEER_KEYS (node_keys.h). A node refuses to start if a required key is missing or unreadable, or
 * if its private key is accessible to all users or does not match its public key. With such a key it would be refused
 * by every peer, or its signatures would prove nothing. */
#include "io/security/node_keys.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_BYTES = 1200, FILE_BYTES_MAX = 4096 };

static void path_of(const struct config *c, const char *name, const char *suffix, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/%s%s", config_text(c, SETTING_PEER_KEYS), name, suffix);
}

/* Reads up to FILE_BYTES_MAX bytes of a file into `out`, and its mode into *mode. Returns 0 or an errno. */
static int read_file(const char *path, struct buf *out, mode_t *mode)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat st;
    ssize_t n = fd >= 0 && fstat(fd, &st) == 0 ? read(fd, buf_reserve(out, FILE_BYTES_MAX), FILE_BYTES_MAX) : -1;
    int err = n < 0 ? errno : 0;
    if (fd >= 0) {
        close(fd);
    }
    out->len = n > 0 ? (size_t)n : 0;
    *mode = n >= 0 ? st.st_mode : 0;
    return err;
}

static void report_unreadable(const struct config *c, const char *path, int err, const char *what, const char *advice,
                              struct buf *error)
{
    if (access(config_text(c, SETTING_PEER_KEYS), F_OK) != 0) {
        buf_printf(error, "PEER_KEYS=%s: there is no such directory; create it with synaxis keygen, for the nodes",
                   config_text(c, SETTING_PEER_KEYS));
        for (uint32_t i = 0; i < c->n_members; i++) {
            buf_printf(error, " %s", c->members[i].name);
        }
    } else if (err == ENOENT) {
        buf_printf(error, "PEER_KEYS: %s, %s, is missing: %s", path, what, advice);
    } else {
        buf_printf(error, "PEER_KEYS: %s, %s, cannot be read: %s", path, what, strerror(err));
    }
}

static bool read_private(struct config *c, struct node_keys *k, uint8_t public_key[PEER_KEY_BYTES], struct buf *error)
{
    char path[PATH_BYTES];
    struct buf text = {0}, why = {0};
    uint8_t seed[PEER_KEY_BYTES];
    mode_t mode;
    path_of(c, config_self(c)->name, ".key", path);
    int err = read_file(path, &text, &mode);
    bool ok = false;
    if (err != 0) {
        report_unreadable(c, path, err, "this node's private key",
                          "copy it here from where synaxis keygen generated it", error);
    } else if (mode & S_IRWXO) {
        buf_printf(error,
                   "PEER_KEYS: %s can be read by every user of this machine: chmod 600 it; if it may have been "
                   "exposed, replace it (synaxis keygen --rotate)",
                   path);
    } else if (!peer_keys_read_private(buf_slice(&text), config_self(c)->name, seed, &why)) {
        buf_printf(error, "PEER_KEYS: %s %.*s", path, (int)why.len, (const char *)why.ptr);
    } else {
        peer_key_pair(seed, public_key, k->peers.secret);
        ok = true;
    }
    if (ok && (mode & S_IRWXG)) {
        buf_printf(&c->warnings, "PEER_KEYS: %s can be read by its group; only this node needs it, so chmod 600 it\n",
                   path);
    }
    explicit_bzero(seed, sizeof seed);
    if (text.ptr != NULL) {
        explicit_bzero(text.ptr, text.cap);
    }
    buf_fini(&text);
    buf_fini(&why);
    return ok;
}

/* Reads NAME.pub, and adds its keys to k->peers. */
static bool read_public(const struct config *c, struct node_keys *k, const char *name, struct buf *error)
{
    char path[PATH_BYTES];
    struct buf text = {0}, why = {0};
    struct peer_key_of *of = &k->peers.of[k->peers.n];
    mode_t mode;
    path_of(c, name, ".pub", path);
    int err = read_file(path, &text, &mode);
    bool ok = err == 0 && peer_keys_read_public(buf_slice(&text), name, &of->key, &why);
    if (err != 0) {
        report_unreadable(c, path, err, "the public key of a member", "copy it to every node, including this one",
                          error);
    } else if (!ok) {
        buf_printf(error, "PEER_KEYS: %s %.*s", path, (int)why.len, (const char *)why.ptr);
    } else {
        of->node = config_number_of(c, slice_str(name));
        k->peers.n++;
    }
    buf_fini(&text);
    buf_fini(&why);
    return ok;
}

static bool key_pair_matches(const struct config *c, const struct node_keys *k,
                             const uint8_t public_key[PEER_KEY_BYTES], struct buf *error)
{
    const char *name = config_self(c)->name;
    const struct peer_public_keys *own = peer_keys_of(&k->peers, config_self(c)->id);
    for (uint32_t i = 0; i < own->n; i++) {
        if (memcmp(own->keys[i], public_key, PEER_KEY_BYTES) == 0) {
            return true;
        }
    }
    buf_printf(error,
               "PEER_KEYS: %s.key and %s.pub in %s do not match, so the other nodes would refuse this one: copy both "
               "again from where they were generated",
               name, name, config_text(c, SETTING_PEER_KEYS));
    return false;
}

/* Reads the public keys of nodes that are not in CLUSTER_NODES, because such nodes may join later. A bad file only
 * causes a warning. */
static void read_others(const struct config *c, struct node_keys *k, struct buf *warnings)
{
    DIR *dir = opendir(config_text(c, SETTING_PEER_KEYS));
    struct dirent *d;
    while (dir != NULL && k->peers.n < PEER_KEYS_MAX && (d = readdir(dir)) != NULL) {
        size_t len = strlen(d->d_name);
        char name[64];
        if (len <= 4 || len - 4 >= sizeof name || strcmp(d->d_name + len - 4, ".pub") != 0) {
            continue;
        }
        snprintf(name, sizeof name, "%.*s", (int)len - 4, d->d_name);
        struct buf why = {0};
        if (config_name_ok(slice_str(name)) && peer_keys_of(&k->peers, config_number_of(c, slice_str(name))) == NULL &&
            !read_public(c, k, name, &why)) {
            buf_printf(warnings, "%.*s\n", (int)why.len, (const char *)why.ptr);
        }
        buf_fini(&why);
    }
    if (dir != NULL) {
        closedir(dir);
    }
}

static void warn_of_private_keys(struct config *c)
{
    for (uint32_t i = 0; i < c->n_members; i++) {
        char path[PATH_BYTES];
        path_of(c, c->members[i].name, ".key", path);
        if (i != c->self && strcmp(c->members[i].host, config_self(c)->host) != 0 && access(path, F_OK) == 0) {
            buf_printf(&c->warnings,
                       "PEER_KEYS: %s is the private key of a node on another machine: remove it from this one\n",
                       path);
        }
    }
}

/* Fills in the PBFT keys. A member's replica number is its position when the members are sorted by node number. */
static void number_replicas(const struct config *c, struct node_keys *k)
{
    struct pbft_keys *r = &k->replicas;
    memcpy(r->secret, k->peers.secret, sizeof r->secret);
    memset(r->earlier, 0, sizeof r->earlier);
    r->n = c->n_members <= sizeof r->peers / sizeof r->peers[0] ? c->n_members : 0;
    for (uint32_t i = 0; i < r->n; i++) {
        const struct peer_public_keys *p = peer_keys_of(&k->peers, c->members[i].id);
        uint32_t replica = 0;
        for (uint32_t j = 0; j < r->n; j++) {
            replica += c->members[j].id < c->members[i].id;
        }
        memcpy(r->peers[replica], p->keys[0], PBFT_KEY_BYTES);
        if (p->n > 1) {
            memcpy(r->earlier[replica], p->keys[1], PBFT_KEY_BYTES);
        }
    }
    k->crypto = pbft_sodium(r);
}

void node_keys_init_empty(struct node_keys *k)
{
    k->crypto = pbft_sodium(&k->replicas);
}

bool node_keys_load(struct config *c, struct node_keys *k, struct buf *error)
{
    uint8_t public_key[PEER_KEY_BYTES];
    if (config_text(c, SETTING_PEER_KEYS)[0] == '\0') {
        return true;
    }
    k->peers.n = 0;
    if (!read_private(c, k, public_key, error)) {
        return false;
    }
    for (uint32_t i = 0; i < c->n_members; i++) {
        if (!read_public(c, k, c->members[i].name, error)) {
            return false;
        }
    }
    if (!key_pair_matches(c, k, public_key, error)) {
        return false;
    }
    read_others(c, k, &c->warnings);
    warn_of_private_keys(c);
    number_replicas(c, k);
    return true;
}

bool node_keys_refresh(const struct config *c, struct node_keys *k)
{
    struct peer_keys before = k->peers;
    struct buf ignored = {0};
    k->peers.n = 0;
    for (uint32_t i = 0; i < c->n_members; i++) {
        /* The file may be in the middle of being copied, so the member keeps its previous key. */
        if (!read_public(c, k, c->members[i].name, &ignored)) {
            k->peers.of[k->peers.n++] =
                (struct peer_key_of){.node = c->members[i].id, .key = *peer_keys_of(&before, c->members[i].id)};
        }
    }
    read_others(c, k, &ignored);
    number_replicas(c, k);
    buf_fini(&ignored);
    bool changed = before.n != k->peers.n || memcmp(before.of, k->peers.of, k->peers.n * sizeof before.of[0]) != 0;
    explicit_bzero(before.secret, sizeof before.secret);
    return changed;
}

void node_keys_wipe(struct node_keys *k)
{
    explicit_bzero(k, sizeof *k);
}
