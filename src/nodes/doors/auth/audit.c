/* Writes an audit line for every command that has CMD_AUDITED or CMD_REPLY_AUDITED. For example:
 *
 *   done user=default addr=10.0.0.7:40312 name=deploy: LOCK.FORCE report REASON "holder is gone"
 *   refused user=default addr=10.0.0.7:40312 error="ERR no such member: see CLUSTER.NODES": CLUSTER.REMOVE n9
 *
 * Text that a client chose is quoted wherever it could be misread, and the logger escapes control characters. Passwords
 * in ACL rules are masked. Refusals are limited to one line a second, so that they cannot drown out the lines of
 * commands that succeeded. */
#include "nodes/doors/auth/audit.h"

#include "nodes/doors/auth/access_check.h"
#include "utils/alloc.h"
#include "utils/config.h"

#include <stdlib.h>

/* An argument or a line that exceeds its limit is truncated, and ends in "...". */
enum { ARG_BYTES = 256, LINE_BYTES = 1536 };

/* The audit line of a command whose request has not completed yet. */
struct audit {
    struct list link; /* in doors.audits */
    bool has_request;
    uint64_t seq;            /* the request's sequence number */
    const struct conn *conn; /* with `slot`, the reply that audit_watch() awaits; otherwise NULL */
    uint64_t slot;
    struct buf who, what;
};

/* Appends an argument, in quotes and with its own quotes doubled if necessary. A client therefore cannot craft an
 * argument that reads as two arguments or as another field. */
static void put_arg(struct buf *b, slice_t s)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789.,:;@/{}[]+*-_%~&#!<>()$|^";
    s = config_may_hold_secret(s) ? SLICE_LIT("***") : s;
    size_t n = s.len < ARG_BYTES ? s.len : ARG_BYTES;
    bool quoted = n == 0 || s.ptr[n - 1] == ':';
    for (size_t i = 0; i < n && !quoted; i++) {
        quoted = s.ptr[i] == 0 || strchr(plain, s.ptr[i]) == NULL;
    }
    if (quoted) {
        buf_put_u8(b, '"');
    }
    for (size_t i = 0; i < n; i++) {
        buf_put_u8(b, s.ptr[i]);
        if (s.ptr[i] == '"') {
            buf_put_u8(b, '"');
        }
    }
    buf_append_str(b, n < s.len ? "..." : "");
    if (quoted) {
        buf_put_u8(b, '"');
    }
}

void audit_who(struct buf *b, const struct conn *c)
{
    buf_append_str(b, " user=");
    put_arg(b, access_user(c));
    buf_append_str(b, " addr=");
    put_arg(b, slice_str(c->remote));
    if (c->name.len > 0) {
        buf_append_str(b, " name=");
        put_arg(b, buf_slice(&c->name));
    }
}

void audit_database(struct buf *b, uint32_t db)
{
    if (db != 0) {
        buf_printf(b, " db=%u", db);
    }
}

/* Returns true for a setting that CONFIG SET can change. None of them is a secret. */
static bool is_public_setting(slice_t name)
{
    static const char *const prefixes[] = {
        "maxmemory", "notify-",         "slowlog-",       "latency-", "request-",
        "work-",     "queue-memory-db", "lock-memory-db", "disk-db",  "gateway-copies-db"};
    bool found = false;
    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes && !found; i++) {
        found = name.len >= strlen(prefixes[i]) && slice_ieq(slice_of(name.ptr, strlen(prefixes[i])), prefixes[i]);
    }
    return found;
}

bool audit_is_secret_setting(const struct call *c, uint32_t i)
{
    bool sets = c->cmd->names[0].kind == 0 && !command_uses_engine(c->cmd) && i >= 2 && slice_ieq(c->argv[1], "SET");
    return sets && !is_public_setting(c->argv[i - i % 2]);
}

/* Returns the position at which the secret of an ACL rule begins, or else the argument's length. A secret follows one
 * of the characters > < # and !, which is in the middle of an argument if the space before it was forgotten. */
static size_t find_secret(const struct command *cmd, slice_t arg)
{
    for (size_t i = 0; cmd->flags & CMD_SECRETS && i < arg.len; i++) {
        if (arg.ptr[i] != '\0' && strchr("><#!", arg.ptr[i]) != NULL) {
            return i + 1;
        }
    }
    return arg.len;
}

void audit_what(struct buf *b, const struct call *c)
{
    buf_append_str(b, c->cmd->name);
    for (uint32_t i = 1; i < c->argc; i++) {
        buf_put_u8(b, ' ');
        if (b->len > LINE_BYTES) {
            buf_append_str(b, "...");
            return;
        }
        size_t secret_at = find_secret(c->cmd, c->argv[i]);
        if (secret_at < c->argv[i].len) {
            put_arg(b, slice_of(c->argv[i].ptr, secret_at));
            buf_append_str(b, "***");
        } else if (audit_is_secret_setting(c, i)) {
            buf_append_str(b, "***");
        } else {
            put_arg(b, c->argv[i]);
        }
    }
}

/* Returns the name of the command in `what` if it is one that takes passwords, and otherwise NULL. If such a command
 * fails, any of its arguments may be a mistyped password, and its error may quote that. */
static const char *name_if_sensitive(slice_t what)
{
    static const char *const names[] = {"ACL SETUSER", "ACL DELUSER", "ACL LOAD", "ACL", "CONFIG SET"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (what.len >= strlen(names[i]) && slice_ieq(slice_of(what.ptr, strlen(names[i])), names[i])) {
            return names[i];
        }
    }
    return NULL;
}

/* An error reply is logged as "refused", or as "unknown" if the command may have taken effect. That is so after
 * UNCERTAIN, and after most errors of a command that `has_parts`, because its other parts may have succeeded. */
static void write_line(struct node *n, slice_t reply, slice_t who, slice_t what, bool has_parts)
{
    bool failed = reply.len > 0 && reply.ptr[0] == '-';
    enum error_word word;
    bool unknown =
        failed && error_find(reply, &word) &&
        (has_parts ? word != ERROR_ERR && word != ERROR_NOPERM && word != ERROR_NOTOPIC && word != ERROR_NOGROUP
                   : word == ERROR_UNCERTAIN);
    uint64_t suppressed = 0;
    if (failed && !unknown && !log_limit_pass(&n->doors->audit_refused, n->now_ms, &suppressed)) {
        return;
    }
    struct buf line = {0};
    buf_append_str(&line, unknown ? "unknown" : failed ? "refused" : "done");
    buf_append_slice(&line, who);
    const char *only_name = failed && !unknown ? name_if_sensitive(what) : NULL;
    if (failed) {
        bool may_quote_secret = only_name != NULL || memmem(what.ptr, what.len, " ***", 4) != NULL;
        const uint8_t *end = memchr(reply.ptr, may_quote_secret ? ' ' : '\r', reply.len);
        buf_append_str(&line, " error=");
        put_arg(&line, slice_of(reply.ptr + 1, end != NULL ? (size_t)(end - reply.ptr) - 1 : reply.len - 1));
    }
    buf_append_str(&line, ": ");
    only_name != NULL ? buf_printf(&line, "%s ***", only_name) : buf_append_slice(&line, what);
    if (suppressed > 0) {
        buf_printf(&line, " (earlier refusals not logged: %llu)", (unsigned long long)suppressed);
    }
    node_log_text(n, failed ? LOG_WARN : LOG_INFO, ABOUT(AUDIT), buf_slice(&line));
    buf_fini(&line);
}

void audit_write(struct node *n, slice_t reply, slice_t who, slice_t what)
{
    write_line(n, reply, who, what, false);
}

static void audit_record_free(struct audit *a)
{
    list_remove(&a->link);
    buf_fini(&a->who);
    buf_fini(&a->what);
    free(a);
}

struct audit *audit_begin(const struct call *c)
{
    struct audit *a = xcalloc(1, sizeof *a);
    audit_who(&a->who, c->conn);
    audit_database(&a->who, c->cmd->flags & CMD_REPLY_AUDITED ? c->conn->db : 0);
    audit_what(&a->what, c);
    list_push_back(&c->n->doors->audits, &a->link);
    return a;
}

void audit_end(struct node *n, struct audit *take_a, slice_t reply)
{
    audit_write(n, reply, buf_slice(&take_a->who), buf_slice(&take_a->what));
    audit_record_free(take_a);
}

void audit_done(struct node *n, struct request *r, struct reply answer)
{
    list_each_safe (it, &n->doors->audits) {
        struct audit *a = CONTAINER_OF(it, struct audit, link);
        if (a->has_request && a->seq == r->seq) {
            audit_end(n, a, answer.bytes);
            break;
        }
    }
    door_done(n, r, answer);
}

void audit_attach(struct call *c, struct request *r)
{
    struct audit *a = audit_begin(c);
    a->has_request = true;
    a->seq = r->seq;
    r->done = audit_done;
}

/* Returns true for the forms of audited commands that applications and monitors send routinely. */
static bool is_routine(const struct call *c)
{
    slice_t sub = c->argc > 1 ? c->argv[1] : SLICE_NONE;
    return (strcmp(c->cmd->name, "CONFIG") == 0 && !slice_ieq(sub, "SET")) ||
           (strcmp(c->cmd->name, "SCRIPT") == 0 && !slice_ieq(sub, "DENY") && !slice_ieq(sub, "ALLOW")) ||
           (strcmp(c->cmd->name, "QUEUE.CANCEL") == 0 && c->argc <= 3);
}

void audit_watch(const struct call *c)
{
    struct door_slot *s = conn_slot(c->conn, c->slot);
    if (c->cmd->flags & CMD_REPLY_AUDITED && !s->audited && !is_routine(c)) {
        struct audit *a = audit_begin(c);
        a->conn = c->conn;
        a->slot = c->slot;
        s->audited = true;
    }
}

void audit_slot(struct node *n, struct conn *c, uint64_t slot, slice_t reply)
{
    struct door_slot *s = conn_slot(c, slot);
    for (struct list *it = n->doors->audits.next; s->audited;) {
        syn_assert(it != &n->doors->audits);
        struct audit *a = CONTAINER_OF(it, struct audit, link);
        it = it->next;
        if (a->conn == c && a->slot == slot) {
            if (reply.len > 0) {
                write_line(n, reply, buf_slice(&a->who), buf_slice(&a->what), true);
            }
            audit_record_free(a);
            s->audited = false;
        }
    }
}

void audit_call(struct call *c)
{
    audit_slot(c->n, c->conn, c->slot, SLICE_NONE);
    bool is_queued = slice_eq(buf_slice(c->reply), SLICE_LIT("+QUEUED\r\n"));
    /* Attempts by unauthenticated clients are only counted, in synaxis_refused_total. */
    if (!c->skip_audit && c->conn->authenticated && !is_queued && !is_routine(c)) {
        audit_end(c->n, audit_begin(c), buf_slice(c->reply));
    }
}

void audit_free(struct doors *d)
{
    list_each_safe (it, &d->audits) {
        audit_record_free(CONTAINER_OF(it, struct audit, link));
    }
}
