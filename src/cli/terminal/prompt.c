/* Implements the questions of prompt.h. */
#include "cli/terminal/prompt.h"

#include "cli/cli.h"
#include "utils/text/text.h"

#include <errno.h>
#include <signal.h>
#include <termios.h>
#include <unistd.h>

enum { PASSWORD_BYTES_MAX = 1024 };

bool prompt_confirm(const struct cli *c, const char *question)
{
    char line[16] = "";
    if (c->opt.yes) {
        return true;
    }
    if (!isatty(STDIN_FILENO)) {
        fprintf(c->err,
                "synaxis: %s: nothing was done: standard input is not a terminal; use --yes to proceed without "
                "confirmation\n",
                c->command->path);
        return false;
    }
    fprintf(c->err, "%s Type yes to continue: ", question);
    fflush(c->err);
    bool yes = fgets(line, sizeof line, stdin) != NULL && strcmp(line, "yes\n") == 0;
    fputs(yes ? "" : "nothing was done\n", c->err);
    return yes;
}

static int refuse(const struct cli *c, const char *why)
{
    fprintf(c->err, "synaxis: %s: nothing was changed: %s\n", c->command->path, why);
    return CLI_USAGE;
}

/* The terminal's settings before echo was turned off. */
static struct termios saved_terminal;

static void restore_terminal_and_die(int number)
{
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &saved_terminal);
    raise(number); /* SA_RESETHAND has restored the default action. */
}

static void read_line(const struct cli *c, struct buf *out)
{
    fflush(c->err);
    for (int ch; (ch = getchar()) != EOF && ch != '\n';) {
        buf_put_u8(out, (uint8_t)ch);
    }
    fputc('\n', c->err);
}

static int read_typed(const struct cli *c, const char *user, struct buf *out)
{
    static const int SIGNALS[] = {SIGINT, SIGTERM, SIGQUIT};
    enum { SIGNAL_COUNT = sizeof SIGNALS / sizeof *SIGNALS };
    struct sigaction before[SIGNAL_COUNT];
    struct sigaction restore = {.sa_handler = restore_terminal_and_die, .sa_flags = (int)SA_RESETHAND};
    if (tcgetattr(STDIN_FILENO, &saved_terminal) != 0) {
        return refuse(c, "the terminal's echo cannot be turned off; use --new-password-file");
    }
    struct termios silent = saved_terminal;
    silent.c_lflag &= ~(tcflag_t)ECHO;
    for (int i = 0; i < SIGNAL_COUNT; i++) {
        sigaction(SIGNALS[i], &restore, &before[i]);
    }
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent);
    struct buf repeated = {0};
    fprintf(c->err, "New password for %s: ", user);
    read_line(c, out);
    if (out->len > 0) {
        fputs("Repeat it: ", c->err);
        read_line(c, &repeated);
    }
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &saved_terminal);
    for (int i = 0; i < SIGNAL_COUNT; i++) {
        sigaction(SIGNALS[i], &before[i], NULL);
    }
    bool same = slice_eq(buf_slice(out), buf_slice(&repeated));
    buf_fini(&repeated);
    return same ? CLI_OK : refuse(c, "the two passwords differ");
}

/* Reads the file at `path`, or standard input if that is NULL, without a byte-order mark and final line ends. */
static int read_saved(const struct cli *c, const char *path, struct buf *out)
{
    uint8_t bytes[4 * PASSWORD_BYTES_MAX]; /* A file that fills this is too long in any encoding. */
    FILE *f = path != NULL ? fopen(path, "re") : stdin;
    size_t n = f != NULL ? fread(bytes, 1, sizeof bytes, f) : 0;
    bool failed = f == NULL || ferror(f);
    if (failed) {
        fprintf(c->err, "synaxis: %s: %s: %s\n", c->command->path, path != NULL ? path : "standard input",
                strerror(errno));
    }
    if (f != NULL && f != stdin) {
        fclose(f);
    }
    text_read(&(struct text_input){0}, slice_of(bytes, n), true, out);
    while (out->len > 0 && (out->ptr[out->len - 1] == '\n' || out->ptr[out->len - 1] == '\r')) {
        out->len--;
    }
    return failed ? CLI_IO : CLI_OK;
}

int prompt_new_password(const struct cli *c, const char *user, struct buf *out)
{
    const char *path = c->opt.new_password_file;
    path = path != NULL && strcmp(path, "-") == 0 ? NULL : path;
    int code = path == NULL && isatty(STDIN_FILENO) ? read_typed(c, user, out) : read_saved(c, path, out);
    if (code != CLI_OK) {
        return code;
    }
    if (out->len == 0) {
        return refuse(c, "the new password is empty; give it at the prompt, on standard input or with "
                         "--new-password-file (--password is for your own login)");
    }
    if (out->len > PASSWORD_BYTES_MAX) {
        return refuse(c, "the new password is longer than 1024 bytes");
    }
    for (size_t i = 0; i < out->len; i++) {
        if (out->ptr[i] == '\n' || out->ptr[i] == '\r' || out->ptr[i] == 0) {
            return refuse(c, "the new password must be one line of text");
        }
    }
    return CLI_OK;
}
