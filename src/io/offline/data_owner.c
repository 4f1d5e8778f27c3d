/* Gives a new data directory to the service's account (data_owner.h). */
#include "io/offline/data_owner.h"

#include "io/startup/store_backend.h"

#include <dirent.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct account {
    uid_t uid;
    gid_t gid;
};

static const char *settings_file(int n, char *const *settings)
{
    for (int i = 0; i + 1 < n; i++) {
        if (strcmp(settings[i], "--config") == 0) {
            return settings[i + 1];
        }
    }
    return getenv("SYNAXIS_CONFIG");
}

/* Finds the account other than root that a file is meant for: its owner, or else the user of its private group. The
 * package's settings file, for example, belongs to root:synaxis. `path` may be NULL. */
static bool account_of(const char *path, struct account *out)
{
    struct stat st;
    if (path == NULL || stat(path, &st) < 0) {
        return false;
    }
    *out = (struct account){st.st_uid, st.st_gid};
    const struct group *group = st.st_uid == 0 ? getgrgid(st.st_gid) : NULL;
    const struct passwd *user = group != NULL ? getpwnam(group->gr_name) : NULL;
    if (user != NULL && user->pw_gid == st.st_gid) {
        out->uid = user->pw_uid;
    }
    return out->uid != 0;
}

/* Returns true for all entries except those that an unused directory or a new file system has. */
static bool is_content(const char *name)
{
    return strcmp(name, ".") != 0 && strcmp(name, "..") != 0 && strcmp(name, "lost+found") != 0;
}

void data_owner_assign(const struct config *c, const char *old, int n, char *const *settings)
{
    struct account account;
    struct stat st;
    if (geteuid() != 0 || !store_backend_is_directory(c) ||
        !(account_of(old, &account) || account_of(settings_file(n, settings), &account))) {
        return;
    }
    const char *path = config_text(c, SETTING_DATA_DIR);
    mkdir(path, 0700);
    /* A symbolic link is not followed, because the account may have planted it to get another directory. */
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
    if (dir == NULL) {
        if (fd >= 0) {
            close(fd);
        }
        return;
    }
    bool empty = true;
    for (const struct dirent *entry; empty && (entry = readdir(dir)) != NULL;) {
        empty = !is_content(entry->d_name);
    }
    if (empty && fstat(fd, &st) == 0 && st.st_uid == 0) {
        int ignored = fchown(fd, account.uid, account.gid);
        (void)ignored;
    }
    closedir(dir);
}

void data_owner_report(const struct config *c, struct buf *out)
{
    struct buf identity = {0};
    struct stat st;
    const char *path = config_text(c, SETTING_DATA_DIR);
    buf_printf(&identity, "%s/IDENTITY", path);
    buf_put_u8(&identity, 0);
    if (store_backend_is_directory(c) && stat((const char *)identity.ptr, &st) == 0) {
        const struct passwd *user = getpwuid(st.st_uid);
        buf_printf(out, "the data is in %s and belongs to user ", path);
        if (user != NULL) {
            buf_append_str(out, user->pw_name);
        } else {
            buf_printf(out, "%u", (unsigned)st.st_uid);
        }
        buf_append_str(out, st.st_uid == 0 ? ": if the node runs as another user, change that with chown -R\n" : "\n");
    }
    buf_fini(&identity);
}
