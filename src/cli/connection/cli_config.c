/* Reads the settings file of the server on this machine, so that a user who may read that file need not give the
 * command-line client an address, a password or a certificate. Errors in the file are left for the server to report;
 * the client uses the settings that are valid. */
#include "cli/cli_ask.h"

#include "utils/config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define INSTALLED "/etc/synaxis/synaxis.conf"
enum { FILE_BYTES_MAX = 1024 * 1024 };

static struct {
    bool read;
    struct config config;
} installed;

static bool read_file(void *arg, const char *path, struct buf *out, const char **why)
{
    (void)arg;
    FILE *f = fopen(path, "re");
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

void cli_config_read(void)
{
    const char *named = getenv("SYNAXIS_CONFIG"), *path = named != NULL && named[0] != '\0' ? named : INSTALLED;
    if (installed.read || cli_server_setting("RESP_PORT") != NULL || access(path, R_OK) != 0) {
        return;
    }
    struct buf errors = {0};
    char *const flags[] = {"--config", (char *)path};
    struct config_input in = {.argc = 2, .argv = flags, .read_file = read_file};
    config_load(&installed.config, &in, &errors);
    installed.read = true;
    buf_fini(&errors);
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

const char *cli_server_password(void)
{
    static struct config from_file;
    static bool loaded;
    const char *path = cli_server_setting("REQUIREPASS_FILE");
    if (path == NULL) {
        return cli_server_setting("REQUIREPASS");
    }
    if (!loaded) {
        struct buf errors = {0};
        char *const flags[] = {"--requirepass-file", (char *)path};
        config_load(&from_file, &(struct config_input){.argc = 2, .argv = flags, .read_file = read_file}, &errors);
        loaded = true;
        buf_fini(&errors);
    }
    const struct setting_value *v = &from_file.values[SETTING_REQUIREPASS];
    return !v->bad && v->text.len > 0 ? config_text(&from_file, SETTING_REQUIREPASS)
                                      : cli_server_setting("REQUIREPASS");
}
