/* synaxis queue publish: an argument, or each line of standard input or a file, is one message.
 *
 * A line is text: its end, be it that of Windows, a byte-order mark and UTF-16 are the file's business and not the message's.
 * What has arrived by now is one batch, sent in one piece: a slow pipe is published line by line, a file in batches of BATCH_LINES. Every
 * message has an id (--id-prefix and the number of its line, or the batch's own and its place there), so that a batch whose answers were lost is sent again to the next
 * node and nothing is in the topic twice. Within a batch a refused line is tried again after the others.
 * I1: a line is done when its answer was read; no further batch is sent after a line that was refused for good. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "client/system.h"
#include "communication/resp_values.h"
#include "utils/assert.h"
#include "utils/limits.h"
#include "utils/text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { BATCH_LINES = 512, READ_BYTES = 64 << 10, LINE_BYTES_MAX = 16 << 20, BATCH_BYTES = 1 << 20, BAR_MS = 200, PAUSE_MS = 50, FIRST_BAR_MS = 500 };

struct line {
    slice_t text;
    uint64_t number; /* from 1 */
    bool done;
};

struct publisher {
    struct cli *c;
    struct resp_client client;
    char call[17], writer[17]; /* the parts of the batch's ID (docs/internals/queue.md, "Deduplication") */
    slice_t key_sep;
    struct text_input text;
    struct buf in;             /* what was read; the batch's lines point into it */
    struct line lines[BATCH_LINES];
    uint32_t n, asked[BATCH_LINES], n_asked; /* asked: which lines the commands under way are for */
    uint64_t number, published, bytes_done, bytes_all; /* bytes_all: of a regular file, else 0 */
    uint64_t begun_ms, bar_ms;
    bool single, bar;
    bool warned_empty, warned_ids;
    uint64_t first_sent_ms; /* 0 before the first batch */
    int code;
    struct buf error, awaited_id;
};

/* Appends the options that concern the message's outcome and batch. */
static void add_job_options(const struct cli_options *o, struct words *w)
{
    enum { AWAITED_OUTCOME_MS = 3600 * 1000 };
    words_option(w, "OUTCOME", o->outcome_ms == 0 && o->wait_given ? AWAITED_OUTCOME_MS : o->outcome_ms);
    words_text_option(w, "GROUP", o->group);
    words_text_option(w, "UNIQUE", o->unique);
    words_text_option(w, "BATCH", o->batch_name);
    if (o->after_batch != NULL) {
        words_text_option(w, "AFTER", o->after_batch);
        words_number(w, o->count);
    }
}

/* Appends QUEUE.PUBLISH for one line. False, with a sentence: it has no key. */
static bool put_line(struct publisher *p, const struct line *l, struct buf *out)
{
    const struct cli_options *o = &p->c->opt;
    slice_t argv[2 * WORDS_MAX + 3 * CLI_LIST_MAX], key = o->key != NULL ? slice_str(o->key) : SLICE_NONE, payload = l->text;
    char id[300];
    if (p->key_sep.len > 0) {
        const uint8_t *at = memmem(payload.ptr, payload.len, p->key_sep.ptr, p->key_sep.len);
        if (at == NULL) {
            fprintf(p->c->err, "synaxis: queue publish: line %" PRIu64 " has no '%s' (--key-sep)\n", l->number, o->key_sep);
            return false;
        }
        key = slice_of(payload.ptr, (size_t)(at - payload.ptr));
        payload = slice_of(at + p->key_sep.len, payload.len - key.len - p->key_sep.len);
    }
    if (o->id_prefix != NULL) {
        snprintf(id, sizeof id, "%s%" PRIu64, o->id_prefix, l->number);
    } else {
        snprintf(id, sizeof id, "~%s~%s/%td", p->call, p->writer, l - p->lines);
    }
    struct words w = WORDS("QUEUE.PUBLISH", p->c->argv[0]);
    words_bytes(&w, payload);
    if (key.ptr != NULL) {
        words_add(&w, "KEY");
        words_bytes(&w, key);
    }
    words_text_option(&w, "IDEM", o->id != NULL || o->id_prefix != NULL ? p->call : NULL);
    words_text_option(&w, "ID", p->single && o->id != NULL ? o->id : id);
    if (o->nx) {
        words_add(&w, "NX");
        words_text_option(&w, "NONCE", p->call);
    }
    if (o->delay_ms != CLI_UNSET) {
        words_add(&w, "DELAY");
        words_number(&w, o->delay_ms);
    }
    words_option(&w, "PRIORITY", o->priority);
    uint32_t n = w.n;
    memcpy(argv, w.v, n * sizeof *argv);
    struct words job = {.n = 0};
    add_job_options(o, &job);
    memcpy(argv + n, job.v, job.n * sizeof *argv);
    n += job.n;
    for (uint32_t i = 0; i < o->headers.n; i++) {
        const char *equals = strchr(o->headers.v[i], '=');
        argv[n++] = SLICE_LIT("HEADER");
        argv[n++] = slice_of(o->headers.v[i], (size_t)(equals - o->headers.v[i]));
        argv[n++] = slice_str(equals + 1);
    }
    syn_assert(n <= sizeof argv / sizeof argv[0]);
    resp_command(out, argv, n);
    return true;
}

static void show_id(struct publisher *p, uint64_t number, slice_t reply)
{
    bool is_unique = resp_first_value(reply).type == RT_MAP, is_merged = is_unique && resp_map_int(reply, "stored") == 0;
    reply = is_unique ? resp_map_bytes(reply, "id") : reply;
    struct resp_value v = resp_first_value(reply);
    if (is_merged && !p->c->opt.quiet) {
        fprintf(p->c->err, "synaxis: queue publish: line %" PRIu64 " was not stored, because a message with its unique key is waiting\n", number);
    }
    if (p->c->opt.wait_given) {
        buf_printf(&p->awaited_id, "%.*s%c", (int)v.str.len, (const char *)v.str.ptr, 0);
    } else if (p->c->opt.json) {
        struct buf b;
        buf_init(&b);
        resp_to_json(&b, reply, NULL);
        fprintf(p->c->out, "{\"line\":%" PRIu64 ",\"id\":%.*s%s}\n", number, (int)b.len, (const char *)b.ptr,
                !is_unique ? "" : is_merged ? ",\"stored\":false" : ",\"stored\":true");
        buf_fini(&b);
    } else if (p->single) {
        output_text(p->c->out, v.str);
        fputc('\n', p->c->out);
    }
}

static void on_reply(void *arg, uint32_t i, slice_t reply)
{
    struct publisher *p = arg;
    struct line *l = &p->lines[p->asked[i]];
    if (resp_error_word(reply).len == 0) {
        l->done = true; /* I1 */
        p->published++;
        show_id(p, l->number, reply);
    } else if (p->code == CLI_OK && !resp_worth_retrying(reply)) {
        p->code = cli_refused(p->c, reply);
        fprintf(p->c->err, "  That was line %" PRIu64 ".\n", l->number);
    } else {
        buf_clear(&p->error);
        buf_append_slice(&p->error, reply);
    }
}

static void show_bar(struct publisher *p)
{
    uint64_t now = now_ms();
    if (!p->bar || now < p->bar_ms) {
        return;
    }
    p->bar_ms = now + BAR_MS;
    double seconds = (double)(now - p->begun_ms) / 1e3;
    fprintf(p->c->err, "\r\033[K%" PRIu64 " messages, %.0f/s", p->published, (double)p->published / seconds);
    if (p->bytes_all > 0) {
        fprintf(p->c->err, ", %u%%", (unsigned)(p->bytes_done * 100 / p->bytes_all));
    }
    fflush(p->c->err);
}

/* Sends what of the batch is not done; returns how many were left, and the connection's state. */
static uint32_t send_rest(struct publisher *p, uint64_t deadline_ms, enum call_status *status)
{
    struct buf out;
    slice_t refusal;
    uint64_t before = p->published;
    buf_init(&out);
    p->n_asked = 0;
    for (uint32_t i = 0; i < p->n && p->code == CLI_OK; i++) {
        if (!p->lines[i].done) {
            p->asked[p->n_asked++] = i;
            p->code = put_line(p, &p->lines[i], &out) ? CLI_OK : CLI_FAILED;
        }
    }
    p->n_asked -= p->code != CLI_OK; /* those before a line that cannot be sent are sent */
    *status = p->n_asked == 0 ? CALL_OK : resp_pipeline(&p->client, deadline_ms, buf_slice(&out), p->n_asked, on_reply, p, &refusal);
    if (*status == CALL_OK && p->n_asked > 0 && refusal.len > 0) {
        p->code = cli_refused(p->c, refusal);
    }
    buf_fini(&out);
    return p->n_asked - (uint32_t)(p->published - before);
}

/* Until all of the batch is answered, refused for good, or nothing moved for --timeout. */
static void publish_batch(struct publisher *p)
{
    enum call_status status = CALL_OK;
    uint64_t wait_ms = p->c->opt.timeout_ms, deadline, unreachable = 0;
    uint32_t left = p->n, before;
    bool nobody = false; /* has ever answered */
    if (p->first_sent_ms == 0 && (p->code = queue_warn_if_new(p->c, &p->client, p->c->argv[0], QUEUE_CREATES_TOPIC)) != CLI_OK) {
        return;
    }
    p->first_sent_ms = p->first_sent_ms != 0 ? p->first_sent_ms : now_ms();
    for (uint32_t i = 0; i < p->n && !p->warned_empty && !p->c->opt.quiet; i++) {
        p->warned_empty = p->lines[i].text.len == 0;
        if (p->warned_empty && p->single) {
            fputs("synaxis: queue publish: the message is empty\n", p->c->err);
        } else if (p->warned_empty) {
            fprintf(p->c->err, "synaxis: queue publish: line %" PRIu64 " is blank; each blank line becomes an empty message\n", p->lines[i].number);
        }
    }
    deadline = now_ms() + wait_ms;
    buf_clear(&p->error);
    random_id(p->call);
    bool was_resent = false;
    do {
        before = left;
        left = send_rest(p, deadline, &status);
        was_resent |= left > 0;
        unreachable = status == CALL_UNREACHABLE && left == before ? unreachable + 1 : 0;
        if (left < before) {
            deadline = now_ms() + wait_ms;
        }
        show_bar(p);
        if (left > 0 && p->code == CLI_OK && now_ms() < deadline) {
            sleep_ms(PAUSE_MS);
        }
        nobody = p->published == 0 && unreachable > p->client.n_endpoints;
    } while (left > 0 && p->code == CLI_OK && now_ms() < deadline && !nobody);
    if (left > 0 && p->code == CLI_OK) {
        p->code = p->error.len > 0 ? cli_refused(p->c, buf_slice(&p->error)) : cli_no_answer(p->c, &p->client, status, wait_ms);
    }
    if (was_resent) {
        random_id(p->writer); /* An attempt may still arrive, so the next batch must not replace this one's IDs. */
    }
    bool forgotten = now_ms() - p->first_sent_ms > LIMIT_IDEM_MS;
    if (forgotten && p->c->opt.id_prefix != NULL && !p->warned_ids) { /* Even --quiet shows this, because the option has failed its purpose. */
        p->warned_ids = true;
        fprintf(p->c->err, "synaxis: queue publish: --id-prefix cannot cover the whole input, so a rerun may publish duplicates\n"
                           "  An ID is remembered for %d minutes.\n", LIMIT_IDEM_MS / 60000);
    }
}

/* Publishes one batch of the whole lines that have been read. At the end of the input, the last line needs no newline. */
static void publish_lines(struct publisher *p, bool end)
{
    size_t at = 0;
    p->n = 0;
    while (p->n < BATCH_LINES && at < p->in.len && at < BATCH_BYTES) {
        const uint8_t *line = p->in.ptr + at, *newline = memchr(line, '\n', p->in.len - at);
        if (newline == NULL && !end) {
            break;
        }
        size_t len = newline != NULL ? (size_t)(newline - line) : p->in.len - at;
        if (newline == NULL && p->number == 0 && memchr(line, '\r', len) != NULL) {
            fputs("synaxis: queue publish: no line ends in a newline, only in carriage returns: all of it is one message\n", p->c->err);
        }
        bool windows = newline != NULL && len > 0 && line[len - 1] == '\r';
        p->lines[p->n++] = (struct line){.text = slice_of(line, len - windows), .number = ++p->number};
        at += len + (newline != NULL);
        size_t spaces = 0;
        while (spaces < len && (line[spaces] == ' ' || line[spaces] == '\t' || line[spaces] == '\r')) {
            spaces++;
        }
        p->n -= p->key_sep.len > 0 && spaces == len && memmem(line, len, p->key_sep.ptr, p->key_sep.len) == NULL; /* A blank line is skipped. */
    }
    p->bytes_done += at;
    if (p->n > 0) {
        publish_batch(p);
    }
    buf_consume(&p->in, at);
}

/* Returns true if there is no whole line yet, or if the batch has room for input that can be read without waiting. */
static bool should_read(const struct publisher *p, int fd)
{
    return p->in.len == 0 || memchr(p->in.ptr, '\n', p->in.len) == NULL ||
           (p->in.len < BATCH_BYTES && poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) > 0);
}

static void publish_stream(struct publisher *p, int fd)
{
    static uint8_t piece[READ_BYTES];
    for (bool end = false; p->code == CLI_OK && (!end || p->in.len > 0);) {
        if (end || !should_read(p, fd)) {
            publish_lines(p, end);
            continue;
        }
        ssize_t n = read(fd, piece, sizeof piece);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0 || p->in.len > LINE_BYTES_MAX) {
            fprintf(p->c->err, "synaxis: queue publish: %s\n", n < 0 ? strerror(errno) : "a line of more than 16 MiB");
            p->code = CLI_FAILED;
            return;
        }
        if (n >= READ_BYTES / 2) {
            /* A larger pipe lets a fast writer produce the next batch during a round trip. Any other input refuses this. */
            fcntl(fd, F_SETPIPE_SZ, BATCH_BYTES);
        }
        end = n == 0;
        text_read(&p->text, slice_of(piece, (size_t)n), end, &p->in);
    }
}

static int check_options(struct cli *c)
{
    const struct cli_options *o = &c->opt;
    const char *wrong = NULL;
    bool stdin_is_named = c->argc == 2 && strcmp(c->argv[1], "-") == 0;
    c->argc -= stdin_is_named;
    for (uint32_t i = 0; i < o->headers.n; i++) {
        if (strchr(o->headers.v[i], '=') == NULL || o->headers.v[i][0] == '=') {
            wrong = "--header takes NAME=VALUE";
        }
    }
    if (c->argc == 2 && (o->file != NULL || o->key_sep != NULL || o->id_prefix != NULL)) {
        wrong = "--file, --key-sep and --id-prefix are for lines, not for a message given as an argument";
    } else if (stdin_is_named && o->file != NULL) {
        wrong = "- is standard input, --file another one";
    } else if (c->argc == 1 && o->id != NULL) {
        wrong = "--id is for one message given as an argument; lines have --id-prefix";
    } else if (o->nx && o->id == NULL && o->id_prefix == NULL) {
        wrong = "--nx needs --id or --id-prefix";
    } else if (c->argc == 1 && (o->wait_given || o->after_batch != NULL)) {
        wrong = "--wait and --after are for one message given as an argument";
    } else if ((o->after_batch != NULL) != (o->count != CLI_UNSET)) {
        wrong = "--after and --count need each other";
    } else if (o->key != NULL && o->key_sep != NULL) {
        wrong = "--key and --key-sep exclude each other";
    } else if (o->id_prefix != NULL && strlen(o->id_prefix) > 200) {
        wrong = "--id-prefix is longer than 200 bytes";
    }
    if (wrong != NULL) {
        fprintf(c->err, "synaxis: queue publish: %s\n", wrong);
    }
    return wrong != NULL ? CLI_USAGE : CLI_OK;
}

static void publish_file(struct publisher *p)
{
    const char *name = p->c->opt.file;
    bool own = name != NULL && strcmp(name, "-") != 0;
    int fd = own ? open(name, O_RDONLY | O_CLOEXEC) : STDIN_FILENO;
    struct stat st;
    if (fd < 0) {
        fprintf(p->c->err, "synaxis: queue publish: %s: %s\n", name, strerror(errno));
        p->code = CLI_FAILED;
        return;
    }
    p->bytes_all = fstat(fd, &st) == 0 && S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
    publish_stream(p, fd);
    if (own) {
        close(fd);
    }
}

static void summary(struct publisher *p)
{
    struct cli *c = p->c;
    if (p->bar && p->published > 0) {
        fputs("\r\033[K", c->err);
    }
    if (!p->single && (!c->opt.quiet || p->code != CLI_OK)) {
        fprintf(c->err, "%" PRIu64 " messages published in %.1f s\n", p->published, (double)(now_ms() - p->begun_ms) / 1e3);
    }
    if (!p->single && p->code != CLI_OK && c->opt.id_prefix == NULL && p->published > 0) {
        fputs("  With --id-prefix a prompt rerun of a short input publishes nothing twice; see synaxis queue publish --help.\n", c->err);
    }
}

int cmd_queue_publish(struct cli *c)
{
    int code = check_options(c);
    struct publisher *p = code == CLI_OK ? calloc(1, sizeof *p) : NULL;
    if (p == NULL) {
        return code != CLI_OK ? code : CLI_FAILED;
    }
    random_id(p->writer);
    p->c = c;
    p->single = c->argc == 2;
    p->bar = !c->opt.quiet && c->err == stderr && isatty(STDERR_FILENO);
    p->begun_ms = now_ms();
    p->bar_ms = p->begun_ms + FIRST_BAR_MS;
    p->key_sep = c->opt.key_sep != NULL ? slice_str(c->opt.key_sep) : SLICE_NONE;
    buf_init(&p->in);
    buf_init(&p->error);
    p->code = cli_client(c, &p->client);
    p->client.stays = false;
    if (p->code == CLI_OK) {
        if (p->single) {
            p->lines[0] = (struct line){.text = slice_str(c->argv[1]), .number = ++p->number};
            p->n = 1;
            publish_batch(p);
        } else {
            publish_file(p);
        }
        summary(p);
        if (p->code == CLI_OK && c->opt.wait_given) {
            p->code = queue_await_outcome(c, &p->client, (const char *)p->awaited_id.ptr);
        }
        resp_client_fini(&p->client);
    }
    code = p->code;
    buf_fini(&p->in);
    buf_fini(&p->error);
    buf_fini(&p->awaited_id);
    free(p);
    return code;
}
