/* Helpers for the tests of utils/config.h. They load settings from a string of flags and environment variables, and
 * check the result. */
#ifndef SYN_TESTS_CONFIG_LOAD_H
#define SYN_TESTS_CONFIG_LOAD_H

#include "test.h"

#include "utils/config.h"

/* A file that the loader can read. An array of them ends with an entry whose path is NULL. */
struct fake_file {
    const char *path;
    const char *text;
    /* The length of `text` if it contains a zero byte, and otherwise 0. */
    size_t len;
};

/* Appends the file at `path` to `out`, or returns false with a reason. `arg` is an array of fake files, or NULL. */
static bool read_fake(void *arg, const char *path, struct buf *out, const char **why)
{
    for (const struct fake_file *f = arg; f != NULL && f->path != NULL; f++) {
        if (strcmp(f->path, path) == 0) {
            buf_append(out, f->text, f->len > 0 ? f->len : strlen(f->text));
            return true;
        }
    }
    *why = "No such file or directory";
    return false;
}

/* Returns true if the array of fake files `arg` has a file at `path`. */
static bool has_fake(void *arg, const char *path)
{
    const struct fake_file *f = arg;
    while (f != NULL && f->path != NULL && strcmp(f->path, path) != 0) {
        f++;
    }
    return f != NULL && f->path != NULL;
}

/* `c` and `error` hold the result of the last load. A test may set `host_name`, the machine's name, before a load. */
static struct config c;
static const char *host_name;
static struct buf error;

/* Loads the settings into `c`. The string lists flags, then optionally "|" and environment variables, all separated by
 * spaces. `files` may be NULL. Returns false, with the message in `error`, if the settings are rejected. */
static bool load(const char *settings, const struct fake_file *files)
{
    static char text[8192];
    char *argv[64], *env[64], *save = NULL;
    int argc = 0, envc = 0;
    bool in_env = false;
    snprintf(text, sizeof text, "%s", settings);
    for (char *w = strtok_r(text, " ", &save); w != NULL; w = strtok_r(NULL, " ", &save)) {
        if (strcmp(w, "|") == 0) {
            in_env = true;
        } else if (in_env) {
            env[envc++] = w;
        } else {
            argv[argc++] = w;
        }
    }
    env[envc] = NULL;
    union {
        const struct fake_file *in;
        void *out;
    } arg = {.in = files};
    struct config_input in = {argc, argv, env, arg.out, read_fake, has_fake, host_name, 0, false, false};
    config_fini(&c);
    buf_clear(&error);
    bool ok = config_load(&c, &in, &error);
    buf_put_u8(&error, 0);
    error.len--;
    return ok;
}

/* Fails the test unless the settings load. */
static void accepts(const char *settings)
{
    if (!load(settings, NULL)) {
        fail_msg("'%s' was refused: %s", settings, (char *)error.ptr);
    }
}

/* Fails the test unless the settings are rejected with a single line that contains each of the fragments in `mentions`,
 * which are separated by "~". */
static void refuses(const char *settings, const char *mentions)
{
    if (load(settings, NULL)) {
        fail_msg("'%s' was accepted", settings);
    }
    char text[512], *save = NULL;
    snprintf(text, sizeof text, "%s", mentions);
    for (char *w = strtok_r(text, "~", &save); w != NULL; w = strtok_r(NULL, "~", &save)) {
        if (strstr((char *)error.ptr, w) == NULL) {
            fail_msg("'%s': no '%s' in: %s", settings, w, (char *)error.ptr);
        }
    }
    assert_null(strchr((char *)error.ptr, '\n'));
}

/* Returns true if the warnings of the last load contain `text`. */
static bool warns(const char *text)
{
    return c.warnings.len > 0 && memmem(c.warnings.ptr, c.warnings.len, text, strlen(text)) != NULL;
}

/* Frees `c` and `error`. This is a cmocka teardown function. */
static int finish(void **state)
{
    (void)state;
    config_fini(&c);
    buf_fini(&error);
    return 0;
}

#endif
