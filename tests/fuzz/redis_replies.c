/* Fuzzes how the Redis store and its link read the replies that hiredis returns, and the witness file. A refused start
 * must give a reason, no operation may return an impossible result, and after a permanent failure no further command
 * may reach Redis.
 *
 * The input is a record (fuzz_input.h) with the witness file, followed by the replies. Each reply is a u8 index into
 * REPLY_TYPES and a record, which for an array contains further replies. The commands that set up a connection succeed,
 * unless the index of the next reply has the bit ANSWERS_SETUP.
 *
 * The linker replaces hiredis' connections and the pause between attempts with the __wrap_ functions below
 * (meson.build), so no connection is opened. */
#include "fuzz_input.h"

#include "io/redis_store/redis_link.h"
#include "io/redis_store/redis_witness.h"

#include <errno.h>
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { NO_REPLY = 0, ANSWERS_SETUP = 0x80, ELEMENTS_MAX = 16, DEPTH_MAX = 3 };
enum { PAGE_BYTES = 256 * 1024, READ_BYTES = 64 };

/* The corpus refers to these by position, so add new ones at the end. */
static const int REPLY_TYPES[] = {
    REDIS_REPLY_NIL, REDIS_REPLY_STRING, REDIS_REPLY_INTEGER, REDIS_REPLY_ERROR,
    NO_REPLY,        REDIS_REPLY_STATUS, REDIS_REPLY_ARRAY,
#if HIREDIS_MAJOR >= 1
    REDIS_REPLY_MAP, REDIS_REPLY_BOOL,   REDIS_REPLY_VERB,
#endif
};

static struct fake_redis {
    struct redis_link link;
    struct reader replies;
    uint32_t calls;
} redis;

/* Builds a reply as hiredis' parser does. Returns NULL for NO_REPLY, and at the end of the input. */
static redisReply *take_reply(struct reader *r, int depth)
{
    int type = REPLY_TYPES[reader_u8(r) % ANSWERS_SETUP % COUNT(REPLY_TYPES)];
    slice_t record = take_record(r);
    if (!r->ok || type == NO_REPLY || depth == DEPTH_MAX) {
        return NULL;
    }
    bool has_elements = type == REDIS_REPLY_ARRAY, has_number = type == REDIS_REPLY_INTEGER;
#if HIREDIS_MAJOR >= 1
    has_elements = has_elements || type == REDIS_REPLY_MAP;
    has_number = has_number || type == REDIS_REPLY_BOOL;
#endif
    struct reader contents = reader_of(record);
    redisReply *reply = xcalloc(1, sizeof *reply);
    reply->type = type;
    if (has_elements) {
        reply->element = xcalloc(ELEMENTS_MAX, sizeof(redisReply *));
        for (redisReply *e; reply->elements < ELEMENTS_MAX && (e = take_reply(&contents, depth + 1)) != NULL;) {
            reply->element[reply->elements++] = e;
        }
    } else if (has_number) {
        reply->integer = (long long)reader_u64(&contents);
    } else if (type != REDIS_REPLY_NIL) {
        reply->str = copy_text(record);
        reply->len = record.len;
    }
    return reply;
}

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The linker's --wrap prescribes these names.
__typeof__(redisConnectUnixWithTimeout) __wrap_redisConnectUnixWithTimeout;
__typeof__(redisSetTimeout) __wrap_redisSetTimeout;
__typeof__(redisCommandArgv) __wrap_redisCommandArgv;
__typeof__(redisFree) __wrap_redisFree;
__typeof__(nanosleep) __wrap_nanosleep;

redisContext *__wrap_redisConnectUnixWithTimeout(const char *path, const struct timeval tv)
{
    (void)path, (void)tv;
    redisContext *c = xcalloc(1, sizeof *c);
    c->fd = -1;
    return c;
}

int __wrap_redisSetTimeout(redisContext *c, const struct timeval tv)
{
    (void)c, (void)tv;
    return REDIS_OK;
}

/* Once the replies are used up, the link stops retrying. */
void *__wrap_redisCommandArgv(redisContext *c, int argc, const char **argv, const size_t *argvlen)
{
    (void)argc, (void)argv;
    bool is_setup = argvlen == NULL; /* The link passes lengths with all other commands. */
    redis.calls++;
    if (is_setup && (reader_left(&redis.replies) == 0 || redis.replies.p[0] < ANSWERS_SETUP)) {
        struct reader ok = reader_of(SLICE_LIT("\1\2\0OK"));
        return take_reply(&ok, 0);
    }
    redisReply *reply = take_reply(&redis.replies, 0);
    c->err = reply == NULL ? REDIS_ERR_EOF : 0;
    redis_link_set_retry_policy(&redis.link, redis.replies.ok ? REDIS_RETRY_FOREVER : REDIS_RETRY_NEVER);
    return reply;
}

void __wrap_redisFree(redisContext *c)
{
    free(c);
}

int __wrap_nanosleep(const struct timespec *t, struct timespec *left)
{
    (void)t, (void)left;
    return 0;
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)

/* Opens a witness file with the given contents. The file has no name once this returns. */
static void open_witness(slice_t contents, struct redis_witness *out)
{
    char directory[] = "/tmp/synaxis-fuzz-XXXXXX", path[64];
    syn_assert(mkdtemp(directory) != NULL);
    write_file(directory, "redis-n1.witness", contents);
    syn_assert(redis_witness_open(directory, "n1", out) == 0);
    snprintf(path, sizeof path, "%s/redis-n1.witness", directory);
    syn_assert(unlink(path) == 0 && rmdir(directory) == 0);
}

static void check_name(void *arg, const char *name)
{
    struct buf *last = arg;
    syn_assert(last->len == 0 || strcmp((const char *)last->ptr, name) <= 0);
    buf_clear(last);
    buf_append(last, name, strlen(name) + 1);
}

/* Checks that a result is a count up to `max`, or one of the errors that redis_session_run documents. */
static void check_result(int64_t result, int64_t max)
{
    syn_assert(result <= max);
    syn_assert(result >= 0 || result == -ENOENT || result == -ENOSPC || result == -EIO || result == -ESTALE ||
               result == -ENOTRECOVERABLE);
}

static void use_files(const struct files *f)
{
    uint8_t bytes[READ_BYTES] = {0};
    struct buf last_name = {0};
    check_result(f->list(f->ctx, check_name, &last_name), 0);
    buf_fini(&last_name);
    f->room(f->ctx);
    int fd = f->open(f->ctx, "a", true);
    check_result(fd, 0);
    if (fd < 0) {
        return;
    }
    check_result(f->size(f->ctx, fd), INT64_MAX);
    check_result(f->pread(f->ctx, fd, bytes, sizeof bytes, 0), sizeof bytes);
    check_result(f->pread(f->ctx, fd, bytes, sizeof bytes, PAGE_BYTES - READ_BYTES / 2), sizeof bytes);
    check_result(f->pwrite(f->ctx, fd, bytes, sizeof bytes, 0), sizeof bytes);
    check_result(f->truncate(f->ctx, fd, 1), 0);
    check_result(f->rename(f->ctx, "a", "b"), 0);
    check_result(f->sync_dir(f->ctx), 0);
    int failure = f->sync(f->ctx, fd);
    uint32_t calls = redis.calls;
    int result = f->unlink(f->ctx, "b");
    syn_assert(failure == 0 || (result == failure && redis.calls == calls && files_why(f, failure)[0] != '\0'));
    f->close(f->ctx, fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct redis_url URL = {.host = "/dev/null", .user = "u", .password = "p", .database = 1};
    redis = (struct fake_redis){.replies = reader_of(slice_of(data, size))};
    redis_link_open(&URL, "n1", &redis.link);
    struct redis_witness witness;
    struct redis_files_options options = {
        .prefix = SLICE_LIT("p"), .node_name = SLICE_LIT("n1"), .token = 1, .witness = &witness, .starting = true};
    struct buf warnings = {0}, error = {0};
    struct files files;
    open_witness(take_record(&redis.replies), &witness);
    enum store_status status = redis_files_open(&redis.link, &options, &files, &warnings, &error);
    syn_assert((status == STORE_OK) == (error.len == 0));
    if (status == STORE_OK) {
        redis_files_set_starting(&files, false);
        use_files(&files);
        redis_files_close(&files);
    }
    redis_witness_close(&witness);
    redis_link_close(&redis.link);
    buf_fini(&warnings);
    buf_fini(&error);
    return 0;
}
