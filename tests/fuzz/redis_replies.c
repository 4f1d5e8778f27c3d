/* Fuzzes how the Redis store reads the replies of Redis, and its witness file. A refused start must give a reason, no
 * operation may return an impossible result, and after a permanent failure no further command may reach Redis.
 *
 * The input is a record (fuzz_input.h) with the witness file, followed by the replies. Each reply is a u8 enum
 * redis_reply_kind, or NO_REPLY, and a record. The link to Redis is a fake, so no connection is opened. */
#include "fuzz_input.h"

#include "io/redis_witness.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum { NO_REPLY = REDIS_ERROR + 1, PAGE_BYTES = 256 * 1024, READ_BYTES = 64 };

struct fake_redis {
    struct reader replies;
    struct buf text; /* A copy of the last reply, so that AddressSanitizer notices a use after the next call. */
    uint32_t calls;
};

static bool call(void *ctx, unsigned lane, const slice_t *argv, size_t n, struct redis_reply *out)
{
    struct fake_redis *redis = ctx;
    (void)lane, (void)argv, (void)n;
    uint8_t kind = reader_u8(&redis->replies) % (NO_REPLY + 1);
    redis->calls++;
    buf_fini(&redis->text);
    buf_append_slice(&redis->text, take_record(&redis->replies));
    if (!redis->replies.ok || kind == NO_REPLY) {
        return false;
    }
    bool has_text = kind == REDIS_TEXT || kind == REDIS_ERROR;
    *out = (struct redis_reply){.kind = kind, .text = has_text ? buf_slice(&redis->text) : SLICE_NONE};
    return true;
}

static bool retry(void *ctx, unsigned lane)
{
    (void)lane;
    return ((struct fake_redis *)ctx)->replies.ok;
}

static const char *why(void *ctx, unsigned lane)
{
    (void)ctx, (void)lane;
    return "no reply";
}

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

static void use_files(const struct files *f, const struct fake_redis *redis)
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
    uint32_t calls = redis->calls;
    int result = f->unlink(f->ctx, "b");
    syn_assert(failure == 0 || (result == failure && redis->calls == calls && files_why(f, failure)[0] != '\0'));
    f->close(f->ctx, fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fake_redis redis = {.replies = reader_of(slice_of(data, size))};
    struct redis_link link = {.ctx = &redis, .call = call, .retry = retry, .why = why};
    struct redis_witness witness;
    struct redis_files_options options = {
        .prefix = SLICE_LIT("p"), .node_name = SLICE_LIT("n1"), .token = 1, .witness = &witness, .starting = true};
    struct buf warnings = {0}, error = {0};
    struct files files;
    open_witness(take_record(&redis.replies), &witness);
    enum store_status status = redis_files_open(&link, &options, &files, &warnings, &error);
    syn_assert((status == STORE_OK) == (error.len == 0));
    if (status == STORE_OK) {
        redis_files_set_starting(&files, false);
        use_files(&files, &redis);
        redis_files_close(&files);
    }
    redis_witness_close(&witness);
    buf_fini(&redis.text);
    buf_fini(&warnings);
    buf_fini(&error);
    return 0;
}
