/* Writes the notes of a unit's result (unit_notes.h). What is noted is part of the cluster version. */
#include "nodes/replicated/engine/unit_notes.h"

#include "nodes/queue_node/machine/queue_key_streams.h"
#include "utils/database.h"

enum { NOTE_ARGUMENT_BYTES = 300, TOPIC_NOTES_BYTES = 4096 };

/* Adds a note, unless the unit has an equal one. That bounds the notes of flushes, which have no arguments. */
static void add_note(const struct command_context *c, const slice_t *argv, uint32_t argc)
{
    struct execution *x = c->run;
    struct buf note = {0};
    bool adds = in_entry(x) && x->env.version >= FEATURE_SCRIPT_CONTROL;
    step_put_command(&note, c->db, 0, argv, argc);
    for (struct reader r = reader_of(buf_slice(&x->notes)); adds && reader_left(&r) > 0;) {
        adds = !slice_eq(reader_bytes(&r), buf_slice(&note));
    }
    if (adds) {
        buf_put_bytes(&x->notes, buf_slice(&note));
    }
    buf_fini(&note);
}

/* Returns true for a stream command that has deleted or skipped messages of a topic in bulk. */
static bool drops_messages(const struct command_context *c, slice_t reply)
{
    const char *name = c->cmd->name;
    struct topic_config config;
    bool drops = strcmp(name, "XTRIM") == 0 || (strcmp(name, "XDEL") == 0 && c->argc > 3) ||
                 (strcmp(name, "XDELEX") == 0 && c->argc > 5) ||
                 (strcmp(name, "XGROUP") == 0 && (slice_ieq(c->argv[1], "SETID") || slice_ieq(c->argv[1], "DESTROY")));
    return drops && !slice_eq(reply, SLICE_LIT(":0\r\n")) &&
           queue_sm_topic_without_key(c->run->env.queue, c->argv[c->cmd->names[0].first], &config) != 0 &&
           !config.stream;
}

void unit_notes_add_command(const struct command_context *c)
{
    slice_t reply = slice_of(c->reply->ptr + c->reply_start, c->reply->len - c->reply_start);
    slice_t argv[NOTE_ARGUMENTS] = {slice_str(c->cmd->name)};
    if (c->stop != STOP_NONE || reply.len == 0 || reply.ptr[0] == '-') {
        return;
    }
    if (c->in_script && c->cmd->flags & CMD_REPLY_AUDITED) {
        add_note(c, argv, 1);
    } else if (c->run->notes.len < TOPIC_NOTES_BYTES && drops_messages(c, reply)) {
        uint32_t argc = c->argc < NOTE_ARGUMENTS ? c->argc : NOTE_ARGUMENTS;
        for (uint32_t i = 1; i < argc; i++) {
            argv[i] = c->db != 0 && i == c->cmd->names[0].first ? database_name(c->argv[i]) : c->argv[i];
            argv[i].len = argv[i].len < NOTE_ARGUMENT_BYTES ? argv[i].len : NOTE_ARGUMENT_BYTES;
        }
        if (argc < c->argc) {
            argv[NOTE_ARGUMENTS - 1] = SLICE_LIT("...");
        }
        add_note(c, argv, argc);
    }
}

void unit_notes_add_runaway(const struct command_context *c, const char *sha, const char *setting)
{
    add_note(c, (slice_t[]){SLICE_LIT("EVALSHA"), slice_str(sha), slice_str(setting)}, 3);
}
