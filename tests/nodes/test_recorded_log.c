/* Applies a log that was recorded at a cluster version, and compares every reply and digest with the recording.
 * Replicas execute the arguments of commands, so any difference would make a replica of this program diverge from one
 * of the release that recorded the log (docs/internals/engine.md).
 *
 * Usage: test_recorded_log FOLDER. The folder has a file version-N.log for each cluster version with the engine. With
 * the environment variable REWRITE=1, the test first records the log of the newest version from the folder's
 * commands.txt. That is allowed only until the version is released.
 *
 * Its subfolders hold scenarios that a release has recorded, with "test_recorded_log --record SCENARIO.txt". The
 * folder's README.md describes them. */
#include "one_node.h"

#include "lua/scripts.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/replica/apply.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/node_state.h"

#include <glob.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { PATH_BYTES = 1024, ROWS_MAX = 1024, PIPELINE_MS = 50, RUN_BYTES_MIN = 8, RECEIPTS_MAX = 64, RECEIPT_BYTES = 96 };

static const char *folder;
static struct one_node o;

/* The commands from which a log is recorded, and the version at which that is done. */
static struct scenario {
    struct buf text; /* It ends with a NUL. */
    uint32_t version;
    bool is_of_release; /* Its logs abbreviate runs of equal bytes, and also show what follows a result's body. */
} scenario;

/* What the replay of a log produces. Only its "entry" and "group" lines are input. */
struct transcript {
    struct buf text;
    bool executed[ROWS_MAX]; /* by the index of the row */
};

static void read_file(const char *path, struct buf *out)
{
    FILE *f = fopen(path, "rb");
    char chunk[4096];
    if (f == NULL) {
        fail_msg("cannot open %s: see the README.md in its folder", path);
        return;
    }
    for (size_t n; (n = fread(chunk, 1, sizeof chunk, f)) > 0;) {
        buf_append(out, chunk, n);
    }
    fclose(f);
}

static void write_file(const char *path, slice_t content)
{
    FILE *f = fopen(path, "wb");
    assert_non_null(f);
    assert_int_equal(fwrite(content.ptr, 1, content.len, f), content.len);
    assert_int_equal(fclose(f), 0);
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

/* Returns how many equal bytes begin at the offset `at`, or 1 if they are not to be abbreviated. */
static size_t run_length(slice_t bytes, size_t at)
{
    size_t end = at + 1;
    while (scenario.is_of_release && end < bytes.len && bytes.ptr[end] == bytes.ptr[at]) {
        end++;
    }
    return end - at >= RUN_BYTES_MIN ? end - at : 1;
}

/* Appends a line with the label and the bytes. A byte that is followed by {N} occurs N times. */
static void put_hex(struct buf *out, const char *label, slice_t bytes)
{
    buf_append_str(out, label);
    for (size_t i = 0, run; i < bytes.len; i += run) {
        run = run_length(bytes, i);
        buf_printf(out, "%02x", bytes.ptr[i]);
        if (run > 1) {
            buf_printf(out, "{%zu}", run);
        }
    }
    buf_put_u8(out, '\n');
}

/* Appends the bytes of a line that put_hex() has written, without its label. */
static void get_hex(slice_t text, struct buf *out)
{
    for (const char *at = (const char *)text.ptr, *end = at + text.len; at + 1 < end;) {
        const char digits[] = {at[0], at[1], '\0'};
        size_t run = 1;
        at += 2;
        if (at < end && *at == '{') {
            run = strtoul(at + 1, NULL, 10);
            at = strchr(at, '}') + 1;
        }
        memset(buf_reserve(out, run), (int)strtoul(digits, NULL, 16), run);
        out->len += run;
    }
}

/* Appends a space and the bytes. A RESP line ending becomes |, and other special bytes become \xNN. */
static void put_escaped(struct buf *out, slice_t bytes)
{
    buf_put_u8(out, ' ');
    for (size_t i = 0, run; i < bytes.len; i += run) {
        uint8_t c = bytes.ptr[i];
        run = run_length(bytes, i);
        if (c == '\r' && i + 1 < bytes.len && bytes.ptr[i + 1] == '\n') {
            buf_put_u8(out, '|');
            i++;
        } else {
            buf_printf(out, c < ' ' || c > '~' || c == '|' || c == '\\' ? "\\x%02x" : "%c", c);
        }
        if (run > 1) {
            buf_printf(out, "{%zu}", run);
        }
    }
}

/* --- Scenarios */

static void load_scenario(const char *path, bool is_of_release)
{
    buf_clear(&scenario.text);
    read_file(path, &scenario.text);
    buf_put_u8(&scenario.text, '\0');
    scenario.is_of_release = is_of_release;
}

/* Returns the value in the scenario's line "option NAME VALUE", up to the end of the scenario, or else `fallback`. */
static const char *option(const char *name, const char *fallback)
{
    char prefix[64];
    int len = snprintf(prefix, sizeof prefix, "\noption %s ", name);
    const char *line = strstr((const char *)scenario.text.ptr, prefix);
    return line != NULL ? line + len : fallback;
}

static void apply_options(struct node_options *options)
{
    const char *layout = option("layout", NULL);
    options->version_max = options->n_members == 1 ? scenario.version : 0; /* Only the recording node is alone. */
    options->groups = (uint32_t)strtoul(option("groups", "1"), NULL, 10);
    options->cache_memory_bytes = strtoull(option("memory", "262144"), NULL, 10);
    options->work_ceiling_ms = (uint32_t)strtoul(option("work-ceiling", "0"), NULL, 10);
    options->cache_back = strtoul(option("write-back", "0"), NULL, 10) != 0;
    options->pops_aside = strtoul(option("pops-aside", "0"), NULL, 10) != 0;
    options->log_bytes_least = 1u << 30; /* A snapshot would remove entries before they are recorded. */
    if (layout != NULL) {
        snprintf(options->creation_settings, sizeof options->creation_settings, "NODE_TYPES=%.*s\n",
                 (int)strcspn(layout, "\n"), layout);
    }
}

/* Loads the scenario NAME.txt of a release. For each of its versions N, calls `use` with the path NAME-N.log. */
static void for_each_version(const char *path, void (*use)(const char *log_path))
{
    char log_path[PATH_BYTES], *rest;
    load_scenario(path, true);
    const char *versions = option("versions", NULL);
    assert_non_null(versions);
    for (; *versions != '\n'; versions = rest) {
        scenario.version = (uint32_t)strtoul(versions, &rest, 10);
        assert_in_range(scenario.version, FEATURE_ENGINE, CLUSTER_VERSION_NEWEST);
        snprintf(log_path, sizeof log_path, "%.*s-%u.log", (int)(strlen(path) - strlen(".txt")), path,
                 scenario.version);
        use(log_path);
    }
}

/* Loads commands.txt, and returns the path of its log at this version in `path`. */
static void load_commands(uint32_t version, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/commands.txt", folder);
    load_scenario(path, false);
    scenario.version = version;
    snprintf(path, PATH_BYTES, "%s/version-%u.log", folder, version);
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
        const uint8_t *body_end = result.body.ptr + result.body.len;
        if (scenario.is_of_release && results.p > body_end) {
            buf_append_str(&t->text, "\n+");
            put_escaped(&t->text, slice_of(body_end, (size_t)(results.p - body_end)));
        }
        buf_put_u8(&t->text, '\n');
    }
}

static void put_snapshot(struct transcript *t, uint32_t group)
{
    uint8_t snapshot[NODE_DIGEST_BYTES];
    assert_true(node_snapshot_digest(o.node, group, snapshot));
    put_hex(&t->text, "snapshot ", slice_of(snapshot, sizeof snapshot));
}

/* Applies the "entry" lines of `log` on a node that takes no part in any cluster. A line "group" begins the entries of
 * the next group. */
static void replay(slice_t log, struct transcript *t)
{
    struct buf entry = {0};
    uint32_t group = 0;
    one_options = apply_options;
    one_start(&o, 3);
    for (uint32_t i = 0; i < o.options.groups; i++) {
        group_host_machines(o.node, &o.node->groups[i]);
        o.node->groups[i].hosted = true;
    }
    node_observe(o.node, &(struct node_observer){.arg = t, .on_output = put_batch});
    for (uint64_t index = 1; log.len > 0;) {
        slice_t line = next_line(&log);
        if (starts_with(line, "group ")) {
            put_snapshot(t, group++);
            assert_true(group < o.options.groups);
            buf_printf(&t->text, "\ngroup %u\n", group);
            index = 1;
        } else if (starts_with(line, "entry ")) {
            buf_clear(&entry);
            get_hex(slice_of(line.ptr + strlen("entry "), line.len - strlen("entry ")), &entry);
            put_hex(&t->text, "entry ", buf_slice(&entry));
            group_replay(o.node, &o.node->groups[group], index++, buf_slice(&entry));
            buf_printf(&t->text, "digest %016llx\n\n", (unsigned long long)node_digest(o.node, group));
        }
    }
    put_snapshot(t, group);
    one_stop(&o);
    buf_fini(&entry);
}

/* --- Recording */

/* This script executes the "call" lines, which are its arguments. It repeats in two steps, which is faster. */
static const char CALLER[] =
    "local t, id = {} for i, line in ipairs(ARGV) do local a = {} for w in line:gmatch('%S+') do "
    "local c, n = w:match('^(.)%*(%d+)$') "
    "a[#a + 1] = c and c:rep(100):rep(n / 100) .. c:rep(n % 100) or w == '@' and id or w end "
    "t[i] = redis.pcall(unpack(a)) id = a[1] == 'LOCK.ACQUIRE' and t[i][2] or id end return t";

struct recorder {
    struct buf pipeline; /* the current paragraph, as the client will send it */
    struct buf calls;    /* the latest consecutive "call" lines, as RESP strings */
    uint32_t n_calls, n_receipts;
    conn_id_t newest_client;
    char receipts[RECEIPTS_MAX][RECEIPT_BYTES];
};

/* A pipeline begins with a write, so that its reads go into the log too. */
static struct buf *pipeline_of(struct recorder *r)
{
    buf_append_str(&r->pipeline, r->pipeline.len == 0 ? "DEL -\r\n" : "");
    return &r->pipeline;
}

static void end_calls(struct recorder *r)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    if (r->n_calls > 0) {
        script_sha(slice_str(CALLER), sha);
        buf_printf(pipeline_of(r), "*%u\r\n$7\r\nEVALSHA\r\n$40\r\n%s\r\n$1\r\n0\r\n", r->n_calls + 3, sha);
        buf_append_slice(&r->pipeline, buf_slice(&r->calls));
        buf_clear(&r->calls);
        r->n_calls = 0;
    }
}

/* Appends a command in RESP. A word such as x*100 stands for that many copies of its first character. */
static void put_long_command(struct buf *out, char *words)
{
    struct buf arguments = {0};
    uint32_t count = 0;
    for (char *rest, *word = strtok_r(words, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest), count++) {
        size_t copies = word[1] == '*' ? strtoul(word + 2, NULL, 10) : 0;
        buf_printf(&arguments, "$%zu\r\n%s", copies > 0 ? copies : strlen(word), copies > 0 ? "" : word);
        memset(buf_reserve(&arguments, copies), word[0], copies);
        arguments.len += copies;
        buf_append_str(&arguments, "\r\n");
    }
    buf_printf(out, "*%u\r\n", count);
    buf_append_slice(out, buf_slice(&arguments));
    buf_fini(&arguments);
}

/* Sends the paragraph, and keeps the receipts in its replies. */
static void send_pipeline(struct recorder *r)
{
    static const char FIELD[] = "\nreceipt\r\n";
    buf_put_u8(&r->pipeline, '\0');
    one_send(&o, 1, (const char *)r->pipeline.ptr);
    one_run(&o, PIPELINE_MS);
    for (const char *at = one_take(&o, 1); (at = strstr(at, FIELD)) != NULL;) {
        at = strchr(at + strlen(FIELD), '\n') + 1;
        assert_true(r->n_receipts < RECEIPTS_MAX);
        snprintf(r->receipts[r->n_receipts++], RECEIPT_BYTES, "%.*s", (int)strcspn(at, "\r"), at);
    }
    buf_clear(&r->pipeline);
}

/* Copies a line to `out` as a string, and replaces each <N> with the Nth receipt. */
static void fill_in_receipts(const struct recorder *r, slice_t line, struct buf *out)
{
    buf_clear(out);
    for (const char *at = (const char *)line.ptr, *end = at + line.len; at < end; at++) {
        if (at[0] == '<' && at[1] >= '1' && at[1] <= '9') {
            unsigned long number = strtoul(at + 1, NULL, 10);
            assert_in_range(number, 1, r->n_receipts);
            buf_append_str(out, r->receipts[number - 1]);
            at = strchr(at, '>');
        } else {
            buf_put_u8(out, (uint8_t)*at);
        }
    }
    buf_put_u8(out, '\0');
}

/* Proposes a level for one database, as a leader does that has measured it. The node soon corrects it. */
static void propose_level(const char *arguments)
{
    char *rest = strchr(arguments, ' ');
    unsigned long db = strtoul(rest, &rest, 10), level = strtoul(rest, NULL, 10);
    struct tenant_levels levels = {0};
    uint8_t op[1 + sizeof levels] = {SERVICE_LEVELS};
    uint64_t index;
    assert_true(db < DATABASES);
    (starts_with(slice_str(arguments), "disk ")    ? levels.disk
     : starts_with(slice_str(arguments), "locks ") ? levels.locks
                                                   : levels.queues)[db] = (uint8_t)level;
    memcpy(op + 1, &levels, sizeof levels);
    assert_int_equal(group_propose(o.node, &o.node->groups[0], slice_of(op, sizeof op), &index), PROPOSE_OK);
}

static void send_from_new_client(struct recorder *r, const char *command)
{
    buf_printf(&r->pipeline, "%s\r\n%c", command, 0);
    one_open(&o, ++r->newest_client, DOOR_RESP);
    one_send(&o, r->newest_client, (const char *)r->pipeline.ptr);
    buf_clear(&r->pipeline);
}

static void send_line(struct recorder *r, char *text)
{
    slice_t line = slice_str(text);
    char *rest = strchr(text, ' ') != NULL ? strchr(text, ' ') + 1 : text;
    if (starts_with(line, "call ")) {
        buf_printf(&r->calls, "$%zu\r\n%s\r\n", strlen(rest), rest);
        r->n_calls++;
        return;
    }
    end_calls(r);
    if (starts_with(line, "wait ")) {
        one_run(&o, strtoull(rest, NULL, 10));
    } else if (starts_with(line, "block ")) {
        send_from_new_client(r, rest);
    } else if (starts_with(line, "stall ")) {
        o.stuck = r->newest_client + 1;
        send_from_new_client(r, rest);
    } else if (starts_with(line, "leave ")) {
        o.slow_disk = true; /* This keeps the command in flight. */
        send_from_new_client(r, rest);
        one_close(&o, r->newest_client);
        one_disk_catches_up(&o);
    } else if (starts_with(line, "level ")) {
        propose_level(rest);
    } else if (starts_with(line, "long ")) {
        put_long_command(pipeline_of(r), rest);
    } else if (line.len > 0 && text[0] != '#' && !starts_with(line, "option ")) {
        buf_printf(pipeline_of(r), "%s\r\n", text);
    } else if (line.len == 0 && r->pipeline.len > 0) {
        send_pipeline(r);
    }
}

static void send_scenario(void)
{
    struct recorder r = {.newest_client = 1};
    struct buf line = {0};
    one_open(&o, 1, DOOR_RESP);
    if (strstr((const char *)scenario.text.ptr, "\ncall ") != NULL) {
        buf_printf(&r.pipeline, "SCRIPT LOAD \"%s\"\r\n", CALLER);
        send_pipeline(&r);
    }
    for (slice_t rest = slice_str((const char *)scenario.text.ptr); rest.len > 0 || r.pipeline.len + r.n_calls > 0;) {
        fill_in_receipts(&r, rest.len > 0 ? next_line(&rest) : SLICE_LIT(""), &line);
        send_line(&r, (char *)line.ptr);
    }
    buf_fini(&line);
    buf_fini(&r.pipeline);
    buf_fini(&r.calls);
}

/* Records the scenario, and writes the replay of its log, which must reach the digests of the recording node. */
static void record(const char *path)
{
    struct buf log = {0}, encoded = {0}, digests = {0};
    struct transcript t = {0};
    one_options = apply_options;
    one_start(&o, 1);
    send_scenario();
    for (uint32_t group = 0; group < o.options.groups; group++) {
        buf_append_str(&log, group > 0 ? "group \n" : "");
        for (uint64_t index = 1; index <= node_applied(o.node, group); index++) {
            struct entry e;
            assert_true(consensus_entry_at(o.node->groups[group].consensus, index, &e));
            buf_clear(&encoded);
            entry_encode(&encoded, e.term, e.type, e.payload);
            put_hex(&log, "entry ", buf_slice(&encoded));
        }
        buf_printf(&digests, "digest %016llx\n", (unsigned long long)node_digest(o.node, group));
    }
    one_stop(&o);
    buf_put_u8(&log, '\0');
    replay(slice_str((const char *)log.ptr), &t);
    for (slice_t rest = buf_slice(&digests); rest.len > 0;) {
        slice_t digest = next_line(&rest);
        assert_non_null(memmem(t.text.ptr, t.text.len, digest.ptr, digest.len));
    }
    write_file(path, buf_slice(&t.text));
    buf_fini(&log);
    buf_fini(&encoded);
    buf_fini(&digests);
    buf_fini(&t.text);
}

/* --- Tests */

static void replay_file(const char *path, struct buf *recorded, struct transcript *t)
{
    read_file(path, recorded);
    *buf_reserve(recorded, 1) = '\0';
    replay(buf_slice(recorded), t);
}

static void check_log(const char *path)
{
    struct buf recorded = {0};
    struct transcript t = {0};
    replay_file(path, &recorded, &t);
    slice_t expected = buf_slice(&recorded), got = buf_slice(&t.text);
    for (uint32_t line = 1; expected.len > 0 || got.len > 0; line++) {
        slice_t was = next_line(&expected), is = next_line(&got);
        if (!slice_eq(was, is)) {
            /* The lines can be longer than the messages of cmocka. */
            fprintf(stderr, "recorded: %.*s\n but got: %.*s\n", (int)was.len, was.ptr, (int)is.len, is.ptr);
            fail_msg("%s:%u differs. If its version is not released and the change is intended, record the log again "
                     "with REWRITE=1",
                     path, line);
        }
    }
    buf_fini(&recorded);
    buf_fini(&t.text);
}

static void every_recorded_log_applies_as_recorded(void **state)
{
    (void)state;
    for (uint32_t version = FEATURE_ENGINE; version <= CLUSTER_VERSION_NEWEST; version++) {
        char path[PATH_BYTES];
        load_commands(version, path);
        check_log(path);
    }
}

static void every_scenario_of_a_release_applies_as_recorded(void **state)
{
    (void)state;
    char pattern[PATH_BYTES];
    glob_t found;
    snprintf(pattern, sizeof pattern, "%s/*/*.txt", folder);
    assert_int_equal(glob(pattern, 0, NULL, &found), 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        for_each_version(found.gl_pathv[i], check_log);
    }
    globfree(&found);
}

static void the_newest_log_has_every_command(void **state)
{
    (void)state;
    struct buf recorded = {0};
    struct transcript t = {0};
    const struct command *cmd;
    uint32_t missing = 0;
    char path[PATH_BYTES];
    load_commands(CLUSTER_VERSION_NEWEST, path);
    replay_file(path, &recorded, &t);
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
        char path[PATH_BYTES];
        load_commands(CLUSTER_VERSION_NEWEST, path);
        record(path);
    }
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_recorded_log_applies_as_recorded),
        cmocka_unit_test(every_scenario_of_a_release_applies_as_recorded),
        cmocka_unit_test(the_newest_log_has_every_command),
    };
    if (argc == 3 && strcmp(argv[1], "--record") == 0) {
        for_each_version(argv[2], record);
        return 0;
    }
    if (argc != 2) {
        fprintf(stderr, "usage: %s FOLDER | --record SCENARIO.txt\n", argv[0]);
        return 2;
    }
    folder = argv[1];
    return cmocka_run_group_tests_name("recorded_log", tests, record_if_asked, NULL);
}
