/* Applies a log that was recorded at a cluster version, and compares every reply and digest with the recording.
 * Replicas execute the arguments of commands, so any difference would make a replica of this program diverge from one
 * of the release that recorded the log (docs/internals/engine.md).
 *
 * Usage: test_recorded_log FOLDER. The folder has a file version-N.log for each cluster version with the engine. With
 * the environment variable REWRITE=1, the test first records the log of the newest version from the folder's
 * commands.txt. That is allowed only until the version is released. */
#include "one_node.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/replica/apply.h"
#include "nodes/keyspace/engine/execution.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { PATH_BYTES = 1024, ROWS_MAX = 1024, PIPELINE_MS = 50 };

static const char *folder;
static struct one_node o;

/* What the replay of a log produces. Only its "entry" lines are input. */
struct transcript {
    struct buf text;
    bool executed[ROWS_MAX]; /* by the index of the row */
};

static void read_file(const char *path, struct buf *out)
{
    FILE *f = fopen(path, "rb");
    char chunk[4096];
    if (f == NULL) {
        fail_msg("cannot open %s: record it with REWRITE=1", path);
        return;
    }
    for (size_t n; (n = fread(chunk, 1, sizeof chunk, f)) > 0;) {
        buf_append(out, chunk, n);
    }
    fclose(f);
}

static void log_path(uint32_t version, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/version-%u.log", folder, version);
}

/* Removes the first line from `rest`, and returns it without its line ending. */
static slice_t next_line(slice_t *rest)
{
    const uint8_t *end = rest->len > 0 ? memchr(rest->ptr, '\n', rest->len) : NULL;
    slice_t line = slice_of(rest->ptr, end != NULL ? (size_t)(end - rest->ptr) : rest->len);
    *rest = end != NULL ? slice_of(end + 1, rest->len - line.len - 1) : SLICE_NONE;
    return line;
}

static bool starts_with(slice_t line, const char *prefix)
{
    return line.len >= strlen(prefix) && memcmp(line.ptr, prefix, strlen(prefix)) == 0;
}

static void put_hex(struct buf *out, const char *label, slice_t bytes)
{
    buf_append_str(out, label);
    for (size_t i = 0; i < bytes.len; i++) {
        buf_printf(out, "%02x", bytes.ptr[i]);
    }
    buf_put_u8(out, '\n');
}

/* Appends a space and the bytes. A RESP line ending becomes |, and other special bytes become \xNN. */
static void put_escaped(struct buf *out, slice_t bytes)
{
    buf_put_u8(out, ' ');
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.ptr[i];
        if (c == '\r' && i + 1 < bytes.len && bytes.ptr[i + 1] == '\n') {
            buf_put_u8(out, '|');
            i++;
        } else {
            buf_printf(out, c < ' ' || c > '~' || c == '|' || c == '\\' ? "\\x%02x" : "%c", c);
        }
    }
}

static void one_group(struct node_options *options)
{
    options->groups = 1;
    options->cache_memory_bytes = 256 * 1024;
}

/* --- Replaying */

/* Notes the command of a step, and those that the text of its script names in single quotes. */
static void note_executed(struct transcript *t, const struct step *s)
{
    struct reader args = reader_of(s->bytes);
    slice_t name = reader_bytes(&args), script = slice_ieq(name, "EVAL") ? reader_bytes(&args) : SLICE_LIT("");
    const struct command *cmd;
    for (uint32_t i = 0; (cmd = command_at(i)) != NULL; i++) {
        char quoted[COMMAND_NAME_MAX + 4];
        int len = snprintf(quoted, sizeof quoted, "('%s'", cmd->name);
        assert_true(i < ROWS_MAX);
        t->executed[i] |= slice_ieq(name, cmd->name) || memmem(script.ptr, script.len, quoted, (size_t)len) != NULL;
    }
}

static void put_batch(void *transcript, uint32_t group, const struct applied_op *e, const void *output, uint32_t first)
{
    struct transcript *t = transcript;
    (void)group, (void)first;
    if (e->id != SERVICE_ENGINE) {
        return;
    }
    const struct engine_output *out = output;
    struct reader units = reader_of(out->units), results = reader_of(out->results);
    for (struct unit u; batch_next_unit(&units, &u);) {
        struct unit_result result;
        assert_true(unit_result_next(&results, u.flags, &result));
        struct reader steps = reader_of(u.steps);
        for (struct step s; step_next(&steps, &s);) {
            static const char *const LABELS[] = {[STEP_COMMAND] = ">",
                                                 [STEP_SERVICE_OP] = "> (service)",
                                                 [STEP_WATCH] = "> (watch)",
                                                 [STEP_HANDOVER] = "> (handover)"};
            buf_append_str(&t->text, LABELS[s.kind]);
            for (struct reader args = reader_of(s.bytes); s.kind == STEP_COMMAND && reader_left(&args) > 0;) {
                put_escaped(&t->text, reader_bytes(&args));
            }
            buf_put_u8(&t->text, '\n');
            if (s.kind == STEP_COMMAND && result.status == UNIT_DONE) {
                note_executed(t, &s);
            }
        }
        buf_printf(&t->text, "%d", (int)result.status);
        if (result.body.len > 0) {
            put_escaped(&t->text, result.body);
        }
        buf_put_u8(&t->text, '\n');
    }
}

/* Applies the "entry" lines of `log` on a node that takes no part in any cluster. */
static void replay(slice_t log, struct transcript *t)
{
    struct buf entry = {0};
    uint8_t snapshot[NODE_DIGEST_BYTES];
    one_options = one_group;
    one_start(&o, 3);
    group_host_machines(o.node, &o.node->groups[0]);
    o.node->groups[0].hosted = true;
    node_observe(o.node, &(struct node_observer){.arg = t, .on_output = put_batch});
    for (uint64_t index = 1; log.len > 0;) {
        slice_t line = next_line(&log);
        if (!starts_with(line, "entry ")) {
            continue;
        }
        buf_clear(&entry);
        for (size_t at = strlen("entry "); at + 1 < line.len; at += 2) {
            const char digits[] = {(char)line.ptr[at], (char)line.ptr[at + 1], '\0'};
            buf_put_u8(&entry, (uint8_t)strtoul(digits, NULL, 16));
        }
        put_hex(&t->text, "entry ", buf_slice(&entry));
        group_replay(o.node, &o.node->groups[0], index++, buf_slice(&entry));
        buf_printf(&t->text, "digest %016llx\n\n", (unsigned long long)node_digest(o.node, 0));
    }
    assert_true(node_snapshot_digest(o.node, 0, snapshot));
    put_hex(&t->text, "snapshot ", slice_of(snapshot, sizeof snapshot));
    one_stop(&o);
    buf_fini(&entry);
}

/* --- Recording */

/* Sends each paragraph of commands.txt as a pipeline. It begins with a write, so that its reads go into the log too. */
static void send_commands(slice_t commands)
{
    struct buf pipeline = {0};
    conn_id_t waiter = 1;
    one_open(&o, 1, DOOR_RESP);
    while (commands.len > 0 || pipeline.len > 0) {
        slice_t line = next_line(&commands);
        if (starts_with(line, "wait ")) {
            one_run(&o, strtoull((const char *)line.ptr + strlen("wait "), NULL, 10));
        } else if (starts_with(line, "block ")) {
            buf_printf(&pipeline, "%.*s\r\n%c", (int)(line.len - strlen("block ")), line.ptr + strlen("block "), 0);
            one_open(&o, ++waiter, DOOR_RESP);
            one_send(&o, waiter, (const char *)pipeline.ptr);
            buf_clear(&pipeline);
        } else if (line.len > 0 && line.ptr[0] != '#') {
            buf_printf(&pipeline, "%s%.*s\r\n", pipeline.len == 0 ? "DEL -\r\n" : "", (int)line.len, line.ptr);
        } else if (line.len == 0 && pipeline.len > 0) {
            buf_put_u8(&pipeline, '\0');
            one_send(&o, 1, (const char *)pipeline.ptr);
            one_run(&o, PIPELINE_MS);
            one_take(&o, 1);
            buf_clear(&pipeline);
        }
    }
    buf_fini(&pipeline);
}

static void record(void)
{
    char path[PATH_BYTES];
    struct buf commands = {0}, log = {0}, encoded = {0};
    struct transcript t = {0};
    snprintf(path, sizeof path, "%s/commands.txt", folder);
    read_file(path, &commands);
    one_options = one_group;
    one_start(&o, 1);
    send_commands(buf_slice(&commands));
    for (uint64_t index = 1; index <= node_applied(o.node, 0); index++) {
        struct entry e;
        assert_true(consensus_entry_at(o.node->groups[0].consensus, index, &e));
        buf_clear(&encoded);
        entry_encode(&encoded, e.term, e.type, e.payload);
        put_hex(&log, "entry ", buf_slice(&encoded));
    }
    uint64_t digest = node_digest(o.node, 0);
    char last_digest[32];
    int len = snprintf(last_digest, sizeof last_digest, "digest %016llx", (unsigned long long)digest);
    one_stop(&o);
    replay(buf_slice(&log), &t);
    assert_non_null(memmem(t.text.ptr, t.text.len, last_digest, (size_t)len));
    log_path(CLUSTER_VERSION_NEWEST, path);
    FILE *f = fopen(path, "wb");
    assert_non_null(f);
    assert_int_equal(fwrite(t.text.ptr, 1, t.text.len, f), t.text.len);
    assert_int_equal(fclose(f), 0);
    buf_fini(&commands);
    buf_fini(&log);
    buf_fini(&encoded);
    buf_fini(&t.text);
}

/* --- Tests */

static void replay_version(uint32_t version, struct buf *recorded, struct transcript *t)
{
    char path[PATH_BYTES];
    log_path(version, path);
    read_file(path, recorded);
    replay(buf_slice(recorded), t);
}

static void every_recorded_log_applies_as_recorded(void **state)
{
    (void)state;
    for (uint32_t version = FEATURE_ENGINE; version <= CLUSTER_VERSION_NEWEST; version++) {
        struct buf recorded = {0};
        struct transcript t = {0};
        replay_version(version, &recorded, &t);
        slice_t expected = buf_slice(&recorded), got = buf_slice(&t.text);
        for (uint32_t line = 1; expected.len > 0 || got.len > 0; line++) {
            slice_t was = next_line(&expected), is = next_line(&got);
            if (!slice_eq(was, is)) {
                fail_msg("version-%u.log:%u: recorded '%.*s', but got '%.*s'. If the version is not released and the "
                         "change is intended, record the log again with REWRITE=1",
                         version, line, (int)was.len, was.ptr, (int)is.len, is.ptr);
            }
        }
        buf_fini(&recorded);
        buf_fini(&t.text);
    }
}

static void the_newest_log_has_every_command(void **state)
{
    (void)state;
    struct buf recorded = {0};
    struct transcript t = {0};
    const struct command *cmd;
    uint32_t missing = 0;
    replay_version(CLUSTER_VERSION_NEWEST, &recorded, &t);
    for (uint32_t i = 0; (cmd = command_at(i)) != NULL; i++) {
        if (cmd->exec != NULL && !t.executed[i]) {
            print_error("%s is not in the log: add it to commands.txt, and record the log with REWRITE=1\n", cmd->name);
            missing++;
        }
    }
    buf_fini(&recorded);
    buf_fini(&t.text);
    assert_int_equal(missing, 0);
}

static int record_if_asked(void **state)
{
    const char *rewrite = getenv("REWRITE");
    (void)state;
    if (rewrite != NULL && strcmp(rewrite, "1") == 0) {
        record();
    }
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_recorded_log_applies_as_recorded),
        cmocka_unit_test(the_newest_log_has_every_command),
    };
    if (argc != 2) {
        fprintf(stderr, "usage: %s FOLDER\n", argv[0]);
        return 2;
    }
    folder = argv[1];
    return cmocka_run_group_tests_name("recorded_log", tests, record_if_asked, NULL);
}
