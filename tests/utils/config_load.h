/* Loads settings from words and checks what comes of it: for the tests of utils/config.h. */
#ifndef SYN_TESTS_CONFIG_LOAD_H
#define SYN_TESTS_CONFIG_LOAD_H

#include "test.h"

#include "utils/config.h"

struct fake_file {
    const char *path;
    const char *text;
    size_t len; /* when a zero byte is in it */
};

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

static bool has_fake(void *arg, const char *path)
{
    const struct fake_file *f = arg;
    while (f != NULL && f->path != NULL && strcmp(f->path, path) != 0) {
        f++;
    }
    return f != NULL && f->path != NULL;
}

static struct config c;
static const char *host_name;
static struct buf error;

/* Words separated by blanks; flags first, then after a lone | the environment. */
static bool load(const char *words, const struct fake_file *files)
{
    static char text[8192];
    char *argv[64], *env[64], *save = NULL;
    int argc = 0, envc = 0;
    bool in_env = false;
    snprintf(text, sizeof text, "%s", words);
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
    struct config_input in = {argc, argv, env, arg.out, read_fake, has_fake, host_name, 0};
    config_fini(&c);
    buf_clear(&error);
    bool ok = config_load(&c, &in, &error);
    buf_put_u8(&error, 0);
    error.len--;
    return ok;
}

static void accepts(const char *words)
{
    if (!load(words, NULL)) {
        fail_msg("'%s' was refused: %s", words, (char *)error.ptr);
    }
}

/* Refused with one line in which every one of the words (separated by ~) occurs. */
static void refuses(const char *words, const char *mentions)
{
    if (load(words, NULL)) {
        fail_msg("'%s' was accepted", words);
    }
    char text[512], *save = NULL;
    snprintf(text, sizeof text, "%s", mentions);
    for (char *w = strtok_r(text, "~", &save); w != NULL; w = strtok_r(NULL, "~", &save)) {
        if (strstr((char *)error.ptr, w) == NULL) {
            fail_msg("'%s': no '%s' in: %s", words, w, (char *)error.ptr);
        }
    }
    assert_null(strchr((char *)error.ptr, '\n'));
}

static bool warns(const char *text)
{
    return c.warnings.len > 0 && memmem(c.warnings.ptr, c.warnings.len, text, strlen(text)) != NULL;
}

static int finish(void **state)
{
    (void)state;
    config_fini(&c);
    buf_fini(&error);
    return 0;
}

#endif
