/* Implements MONITOR, which shows each command of this node's clients as it begins, in Redis' format. That reveals
 * every name and value, so it requires the right to read all names. Administrative commands and commands that carry
 * passwords are omitted. */
#include "nodes/doors/auth/access_check.h"
#include "nodes/access/freshness.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/door.h"

#include "utils/config.h"
#include "utils/limits.h"

/* Appends an argument in quotes. A long one is shortened, in the notation of Redis' SLOWLOG. */
static void put_arg(struct buf *b, slice_t s)
{
    static const char special[] = "\n\r\t\a\b\\\"", escapes[] = "nrtab\\\"";
    buf_append_str(b, " \"");
    for (size_t i = 0; i < s.len && i < LIMIT_VALUE_BYTES; i++) {
        const char *at = s.ptr[i] != 0 ? strchr(special, s.ptr[i]) : NULL;
        if (at != NULL) {
            buf_put_u8(b, '\\');
            buf_put_u8(b, (uint8_t)escapes[at - special]);
        } else if (s.ptr[i] < ' ' || s.ptr[i] > '~') {
            static const char digits[] = "0123456789abcdef";
            const char escaped[] = {'\\', 'x', digits[s.ptr[i] / 16], digits[s.ptr[i] % 16]};
            buf_append(b, escaped, sizeof escaped);
        } else {
            buf_put_u8(b, s.ptr[i]);
        }
    }
    if (s.len > LIMIT_VALUE_BYTES) {
        buf_printf(b, "... (%zu more bytes)", s.len - LIMIT_VALUE_BYTES);
    }
    buf_put_u8(b, '"');
}

/* An argument after KEY, or of a setting that is not public, is hidden even in a malformed command. */
bool call_arg_is_secret(const struct call *c, uint32_t i)
{
    if (c->cmd->flags & CMD_ADMIN && config_may_hold_secret(c->argv[i])) {
        return true;
    }
    if (i < 2 || c->cmd->flags & (CMD_NO_AUTH | CMD_SECRETS)) {
        return i >= (c->cmd->flags & CMD_NO_AUTH ? 1 : 2);
    }
    return audit_is_secret_setting(c, i) || (slice_ieq(c->argv[i - 1], "KEY") && strcmp(c->cmd->group, "lock") == 0);
}

void monitors_feed(const struct call *c, uint32_t database)
{
    struct doors *d = c->n->doors;
    if (list_empty(&d->monitors) || c->cmd->flags & (CMD_ADMIN | CMD_NO_AUTH | CMD_SECRETS)) {
        return;
    }
    struct buf line = {0};
    buf_printf(&line, "+%llu.%06llu [%u %s]", (unsigned long long)c->n->wall_ms / 1000,
               (unsigned long long)(c->n->wall_ms % 1000) * 1000, database, c->conn != NULL ? c->conn->remote : "lua");
    for (uint32_t i = 0; i < c->argc; i++) {
        if (line.len > LIMIT_ELEMENT_BYTES) {
            buf_printf(&line, " \"... (%u more arguments)\"", c->argc - i);
            break;
        }
        put_arg(&line, call_arg_is_secret(c, i) ? SLICE_LIT("(redacted)") : c->argv[i]);
    }
    buf_append_str(&line, "\r\n");
    list_each_safe (it, &d->monitors) {
        struct conn *to = CONTAINER_OF(it, struct conn, monitors);
        /* The rights are checked for every line, because they may have changed since MONITOR. */
        if (!to->mute && !freshness_is_pending(c->n) && access_may_push(c->n, to, "MONITOR", NULL)) {
            conn_notify(c->n, to, buf_slice(&line));
        }
        if (to->closing) {
            list_remove(it);
        }
    }
    buf_fini(&line);
}

static void handle_monitor(struct call *c)
{
    list_remove(&c->conn->monitors);
    list_push_back(&c->n->doors->monitors, &c->conn->monitors);
    resp_simple(c->reply, "OK");
}

static const struct command ROWS[] = {
    {"MONITOR", 1, CMD_ADMIN, handle_monitor, "server",
     "Streams every command that this node's clients send, until RESET or until the connection closes.", "", "0.4.0",
     FEATURE_ENGINE, NO_NAMES},
};
const struct command_table monitor_rows = COMMAND_TABLE(ROWS);
