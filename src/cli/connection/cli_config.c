/* Reads the settings file of the server on this machine, so that a user who may read that file need not give the
 * command-line client an address, a password or a certificate. Errors in the file are left for the server to report;
 * the client uses the settings that are valid. */
#include "cli/cli_ask.h"

#include "utils/config.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 1024 * 1024 };

static struct {
    bool read;
    const char *path;
    struct config config;
} installed;

/* The server's password, if it comes from a file. Each buffer is empty or ends with a NUL. */
static struct {
    const char *flag, *path; /* the server's option that reads the file */
    struct buf first;        /* Logins borrow this, so it never changes. */
    pthread_mutex_t mutex;   /* Guards the fields below. */
    struct buf current, previous;
} password = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* If the bool at `arg` is set, the file was read before, so a pipe would be empty or would block. */
static bool read_file(void *arg, const char *path, struct buf *out, const char **why)
{
    struct stat st;
    FILE *f = !*(bool *)arg || (stat(path, &st) == 0 && S_ISREG(st.st_mode)) ? fopen(path, "re") : NULL;
    size_t n = 1;
    while (f != NULL && n > 0 && out->len < FILE_BYTES_MAX) {
        n = fread(buf_reserve(out, 4096), 1, 4096, f);
        out->len += n;
    }
    bool ok = f != NULL && !ferror(f) && n == 0;
    *why = strerror(errno);
    if (f != NULL) {
        fclose(f);
    }
    return ok;
}

static void load(struct config *out, const char *flag, const char *path, bool again)
{
    struct buf errors = {0};
    char *const flags[] = {(char *)flag, (char *)path};
    config_load(out, &(struct config_input){.argc = 2, .argv = flags, .read_file = read_file, .arg = &again}, &errors);
    buf_fini(&errors);
}

void cli_config_read(void)
{
    const char *named = getenv("SYNAXIS_CONFIG");
    const char *path = named != NULL && named[0] != '\0' ? named : CLI_INSTALLED_CONFIG;
    if (installed.read || cli_server_setting("RESP_PORT") != NULL || access(path, R_OK) != 0) {
        return;
    }
    load(&installed.config, "--config", path, false);
    installed.read = true;
    installed.path = path;
}

const char *cli_config_setting(const char *name)
{
    for (int i = 0; installed.read && i < SETTING_COUNT; i++) {
        const struct setting_value *v = &installed.config.values[i];
        if (strcmp(setting_table[i].name, name) == 0 && !v->bad && v->text.len > 0) {
            return config_text(&installed.config, (enum setting)i);
        }
    }
    return NULL;
}

/* Makes the password of `config` the current one. A file that is missing or empty changes nothing. */
static void adopt_password(const struct config *config)
{
    const struct setting_value *v = &config->values[SETTING_REQUIREPASS];
    if (!v->bad && v->text.len > 0 && !slice_eq(slice_of(v->text.ptr, v->text.len + 1), buf_slice(&password.current))) {
        buf_swap(&password.current, &password.previous);
        buf_clear(&password.current);
        buf_append(&password.current, v->text.ptr, v->text.len + 1);
    }
}

static void read_password(bool again)
{
    struct config config = {0};
    load(&config, password.flag, password.path, again);
    adopt_password(&config);
    config_fini(&config);
}

static void reload_password(struct buf *current, struct buf *previous)
{
    pthread_mutex_lock(&password.mutex);
    read_password(true);
    buf_append_slice(current, buf_slice(&password.current));
    buf_append_slice(previous, buf_slice(&password.previous));
    pthread_mutex_unlock(&password.mutex);
}

void cli_use_server_password(struct resp_login *login)
{
    const char *path = cli_server_setting("REQUIREPASS_FILE"), *text = cli_server_setting("REQUIREPASS");
    if (password.path == NULL && (path != NULL || (text != NULL && text == cli_config_setting("REQUIREPASS")))) {
        password.flag = path != NULL ? "--requirepass-file" : "--config";
        password.path = path != NULL ? path : installed.path;
        path != NULL ? read_password(false) : adopt_password(&installed.config);
        buf_append_slice(&password.first, buf_slice(&password.current));
    }
    login->password = password.first.len > 0 ? (const char *)password.first.ptr : text;
    login->reload_password = password.path != NULL ? reload_password : NULL;
}
