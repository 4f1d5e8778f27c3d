/* Fuzzes `synaxis restore`: the order and contents of a backup's records, and the parts of a PBFT backup. A restore
 * must end with a documented exit code. If it fails it must give a reason and leave no file behind, and if it succeeds
 * `synaxis inspect` must accept the backup too.
 *
 * The first byte has the flags below. Each record after it is a u8 enum backup_type and a record (fuzz_input.h).
 * In an archive, the records of the segments follow the end of the base.
 * The target adds the checksums and digests itself, because the fuzzer could not guess them.
 *
 * The linker replaces the data directory, the environment, the clock and random numbers with the __wrap_ functions
 * below (meson.build). */
#include "fuzz_input.h"

#include "communication/backup_codec.h"
#include "communication/compressed_record.h"
#include "io/offline/archive_replay.h"
#include "io/offline/data_owner.h"
#include "io/offline/reseed_common.h"
#include "io/offline/restore_backup.h"
#include "io/server.h"
#include "io/startup/store_backend.h"
#include "storage/embedded/embedded.h"
#include "storage/embedded/files_mem.h"
#include "utils/config.h"
#include "utils/crc32c.h"
#include "utils/prng.h"

#include <sys/random.h>
#include <sysexits.h>
#include <unistd.h>

/* The time of the restore, in Unix seconds. It is later than the backups in the corpus. */
enum { NOW_S = 1830000000 };
enum { IS_PBFT = 1, IS_ARCHIVE = 2, ADDS_SHARDS = 4 };
enum { SEGMENTS_MAX = 8, EXIT_USAGE = 2, DIGEST_BYTES = crypto_hash_sha256_BYTES };

static struct files_mem *directory;
static struct prng random_numbers;

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The linker's --wrap prescribes these names.
__typeof__(server_settings) __wrap_server_settings;
__typeof__(store_backend_open) __wrap_store_backend_open;
__typeof__(store_backend_close) __wrap_store_backend_close;
__typeof__(data_owner_assign) __wrap_data_owner_assign;
__typeof__(reseed_wall_ms) __wrap_reseed_wall_ms;
__typeof__(getrandom) __wrap_getrandom;

bool __wrap_server_settings(int argc, char *const *argv, struct config *c, struct buf *error)
{
    struct config_input in = {.argc = argc, .argv = argv, .env = (char *[]){NULL}, .host_name = "db1"};
    syn_assert(config_load(c, &in, error));
    return true;
}

enum store_status __wrap_store_backend_open(struct config *c, uint64_t token, enum store_backend_phase phase,
                                            struct store_backend *out, struct buf *error)
{
    (void)c, (void)token, (void)error;
    *out = (struct store_backend){.phase = phase, .files = files_mem_table(directory)};
    out->location = embedded_location(&out->files);
    return STORE_OK;
}

void __wrap_store_backend_close(struct store_backend *p)
{
    (void)p;
}

void __wrap_data_owner_assign(const struct config *c, const char *old, int n, char *const *settings)
{
    (void)c, (void)old, (void)n, (void)settings;
}

uint64_t __wrap_reseed_wall_ms(void)
{
    return NOW_S * UINT64_C(1000);
}

ssize_t __wrap_getrandom(void *out, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++) {
        ((uint8_t *)out)[i] = (uint8_t)prng_u64(&random_numbers);
    }
    return (ssize_t)len;
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)

/* In a PBFT backup a group's first data record is its manifest. This stores the digests of the following ones in it. */
static void fill_manifests(struct buf *records)
{
    struct reader manifest = reader_of(SLICE_LIT(""));
    bool is_manifest = false;
    for (struct reader r = reader_of(buf_slice(records)); r.ok && reader_left(&r) > 0;) {
        uint8_t type = reader_u8(&r);
        slice_t payload = take_record(&r);
        if (type == BACKUP_DATA && is_manifest) {
            manifest = reader_of(payload);
            reader_take(&manifest, DIGEST_BYTES);
        } else if (type == BACKUP_DATA && payload.len > 0 && manifest.ok && reader_left(&manifest) >= DIGEST_BYTES) {
            size_t at = (size_t)(reader_take(&manifest, DIGEST_BYTES).ptr - records->ptr);
            crypto_hash_sha256(records->ptr + at, payload.ptr, payload.len);
        }
        is_manifest = type == BACKUP_GROUP;
    }
}

static void put_record(struct buf *out, uint8_t type, slice_t payload)
{
    size_t at = out->len;
    buf_put_u8(out, type);
    buf_put_bytes(out, payload);
    buf_put_u32(out, crc32c(0, out->ptr + at, out->len - at));
}

/* Returns the records that follow the base of an archive. */
static slice_t encode_backup(slice_t records, bool is_base, struct buf *out)
{
    struct backup_digest digest;
    backup_digest_begin(&digest);
    for (struct reader r = reader_of(records); r.ok && reader_left(&r) > 0;) {
        uint8_t type = reader_u8(&r);
        slice_t payload = take_record(&r);
        if (type == BACKUP_END) {
            struct reader fields = reader_of(payload);
            backup_put(out, &(struct backup_record){.type = BACKUP_END, .wall_ms = reader_u64(&fields)}, &digest);
            if (is_base) {
                return slice_of(r.p, reader_left(&r));
            }
            continue;
        }
        struct buf record = {0};
        put_record(&record, type, payload);
        buf_append_slice(out, buf_slice(&record));
        compressed_record_unpack(&record, BACKUP_DATA, BACKUP_DATA_MAX);
        crypto_hash_sha256_update(&digest.state, record.ptr, record.len);
        buf_fini(&record);
    }
    return SLICE_LIT("");
}

static void restore(const char *path, uint8_t flags)
{
    bool is_pbft = flags & IS_PBFT;
    char *settings[] = {"--node-id", "n1", "--cluster-nodes",
                        "n1@127.0.0.1:1,n2@127.0.0.1:2,n3@127.0.0.1:3,n4@127.0.0.1:4"};
    struct buf report = {0}, error = {0};
    directory = files_mem_new();
    prng_init(&random_numbers, 1);
    struct restore_options options = {.source = path,
                                      .settings = settings,
                                      .n_settings = COUNT(settings),
                                      .every_node = is_pbft,
                                      .cluster_time = is_pbft ? NOW_S : 0,
                                      .shards = flags & ADDS_SHARDS ? 2 : 0};
    int code = restore_backup(&options, &report, &error);
    if (code == 0) {
        syn_assert(files_mem_size(directory, "IDENTITY") > 0 && files_mem_all_durable(directory));
        syn_assert(flags & IS_ARCHIVE || inspect_backup(path, &report, &error) == 0);
    } else {
        syn_assert(code == EXIT_USAGE || code == EX_DATAERR || code == EX_IOERR);
        syn_assert(error.len > 0 && files_mem_name(directory, 0) == NULL);
    }
    files_mem_free(directory);
    buf_fini(&report);
    buf_fini(&error);
}

/* Writes an archive whose segments are numbered from 1, and inspects and restores it. */
static void restore_archive(slice_t base, slice_t records, uint8_t flags)
{
    char path[] = "/tmp/synaxis-fuzz-XXXXXX", name[ARCHIVE_NAME_BYTES];
    struct archive_file file = {ARCHIVE_BASE, 1, 1};
    struct archive_listing files;
    struct buf segment = {0}, report = {0};
    syn_assert(mkdtemp(path) != NULL);
    archive_name(&file, name);
    write_file(path, name, base);
    for (struct reader r = reader_of(records); r.ok && reader_left(&r) > 0 && file.segment <= SEGMENTS_MAX;) {
        uint8_t type = reader_u8(&r);
        put_record(&segment, type, take_record(&r));
        if (type == ARCHIVE_RECORD_END || reader_left(&r) == 0) {
            file.kind = type == ARCHIVE_RECORD_END ? ARCHIVE_SEGMENT : ARCHIVE_OPEN_SEGMENT;
            archive_name(&file, name);
            write_file(path, name, buf_slice(&segment));
            buf_clear(&segment);
            file.segment++;
        }
    }
    syn_assert(archive_list(path, &files, &report));
    inspect_archive(path, &files, &report);
    restore(path, flags);
    remove_directory(path);
    free(files.bases);
    buf_fini(&segment);
    buf_fini(&report);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    uint8_t flags = data[0];
    struct buf records = {0}, file = {0};
    char path[MEMORY_FILE_PATH_BYTES];
    buf_append(&records, data + 1, size - 1);
    if (flags & IS_PBFT) {
        fill_manifests(&records);
    }
    slice_t segments = encode_backup(buf_slice(&records), flags & IS_ARCHIVE, &file);
    if (flags & IS_ARCHIVE) {
        restore_archive(buf_slice(&file), segments, flags);
    } else {
        int fd = memory_file(buf_slice(&file), path);
        restore(path, flags);
        close(fd);
    }
    buf_fini(&records);
    buf_fini(&file);
    return 0;
}
