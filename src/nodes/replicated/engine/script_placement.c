/* Keeps a script to the names of its group (script_placement.h).
 *
 * The client's node cannot tell from KEYS whether a script uses keys, streams, topics or locks, so it sends every
 * script to the key group. If the script begins with a name that NODE_TYPE puts on other nodes, it is redirected there.
 * So is a script that has changed nothing, if a key that it missed turns out to be a stream. */
#include "nodes/replicated/engine/script_placement.h"

#include "nodes/replicated/engine/key_types.h"
#include "nodes/replicated/engine/stream_key.h"

#include <string.h>

enum {
    STREAM_NAMES_BYTES = 64 * 1024,  /* A script remembers about this much of its most recent stream names. */
    LISTED_NAMES_BYTES = 256 * 1024, /* This bounds each list of a redirection. */
};

/* --- Lists of names */

static void note_stream_name(struct buf *names, slice_t name)
{
    if (names->len > 2 * STREAM_NAMES_BYTES) {
        struct reader r = reader_of(buf_slice(names));
        while (reader_left(&r) > STREAM_NAMES_BYTES) {
            reader_bytes(&r);
        }
        buf_consume(names, names->len - reader_left(&r));
    }
    buf_put_bytes(names, name);
}

static bool is_listed(struct execution *x, slice_t names, slice_t name)
{
    bool found = false;
    for (struct reader r = reader_of(names); !found && r.ok && reader_left(&r) > 0;) {
        slice_t listed = reader_bytes(&r);
        found = slice_eq(listed, name);
        x->current.work_left -= (int64_t)(sizeof(uint32_t) + listed.len / 8);
    }
    return found;
}

static bool key_exists(const struct execution *x, slice_t name)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(x->env.keys, name, x->env.now_ms, &item, &position);
    return item.exists;
}

static void list_if_absent(const struct execution *x, struct buf *names, slice_t name)
{
    if (names->len < LISTED_NAMES_BYTES && KEY_FITS(x->env.limits, name) && !key_exists(x, name)) {
        buf_put_bytes(names, name);
    }
}

static bool is_script(const struct execution *x, const struct step *s)
{
    const struct command *cmd = s->kind == STEP_COMMAND && s->argc > 2 ? execution_find_command(x, s->few[0]) : NULL;
    return cmd != NULL && cmd->traits & TRAIT_RUNS_SCRIPT;
}

/* Appends those KEYS of the unit's scripts that this group lacks. */
static void list_absent_keys(const struct execution *x, struct buf *names)
{
    struct reader steps = reader_of(x->current.unit->steps);
    for (struct step s; step_next(&steps, &s);) {
        uint64_t n_keys;
        if (is_script(x, &s) && digits_u64(s.few[2], &n_keys) && n_keys <= s.argc - 3) {
            struct step_arguments args;
            step_arguments_init(&args, &s);
            for (uint32_t i = 0; i < n_keys; i++) {
                list_if_absent(x, names, args.argv[3 + i]);
            }
            step_arguments_fini(&args);
        }
    }
}

/* --- Calls */

static bool has_destination(const struct command_context *c)
{
    return c->cmd->first_key == 1 && c->cmd->last_key == 2 && !slice_eq(c->argv[1], c->argv[2]);
}

static bool replaces_destination(const struct command_context *c)
{
    bool replaces = strcmp(c->cmd->name, "RENAME") == 0;
    for (uint32_t i = 3; i < c->argc && !replaces; i++) {
        replaces = slice_ieq(c->argv[i], "REPLACE");
    }
    return replaces;
}

/* Returns true, in a stream group, if the key group lacked the name or is going to delete it. */
static bool is_no_key(struct execution *x, slice_t name)
{
    return is_listed(x, x->absent_keys, name) || is_listed(x, buf_slice(&x->open_names), name);
}

/* Returns true if a stream group can answer for a name of a generic command: it is a stream, the script has used it as
 * one, or the cache lacks it. A destination must not end up hidden by a key of the cache. */
static bool means_stream(const struct command_context *c, slice_t name)
{
    struct execution *x = c->run;
    if (has_destination(c) && !slice_eq(name, c->argv[1])) {
        return (replaces_destination(c) ? x->open_names.len < LISTED_NAMES_BYTES : key_exists(x, name)) ||
               is_no_key(x, name);
    }
    return stream_key_root(x->env.keys, name, x->env.applied_time) != 0 || is_no_key(x, name) ||
           is_listed(x, buf_slice(&x->stream_names), name);
}

static bool in_stream_group(const struct execution *x)
{
    return x->env.cluster.layout->streams_apart && execution_serves(x, SERVICE_QUEUE);
}

static uint8_t service_of_name(const struct command_context *c, enum name_kind kind, slice_t name)
{
    const struct service_layout *layout = c->run->env.cluster.layout;
    if (kind == NAME_RESOURCE) {
        return SERVICE_LOCKS;
    }
    if (!layout->messages_apart) {
        return SERVICE_CACHE;
    }
    if (kind == NAME_STREAM) {
        return strcmp(c->cmd->group, "stream") == 0 ? layout->stream_service : SERVICE_QUEUE;
    }
    enum key_class keys = c->cmd->traits & TRAIT_ANY_TYPE ? command_key_class(c->cmd, c->argv) : KEYS_OTHERS;
    bool is_stream = keys == KEYS_STREAMS || (keys == KEYS_ANY && in_stream_group(c->run) && means_stream(c, name));
    return is_stream ? layout->stream_service : SERVICE_CACHE;
}

static bool has_no_effect(const struct execution *x)
{
    return !x->current.changed && !x->current.called_write;
}

/* A redirection leads from the key groups to those of another service, so there is at most one. */
static bool may_redirect(const struct execution *x, uint8_t service)
{
    return x->env.version >= FEATURE_ENGINE_EVERYWHERE && !x->current.placed && has_no_effect(x) &&
           execution_serves(x, SERVICE_CACHE) && !execution_serves(x, service);
}

bool script_may_use_here(struct command_context *c, enum name_kind kind, slice_t name)
{
    struct execution *x = c->run;
    uint8_t service = service_of_name(c, kind, name);
    uint32_t group = execution_group_of(x, service, name);
    report_name(x, name, kind == NAME_RESOURCE);
    if (group == x->env.group) {
        if (in_stream_group(x)) {
            note_stream_name(&x->stream_names, name);
        } else if (x->env.cluster.layout->streams_apart && c->cmd->traits & TRAIT_ANY_TYPE && has_no_effect(x)) {
            list_if_absent(x, &x->open_names, name);
        }
        return true;
    }
    if (may_redirect(x, service)) {
        x->current.redirected = true;
        x->current.other_group = (uint16_t)group;
    }
    if (c->cmd->traits & TRAIT_ANY_TYPE && in_stream_group(x) && service == SERVICE_CACHE) {
        return command_error(
            c, "CROSSGROUP",
            "the script runs on the queue nodes, and '%.*s' may be a key of the cache nodes. If it is not, pass it in "
            "KEYS. To combine streams with other keys, create the cluster with STREAMS_WITH=cache",
            shown_length(name), (const char *)name.ptr);
    }
    if (x->env.cluster.layout->messages_apart && !execution_serves(x, service)) {
        return command_error(c, "CROSSGROUP",
                             "'%.*s' is on other nodes than the script's other names, because NODE_TYPE separates the "
                             "services. Any earlier writes remain. To combine streams with other keys, create the "
                             "cluster with STREAMS_WITH=cache",
                             shown_length(name), (const char *)name.ptr);
    }
    return command_error(c, "CROSSGROUP", "the script runs in another group than '%.*s'. " CROSSGROUP_HINT,
                         shown_length(name), (const char *)name.ptr);
}

bool script_may_call_here(struct command_context *c)
{
    const struct service_layout *layout = c->run->env.cluster.layout;
    if (c->run->current.redirected) {
        return command_error(c, "CROSSGROUP", "the script will run in another group");
    }
    /* The layouts that had the engine first have always let scripts call the commands of any service. */
    if (layout_first_engine_version(layout) == FEATURE_ENGINE || layout->missing == 0 ||
        command_needs_no_service(c->cmd, layout)) {
        return true;
    }
    uint8_t service = command_service(c->cmd->name);
    return !(layout->missing >> service & 1) || command_error(c, "NOSERVICE", "this cluster has no %s, which %s needs",
                                                              layout_node_type(service), c->cmd->name);
}

void script_note_call(struct command_context *c)
{
    struct execution *x = c->run;
    if (!(c->cmd->traits & TRAIT_ANY_TYPE)) {
        x->current.placed |= (c->cmd->flags & CMD_READ) != 0;
        x->current.called_write |= (c->cmd->flags & CMD_WRITE) != 0;
    } else if (in_stream_group(x) && has_destination(c)) {
        slice_t reply = buf_slice(c->reply);
        bool done = slice_eq(reply, SLICE_LIT("+OK\r\n")) || slice_eq(reply, SLICE_LIT(":1\r\n"));
        if (done && !is_no_key(x, c->argv[2])) {
            buf_put_bytes(&x->open_names, c->argv[2]);
        }
    }
}

/* --- Units */

/* Any other step ties a transaction to the group that its node has chosen. */
static bool has_only_scripts(const struct execution *x)
{
    struct reader steps = reader_of(x->current.unit->steps);
    bool only_scripts = true;
    for (struct step s; only_scripts && step_next(&steps, &s);) {
        only_scripts = is_script(x, &s) || s.kind == STEP_FAILED;
    }
    return only_scripts;
}

void script_placement_begin(struct execution *x, bool was_redirected, struct reader *info)
{
    x->absent_keys = was_redirected ? reader_bytes(info) : SLICE_NONE;
    if (!was_redirected && x->current.unit->flags & UNIT_TRANSACTION) {
        x->current.placed = !has_only_scripts(x);
        if (in_stream_group(x)) {
            list_absent_keys(x, &x->stream_names); /* The node has decided that they mean streams. */
        }
    }
}

static void put_redirection(const struct execution *x, enum redirection_kind kind, enum unit_status status,
                            struct buf *out, size_t body)
{
    struct buf head = {0}, absent_keys = {0};
    if (x->env.cluster.layout->streams_apart && kind != REDIRECT_DELETE_KEYS) {
        list_absent_keys(x, &absent_keys);
    }
    buf_put_u8(&head, (uint8_t)kind);
    buf_put_u32(&head, x->current.other_group);
    buf_put_bytes(&head, buf_slice(&x->open_names));
    buf_put_bytes(&head, buf_slice(&absent_keys));
    buf_put_u8(&head, (uint8_t)status);
    size_t kept = kind == REDIRECT_RUN ? 0 : out->len - body;
    buf_reserve(out, head.len);
    memmove(out->ptr + body + head.len, out->ptr + body, kept);
    memcpy(out->ptr + body, head.ptr, head.len);
    out->len = body + head.len + kept;
    buf_fini(&head);
    buf_fini(&absent_keys);
}

bool redirection_decode(slice_t bytes, struct redirection *r)
{
    struct reader in = reader_of(bytes);
    r->kind = reader_u8(&in);
    r->group = reader_u32(&in);
    r->names = reader_bytes(&in);
    r->absent_keys = reader_bytes(&in);
    r->status = reader_u8(&in);
    r->body = slice_of(in.p, reader_left(&in));
    return in.ok && (r->kind == REDIRECT_RUN ||
                     (r->kind <= REDIRECT_DELETE_KEYS && r->status <= UNIT_REFUSED && r->body.len > 0));
}

enum unit_status script_placement_end(struct execution *x, enum unit_status status, struct buf *out, size_t body)
{
    enum redirection_kind kind = x->current.redirected ? REDIRECT_RUN
                                 : in_stream_group(x)  ? REDIRECT_DELETE_KEYS
                                                       : REDIRECT_IF_STREAM;
    bool redirects = kind == REDIRECT_RUN || (x->open_names.len > 0 && status <= UNIT_REFUSED);
    if (redirects && (kind != REDIRECT_IF_STREAM || (has_no_effect(x) && has_only_scripts(x)))) {
        put_redirection(x, kind, status, out, body);
        status = UNIT_REDIRECTED;
    }
    buf_clear(&x->stream_names);
    buf_clear(&x->open_names);
    return status;
}
