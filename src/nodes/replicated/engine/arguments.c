/* Parses common arguments of commands, and writes errors in Redis' wording. */
#include "nodes/replicated/engine/execution.h"

#include "utils/number.h"

#include <stdarg.h>
#include <stdio.h>

bool command_error(struct command_context *c, const char *word, const char *fmt, ...)
{
    char text[512];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    c->reply->len = c->reply_start;
    resp_error(c->reply, word, "%s", text);
    return false;
}

bool command_syntax_error(struct command_context *c)
{
    return command_error(c, "ERR", "syntax error");
}

bool command_arity_error(struct command_context *c)
{
    char name[COMMAND_NAME_MAX + 1];
    command_lower_name(c->cmd, name);
    return command_error(c, "ERR", "wrong number of arguments for '%s' command", name);
}

struct parser command_parser(const struct command_context *c)
{
    return (struct parser){c->argv, c->argc, c->reply, c->run->env.version, .in_script = true};
}

bool command_int(struct command_context *c, slice_t arg, int64_t *out)
{
    return number_parse(arg, out) || command_error(c, "ERR", "value is not an integer or out of range");
}

bool command_int_negatable(struct command_context *c, slice_t arg, int64_t *out)
{
    return command_int(c, arg, out) &&
           (*out != INT64_MIN || command_error(c, "ERR", "value is out of range, value must between %lld and %lld",
                                               (long long)-INT64_MAX, (long long)INT64_MAX));
}

bool command_at_least(struct command_context *c, slice_t arg, int64_t min, const char *message, uint64_t *out)
{
    int64_t number = 0;
    bool valid = number_parse(arg, &number) && number >= min;
    *out = (uint64_t)number;
    return valid || command_error(c, "ERR", "%s", message);
}

bool command_string_fits(struct command_context *c, uint64_t bytes)
{
    return bytes <= LIMIT_VALUE_BYTES || bytes <= command_value_limit(c) ||
           command_error(c, "ERR", "string exceeds maximum allowed size (proto-max-bulk-len)");
}

void command_help(struct buf *reply, const char *name, const char *const *lines, uint32_t n)
{
    char heading[128];
    snprintf(heading, sizeof heading, "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", name);
    resp_array(reply, n + 3);
    resp_simple(reply, heading);
    for (uint32_t i = 0; i < n; i++) {
        resp_simple(reply, lines[i]);
    }
    resp_simple(reply, "HELP");
    resp_simple(reply, "    Prints this help.");
}
