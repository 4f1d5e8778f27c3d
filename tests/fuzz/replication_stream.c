/* Fuzzes how `synaxis import --follow` translates the commands that a Redis master sends to its replicas. Every command
 * for the target must have a name and go to a database that exists, and an import that stops must give a reason.
 *
 * The first byte has the flags below, and the other bytes are commands, in RESP or inline.
 *
 * The linker replaces the batch and the connections with the __wrap_ functions below (meson.build), so no connection is
 * opened. */
#include "fuzz_input.h"

#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/import/follow/doubted_keys.h"
#include "cli/import/follow/held_ttls.h"
#include "cli/import/follow/replay.h"
#include "cli/import/follow/write_batch.h"
#include "communication/resp.h"

enum { ONE_DATABASE = 1, ONLY_SOME_KEYS = 2, TARGET_IS_SHARDED = 4 };
enum { SHARDS = 2, ARRIVED_MS = 1000, ARGUMENTS_MAX = 1024, INPUT_BYTES_MAX = 65536 };

/* A lane keeps the last command that it was given. Copying the arguments shows the sanitizer whether they are valid. */
struct lane {
    struct buf command;
};

static struct lane lanes[DATABASES][SHARDS];
static bool is_sharded;

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The linker's --wrap prescribes these names.
__typeof__(write_batch_lane) __wrap_write_batch_lane;
__typeof__(write_batch_server) __wrap_write_batch_server;
__typeof__(lane_add) __wrap_lane_add;
__typeof__(write_batch_count_slow_command) __wrap_write_batch_count_slow_command;
__typeof__(write_batch_commit) __wrap_write_batch_commit;
__typeof__(write_batch_empty_database) __wrap_write_batch_empty_database;
__typeof__(import_select) __wrap_import_select;
__typeof__(import_copy) __wrap_import_copy;

struct lane *__wrap_write_batch_lane(struct write_batch *b, uint32_t database, slice_t key)
{
    (void)b;
    syn_assert(database < DATABASES);
    return &lanes[database][is_sharded && database == 0 ? key.len % SHARDS : 0];
}

struct import_server *__wrap_write_batch_server(struct write_batch *b, uint32_t database)
{
    (void)b;
    syn_assert(database < DATABASES);
    return NULL;
}

void __wrap_lane_add(struct lane *lane, const slice_t *argv, uint32_t argc)
{
    syn_assert(argc > 1);
    buf_clear(&lane->command);
    for (uint32_t i = 0; i < argc; i++) {
        buf_append_slice(&lane->command, argv[i]);
    }
}

void __wrap_write_batch_count_slow_command(struct write_batch *b)
{
    (void)b;
}

bool __wrap_write_batch_commit(struct write_batch *b)
{
    (void)b;
    return true;
}

void __wrap_write_batch_empty_database(struct write_batch *b, uint32_t database)
{
    (void)b;
    syn_assert(database < DATABASES);
}

void __wrap_import_select(struct import_server *s, uint32_t database)
{
    (void)s;
    syn_assert(database < DATABASES);
}

void __wrap_import_copy(struct import *im, struct import_key **keys, uint32_t n)
{
    (void)im;
    for (uint32_t i = 0; i < n; i++) {
        keys[i]->state = STATE_COPIED;
    }
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)

static void replay_all(struct import *im, slice_t stream)
{
    static const struct resp_limits LIMITS = {.args_max = ARGUMENTS_MAX,
                                              .bulk_bytes_max = INPUT_BYTES_MAX,
                                              .inline_bytes_max = INPUT_BYTES_MAX,
                                              .command_bytes_max = INPUT_BYTES_MAX};
    struct replay replay = {.im = im, .arrived_ms = ARRIVED_MS};
    struct resp_parser parser;
    const char *reason = NULL;
    size_t used = 0;
    resp_parser_init(&parser, &LIMITS);
    while (stream.len > 0 && !import_stopped(&im->report) && resp_parse(&parser, stream, &used, &reason) == RESP_OK) {
        if (parser.argc > 0) {
            replay_command(&replay, parser.argv, parser.argc);
        }
        stream = slice_of(stream.ptr + used, stream.len - used);
    }
    resp_parser_fini(&parser);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct cli_command IMPORT = {.path = "import"};
    if (size == 0) {
        return 0;
    }
    char *messages = NULL;
    size_t messages_len = 0;
    struct cli c = {.command = &IMPORT, .err = open_memstream(&messages, &messages_len)};
    cli_options_init(&c.opt);
    c.opt.match = (struct cli_list){{"[a-m]*"}, data[0] & ONLY_SOME_KEYS ? 1 : 0};
    is_sharded = data[0] & TARGET_IS_SHARDED;
    struct import *im = import_new(&c);
    im->seed = 0;
    memset(im->owns, true, sizeof im->owns); /* There is no target whose keys could be counted. */
    if (data[0] & ONE_DATABASE) {
        im->source_database = 0;
        im->target_database = 1;
    }
    im->held = held_ttls_new(im);
    im->doubted = doubted_keys_new(im);
    doubted_keys_add(im->doubted, (uint32_t)import_target_database(im, 0), SLICE_LIT("a"));
    replay_all(im, slice_of(data + 1, size - 1));
    fclose(c.err);
    syn_assert(!import_stopped(&im->report) || messages_len > 0);
    held_ttls_free(im->held);
    doubted_keys_free(im->doubted);
    import_free(im);
    free(messages);
    return 0;
}
