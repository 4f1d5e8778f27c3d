/* Checks the arguments of a command against its row (command_row.h). */
#include "nodes/replicated/command_row.h"

#include "communication/resp.h"
#include "nodes/replicated/cluster_shape.h"
#include "utils/limits.h"

#include <string.h>

void command_lower_name(const struct command *cmd, char *out)
{
    size_t i = 0;
    for (; cmd->name[i] != '\0'; i++) {
        out[i] = (char)(cmd->name[i] >= 'A' && cmd->name[i] <= 'Z' ? cmd->name[i] + 32 : cmd->name[i]);
    }
    out[i] = '\0';
}

bool command_arity_ok(const struct command *cmd, uint32_t argc)
{
    return cmd->arity >= 0 ? argc == (uint32_t)cmd->arity : argc >= (uint32_t)-cmd->arity;
}

int command_subcommand(const struct command *cmd, const slice_t *argv, uint32_t argc, struct buf *error)
{
    const struct subcommand_spec *sub = cmd->subcommands;
    if (sub == NULL) {
        return 0;
    }
    while (sub->name != NULL && !slice_ieq(argv[1], sub->name)) {
        sub++;
    }
    if (sub->name == NULL) {
        resp_error(error, "ERR", "unknown subcommand '%.*s'. Try %s HELP.", shown_length(argv[1]),
                   (const char *)argv[1].ptr, cmd->name);
        return SUBCOMMAND_UNKNOWN;
    }
    if (!command_arity_ok(&(struct command){.arity = sub->arity}, argc)) {
        char name[COMMAND_NAME_MAX + 1];
        command_lower_name(cmd, name);
        resp_error(error, "ERR", "wrong number of arguments for '%s|%s' command", name, sub->name);
        return SUBCOMMAND_WRONG_ARITY;
    }
    return (int)(sub - cmd->subcommands);
}

bool digits_u64(slice_t s, uint64_t *out)
{
    uint64_t v = 0;
    if (s.len == 0 || s.len > 20 || (s.len > 1 && s.ptr[0] == '0')) {
        return false;
    }
    for (size_t i = 0; i < s.len; i++) {
        uint64_t d = (uint64_t)s.ptr[i] - '0';
        if (s.ptr[i] < '0' || s.ptr[i] > '9' || v > (UINT64_MAX - d) / 10) {
            return false;
        }
        v = v * 10 + d;
    }
    *out = v;
    return true;
}

bool command_size_ok(const struct command *cmd, const slice_t *argv, uint32_t argc, const struct version_limits *limits,
                     struct buf *error)
{
    size_t bytes = 0;
    if (command_takes_any_size(limits, cmd)) {
        return true;
    }
    for (uint32_t i = 0; i < argc; i++) {
        if (argv[i].len > LIMIT_VALUE_BYTES) {
            resp_error(error, "LIMIT", "an argument of %s has more than %d bytes: nothing was done", cmd->name,
                       LIMIT_VALUE_BYTES);
            return false;
        }
        bytes += argv[i].len;
    }
    if (cmd->flags & CMD_MANY_BYTES ||
        ((cmd->flags & CMD_MANY_ARGS || argc <= LIMIT_COMMAND_ARGS) && bytes <= LIMIT_COMMAND_BYTES)) {
        return true;
    }
    if (bytes > LIMIT_COMMAND_BYTES) {
        resp_error(error, "LIMIT", "%s of %zu bytes: the most is %d", cmd->name, bytes, LIMIT_COMMAND_BYTES);
    } else {
        resp_error(error, "LIMIT", "%s of %u words: the most is %d", cmd->name, argc, LIMIT_COMMAND_ARGS);
    }
    return false;
}

/* Scripts work with any service. Streams need either the cache or the queue, and bring the commands for keys of any
 * type with them. */
bool command_needs_no_service(const struct command *cmd, const struct service_layout *layout)
{
    bool has_streams = !(layout->missing >> layout->stream_service & 1);
    bool is_generic = cmd->traits & (TRAIT_ANY_TYPE | TRAIT_WHOLE_DATABASE | TRAIT_ALL_DATABASES);
    return strcmp(cmd->group, "script") == 0 || (has_streams && (is_generic || strcmp(cmd->group, "stream") == 0));
}
