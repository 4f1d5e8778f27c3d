/* Implements `synaxis keygen`, which generates the key pairs with which nodes authenticate each other
 * (docs/security.md). NAME.pub is copied to all nodes, and NAME.key only to the node NAME. Existing files are
 * replaced only with --rotate, which keeps the previous public key valid beside the new one. */
#include "cli/security/keygen.h"

#include "cli/commands.h"
#include "communication/peer_keys.h"
#include "utils/config.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

enum { KEY_FILE_BYTES_MAX = 4096, READ_BYTES_MAX = 2 * 1024 * 1024 };

int keygen_report_error(const struct cli *c, const char *path, const char *why)
{
    fprintf(c->err, "synaxis: %s: %s: %s\n", c->command->path, path, why);
    return CLI_FAILED;
}

void key_path(const char *dir, const char *name, const char *suffix, char path[KEY_PATH_BYTES])
{
    snprintf(path, KEY_PATH_BYTES, "%s/%s%s", dir, name, suffix);
}

bool key_file_read(const char *path, struct buf *out)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    ssize_t n = 1;
    while (out->len <= READ_BYTES_MAX && (n = read(fd, buf_reserve(out, 4096), 4096)) > 0) {
        out->len += (size_t)n;
    }
    int err = n > 0 ? EFBIG : errno;
    close(fd);
    errno = err;
    return n == 0;
}

/* Gives the new file `fd` the owner of the file at `path` that it will replace, so that the service can still read it.
 * This is only needed, and only possible, when running as root. */
static bool keep_owner(int fd, const char *path)
{
    struct stat old;
    return geteuid() != 0 || stat(path, &old) != 0 || fchown(fd, old.st_uid, old.st_gid) == 0;
}

int key_file_write(const struct cli *c, const char *path, const struct buf *text, mode_t mode, bool replace)
{
    char target[KEY_PATH_BYTES + 8];
    snprintf(target, sizeof target, "%s%s", path, replace ? ".new" : "");
    if (replace) {
        unlink(target); /* An interrupted rotation may have left this file behind. */
    }
    int fd = open(target, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    /* A short write does not set errno, so it is preset to report one as a full disk. */
    errno = fd >= 0 ? ENOSPC : errno;
    bool ok = fd >= 0 && write(fd, text->ptr, text->len) == (ssize_t)text->len && fsync(fd) == 0 &&
              (!replace || (keep_owner(fd, path) && rename(target, path) == 0));
    int err = errno;
    if (fd >= 0) {
        close(fd);
    }
    return ok ? CLI_OK : keygen_report_error(c, path, strerror(err));
}

static bool read_public(const struct cli *c, const char *path, const char *name, struct peer_public_keys *p)
{
    char text[KEY_FILE_BYTES_MAX];
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd >= 0 ? read(fd, text, sizeof text) : -1;
    struct buf why = {0};
    if (n < 0) {
        buf_append_str(&why, strerror(errno));
    }
    bool ok = n >= 0 && peer_keys_read_public(slice_of(text, (size_t)n), name, p, &why);
    if (fd >= 0) {
        close(fd);
    }
    if (!ok) {
        buf_put_u8(&why, 0);
        keygen_report_error(c, path, (const char *)why.ptr);
    }
    buf_fini(&why);
    return ok;
}

static bool may_generate(const struct cli *c, const char *name)
{
    char private[KEY_PATH_BYTES], public[KEY_PATH_BYTES];
    key_path(c->opt.out, name, ".key", private);
    key_path(c->opt.out, name, ".pub", public);
    if (!config_name_ok(slice_str(name))) {
        fprintf(c->err, "synaxis: keygen: '%s' is not a valid node name: use at most 63 letters, digits, - and _\n",
                name);
        return false;
    }
    const char *existing = access(public, F_OK) == 0 ? public : access(private, F_OK) == 0 ? private : NULL;
    if (c->opt.rotate) {
        struct peer_public_keys p;
        return read_public(c, public, name, &p);
    }
    if (existing != NULL) {
        keygen_report_error(c, existing, "already exists, so nothing was written; use --rotate to replace the key");
    }
    return existing == NULL;
}

static int generate_key_pair(const struct cli *c, const char *name)
{
    char private[KEY_PATH_BYTES], public[KEY_PATH_BYTES];
    uint8_t seed[PEER_KEY_BYTES], secret[PEER_SECRET_KEY_BYTES];
    struct peer_public_keys p = {0};
    struct buf text = {0};
    key_path(c->opt.out, name, ".key", private);
    key_path(c->opt.out, name, ".pub", public);
    if (getrandom(seed, sizeof seed, 0) != sizeof seed) {
        fprintf(c->err, "synaxis: keygen: cannot get random bytes from the system (%s), so no key was generated\n",
                strerror(errno));
        return CLI_FAILED;
    }
    if (c->opt.rotate && !read_public(c, public, name, &p)) {
        return CLI_FAILED;
    }
    memcpy(p.keys[1], p.keys[0], PEER_KEY_BYTES);
    p.n = c->opt.rotate ? 2 : 1;
    peer_key_pair(seed, p.keys[0], secret);
    peer_keys_write_public(&text, name, &p);
    int code = key_file_write(c, public, &text, 0644, c->opt.rotate);
    buf_clear(&text);
    peer_keys_write_private(&text, name, seed);
    code = code != CLI_OK ? code : key_file_write(c, private, &text, 0600, c->opt.rotate);
    explicit_bzero(text.ptr, text.cap);
    buf_fini(&text);
    explicit_bzero(seed, sizeof seed);
    explicit_bzero(secret, sizeof secret);
    if (code == CLI_OK) {
        fprintf(c->out,
                c->opt.json ? "{\"node\":\"%s\",\"public\":\"%s\",\"private\":\"%s\"}\n"
                            : "%s: %s for all nodes, %s for %s alone\n",
                name, public, private, name);
    }
    return code;
}

static void print_next_steps(const struct cli *c)
{
    if (c->opt.rotate) {
        fprintf(c->err,
                "The old and the new key are both valid. Copy the .pub file to every node; then give %s its new .key "
                "and restart it.\n",
                c->argv[0]);
        return;
    }
    fprintf(c->err,
            "Give each node all .pub files and only its own .key: scp %s/*.pub %s/%s.key HOST:keys/\n"
            "Then start it with PEER_KEYS=keys.\n",
            c->opt.out, c->opt.out, c->argv[0]);
}

int key_directory_create(const struct cli *c, const char *dir)
{
    return mkdir(dir, 0700) == 0 || errno == EEXIST ? CLI_OK : keygen_report_error(c, dir, strerror(errno));
}

int cmd_keygen(struct cli *c)
{
    if (c->opt.tls) {
        return keygen_tls(c);
    }
    c->opt.out = c->opt.out != NULL ? c->opt.out : "keys";
    for (int i = 0; i < c->argc; i++) {
        if (!may_generate(c, c->argv[i])) {
            return CLI_FAILED;
        }
    }
    int code = key_directory_create(c, c->opt.out);
    for (int i = 0; i < c->argc && code == CLI_OK; i++) {
        code = generate_key_pair(c, c->argv[i]);
    }
    if (code == CLI_OK && !c->opt.json && !c->opt.quiet) {
        print_next_steps(c);
    }
    return code;
}
