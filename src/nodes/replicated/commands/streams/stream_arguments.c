/* Parses the arguments of stream commands by the same rules as Redis. */
#include "nodes/replicated/commands/streams/stream_arguments.h"

#include "nodes/replicated/engine/engine.h"
#include "utils/number.h"

#include <string.h>

/* A longer BLOCK is shortened to these 34 years, so that its deadline cannot overflow. */
static const int64_t BLOCK_MS_MAX = INT64_C(1) << 40;

bool stream_number(slice_t s, uint64_t *out)
{
    size_t zeros = 0;
    while (zeros + 1 < s.len && s.ptr[zeros] == '0') {
        zeros++;
    }
    return s.len > 0 && s.len <= 20 && digits_u64(slice_of(s.ptr + zeros, s.len - zeros), out);
}

bool get_stream_id(slice_t s, uint64_t no_seq, struct stream_id *id)
{
    const uint8_t *dash = s.len > 0 ? memchr(s.ptr, '-', s.len) : NULL;
    slice_t ms = dash != NULL ? slice_of(s.ptr, (size_t)(dash - s.ptr)) : s;
    slice_t seq = dash != NULL ? slice_of(dash + 1, s.len - ms.len - 1) : SLICE_NONE;
    id->seq = no_seq;
    return stream_number(ms, &id->ms) && (dash == NULL || stream_number(seq, &id->seq));
}

/* --- Arguments */

bool stream_arg_id(struct command_context *c, slice_t arg, struct stream_id *id)
{
    return get_stream_id(arg, 0, id) || command_error(c, "ERR", INVALID_ID);
}

bool stream_arg_bound(struct command_context *c, slice_t arg, bool start, struct stream_id *id)
{
    bool exclusive = arg.len > 1 && arg.ptr[0] == '(';
    if (slice_eq(arg, SLICE_LIT("-")) || slice_eq(arg, SLICE_LIT("+"))) {
        *id = arg.ptr[0] == '+' ? STREAM_ID_MAX : (struct stream_id){0, 0};
        return true;
    }
    if (!get_stream_id(slice_of(arg.ptr + exclusive, arg.len - exclusive), start ? 0 : UINT64_MAX, id)) {
        return command_error(c, "ERR", INVALID_ID);
    }
    return !exclusive || (start ? stream_id_next(id) : stream_id_before(id)) ||
           command_error(c, "ERR", "invalid %s ID for the interval", start ? "start" : "end");
}

bool stream_arg_int(struct command_context *c, slice_t arg, const char *error, int64_t *out)
{
    return number_parse(arg, out) || command_error(c, "ERR", "%s", error);
}

static bool name_fits(struct command_context *c, slice_t name, const char *what, uint32_t max)
{
    return (name.len > 0 && name.len <= max) ||
           command_error(c, name.len == 0 ? "ERR" : "LIMIT", "%s must have between 1 and %u bytes, not %zu", what, max,
                         name.len);
}

bool stream_arg_name(struct command_context *c, slice_t name, const char *what)
{
    return name_fits(c, name, what, command_limits(c)->consumer_bytes);
}

/* Parses the option at argv[*i], and leaves *i at its last argument. */
static bool read_option(struct command_context *c, uint32_t *i, bool grouped, struct read_options *o)
{
    slice_t word = c->argv[*i];
    bool has_value = *i + 1 < c->argc, is_group = slice_ieq(word, "GROUP") && *i + 2 < c->argc;
    int64_t value;
    if (slice_ieq(word, "COUNT") && has_value) {
        if (!command_int(c, c->argv[++*i], &value)) {
            return false;
        }
        o->count = value <= 0 || value > UINT32_MAX ? UINT32_MAX : (uint32_t)value;
    } else if (slice_ieq(word, "BLOCK") && has_value) {
        if (!stream_arg_int(c, c->argv[++*i], "timeout is not an integer or out of range", &value)) {
            return false;
        }
        o->block = true;
        o->block_ms = (uint64_t)(value < BLOCK_MS_MAX ? value : BLOCK_MS_MAX);
        return value >= 0 || command_error(c, "ERR", "timeout is negative");
    } else if (!is_group && !slice_ieq(word, "NOACK")) {
        return command_syntax_error(c);
    } else if (!grouped) {
        return command_error(c, "ERR", "The %s option is only supported by XREADGROUP. You called XREAD instead.",
                             is_group ? "GROUP" : "NOACK");
    } else if (is_group) {
        o->group = c->argv[++*i];
        o->consumer = c->argv[++*i];
    } else {
        o->no_ack = true;
    }
    return true;
}

bool stream_read_options(struct command_context *c, const struct version_limits *limits, bool grouped,
                         struct read_options *o)
{
    uint32_t i = 1;
    *o = (struct read_options){.count = limits->default_read_entries};
    for (; i < c->argc && !(slice_ieq(c->argv[i], "STREAMS") && i + 1 < c->argc); i++) {
        if (!read_option(c, &i, grouped, o)) {
            return false;
        }
    }
    if (i == c->argc) {
        return command_syntax_error(c);
    }
    o->count = o->count < limits->read_entries ? o->count : limits->read_entries;
    o->keys_at = i + 1;
    o->n_keys = (c->argc - o->keys_at) / 2;
    if ((c->argc - o->keys_at) % 2 != 0) {
        return command_error(c, "ERR",
                             "Unbalanced '%s' list of streams: for each stream key an ID or '%c' must be specified.",
                             grouped ? "xreadgroup" : "xread", grouped ? '>' : '$');
    }
    if (grouped && o->group.len == 0) {
        return command_error(c, "ERR", "Missing GROUP option for XREADGROUP");
    }
    return !grouped || (name_fits(c, o->group, "the group", limits->consumer_bytes) &&
                        name_fits(c, o->consumer, "the consumer", limits->consumer_bytes));
}

bool stream_reads_last(const struct command_context *c, const struct read_options *o, uint32_t i)
{
    return o->knows_last && slice_eq(c->argv[o->keys_at + o->n_keys + i], SLICE_LIT("+"));
}

bool stream_read_id(struct command_context *c, const struct read_options *o, uint32_t i, struct stream_id *after,
                    bool *only_new)
{
    slice_t id = c->argv[o->keys_at + o->n_keys + i];
    bool grouped = o->group.len > 0, last = slice_eq(id, SLICE_LIT("$")), unread = slice_eq(id, SLICE_LIT(">"));
    *only_new = last || unread;
    bool only_last = stream_reads_last(c, o, i);
    *after = only_last ? (struct stream_id){0, 0} : STREAM_ID_MAX;
    if (grouped && (last || only_last)) {
        return command_error(c, "ERR",
                             "The %c ID is meaningless in the context of XREADGROUP: you want to read the history of "
                             "this consumer by specifying a proper ID, or use the > ID to get new messages. The %c ID "
                             "would just return an empty result set.",
                             id.ptr[0], id.ptr[0]);
    }
    if (!grouped && unread) {
        return command_error(
            c, "ERR",
            "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.");
    }
    return *only_new || only_last || stream_arg_id(c, id, after);
}
