/* Fuzzes the parsers of stored data that lie behind a checksum, our handling of TLS certificates and handshakes, and
 * the decoders that scripts can call. The first byte selects the parser (CASES). The target adds the checksums itself,
 * because the fuzzer could not guess them. */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "communication/archive_codec.h"
#include "communication/backup_codec.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/log/queue_log_internal.h"
#include "nodes/queue_node/log/queue_log_verify.h"
#include "nodes/queue_node/machine/message.h"
#include "scripts/fake_host.h"
#include "storage/embedded/cluster_meta_file.h"
#include "storage/embedded/files_mem.h"
#include "storage/embedded/identity.h"
#include "tls/cert_generate.h"
#include "tls/tls.h"
#include "tls/tls_context.h"
#include "utils/crc32c.h"

#include <openssl/pem.h>

static void append_checksum(struct buf *b)
{
    buf_put_u32(b, crc32c(0, b->ptr, b->len));
}

/* The input is a sequence of a type byte and a record. A record that is accepted must encode to the same bytes. */
static void check_backup(slice_t input)
{
    struct backup_digest read, written;
    struct backup_record record;
    struct buf bytes = {0}, again = {0};
    backup_digest_begin(&read);
    backup_digest_begin(&written);
    for (struct reader r = reader_of(input); reader_left(&r) > 0 && r.ok;) {
        buf_clear(&bytes);
        buf_put_u8(&bytes, reader_u8(&r));
        buf_put_bytes(&bytes, take_record(&r));
        append_checksum(&bytes);
        if (backup_get(buf_slice(&bytes), &record, &read) != NULL) {
            break;
        }
        buf_clear(&again);
        backup_put(&again, &record, &written);
        syn_assert(slice_eq(buf_slice(&bytes), buf_slice(&again)));
    }
    buf_fini(&bytes);
    buf_fini(&again);
}

static int64_t read_buffer(void *file, void *bytes, size_t n, uint64_t offset)
{
    const struct buf *b = file;
    if (offset + n > b->len) {
        return 0;
    }
    memcpy(bytes, b->ptr + offset, n);
    return (int64_t)n;
}

/* Does the same for a segment of an archive, and also reads the input as a file's name. */
static void check_segment(slice_t input)
{
    struct buf bytes = {0}, again = {0};
    struct archive_scan scan = {.read = read_buffer, .file = &bytes, .segment = 1};
    for (struct reader r = reader_of(input); reader_left(&r) > 0 && r.ok;) {
        buf_put_u8(&again, reader_u8(&r));
        buf_put_bytes(&again, take_record(&r));
        append_checksum(&again);
        buf_append_slice(&bytes, buf_slice(&again));
        buf_clear(&again);
    }
    while (scan.why == NULL && !archive_scan_is_at_tail(&scan)) {
        enum archive_record type = archive_scan_next(&scan);
        if (type == ARCHIVE_RECORD_MARK) {
            archive_put_mark(&again, &scan.mark);
        } else if (type == ARCHIVE_RECORD_RUN) {
            archive_put_run(&again, &scan.run);
            archive_run_skip(&scan.run, UINT64_MAX);
            syn_assert(scan.run.entries.len == 0);
        }
        syn_assert(again.len == 0 || slice_eq(buf_slice(&again), buf_slice(&scan.record)));
        buf_clear(&again);
    }
    buf_append_slice(&again, input);
    buf_put_u8(&again, 0);
    archive_parse_name((const char *)again.ptr, &(struct archive_file){0});
    buf_fini(&scan.record);
    buf_fini(&bytes);
    buf_fini(&again);
}

/* The input, with a checksum, is both the file IDENTITY and the file KNOWN. */
static void check_small_files(slice_t input)
{
    struct files_mem *mem = files_mem_new();
    struct files files = files_mem_table(mem);
    struct buf bytes = {0}, body = {0};
    struct identity id, again = {0};
    int error;
    buf_append_slice(&bytes, input);
    append_checksum(&bytes);
    syn_assert(file_replace(&files, "IDENTITY", buf_slice(&bytes)) == 0);
    syn_assert(file_replace(&files, "KNOWN", buf_slice(&bytes)) == 0);
    if (identity_read(&files, &id, &error) == IDENTITY_OK) {
        syn_assert(identity_write(&files, &id) == 0 && identity_read(&files, &again, &error) == IDENTITY_OK);
        syn_assert(id.node_uuid == again.node_uuid && id.incarnation == again.incarnation && id.floor == again.floor);
        syn_assert(slice_eq(buf_slice(&id.node_name), buf_slice(&again.node_name)));
    }
    if (cluster_meta_read(&files, &body) == 0) {
        syn_assert(slice_eq(buf_slice(&body), slice_of(input.ptr + 8, input.len - 8)));
    }
    identity_fini(&id);
    identity_fini(&again);
    buf_fini(&bytes);
    buf_fini(&body);
    files_mem_free(mem);
}

/* The functions that read single fields of the metadata must agree with the node that loads all of it. */
static void check_cluster_meta(slice_t input)
{
    static struct node_options options;
    bool has_members = cluster_meta_members(input, &options);
    slice_t keyspace = cluster_meta_keyspace_setting(input);
    struct node *n = fuzz_node_recover(input);
    if (!n->version_too_old && input.len > 0) {
        syn_assert(has_members);
        syn_assert((keyspace.len > 0) == (n->cluster_version > FEATURE_BFT));
        syn_assert(n->opt.n_members > 0 && n->opt.n_members <= NODE_MEMBERS_MAX);
    }
    node_free(n);
}

/* A snapshot that is accepted must give a state that can be saved again, and the same one on every node. */
static void check_snapshot(slice_t input)
{
    uint8_t digests[2][NODE_DIGEST_BYTES];
    bool ok = true;
    for (int i = 0; i < 2 && ok; i++) {
        struct node *n = fuzz_node_recover(SLICE_NONE);
        ok = fuzz_node_load(n, input);
        syn_assert(ok ? node_snapshot_digest(n, 0, digests[i]) : i == 0);
        node_free(n);
    }
    syn_assert(!ok || memcmp(digests[0], digests[1], NODE_DIGEST_BYTES) == 0);
}

static void check_message(slice_t body)
{
    struct message m;
    slice_t name, value;
    if (message_get(body, &m)) {
        struct reader headers = reader_of(m.headers);
        for (uint32_t i = 0; i < m.n_headers; i++) {
            syn_assert(message_next_header(&headers, &name, &value));
        }
        syn_assert(reader_done(&headers) && m.key.len + m.headers.len + m.payload.len < body.len);
    }
}

/* A chunk of a backlog file that is accepted must be rebuilt to the same bytes from its messages. */
static void check_chunk(slice_t input)
{
    struct buf bytes = {0};
    struct chunk chunk;
    struct chunk_data data, rebuilt;
    uint64_t topic;
    uint32_t partition;
    buf_append_slice(&bytes, input);
    if (bytes.len >= CHUNK_HEAD_BYTES) {
        le32_put(bytes.ptr + CHUNK_HEAD_BYTES - 4, (uint32_t)bytes.len);
        le32_put(bytes.ptr + 4, crc32c(0, bytes.ptr + 8, bytes.len - 8));
    }
    queue_log_check_bytes(&(struct backlog_check){0}, input, true);
    if (chunk_describe(buf_slice(&bytes), &topic, &partition, &chunk) &&
        chunk_data_load(&data, buf_slice(&bytes), topic, partition, &chunk)) {
        syn_assert(queue_log_check_bytes(&(struct backlog_check){0}, buf_slice(&bytes), true));
        chunk_data_begin(&rebuilt);
        for (uint32_t i = 0; i < data.n; i++) {
            struct queue_message m = chunk_data_message(&data, chunk.base, i);
            uint32_t delta = (uint32_t)(m.offset - chunk.base);
            syn_assert(chunk_data_find(&data, delta) == i);
            chunk_data_add(&rebuilt, delta, &(struct queue_appended){.id = m.id, .flags = m.flags, .body = m.body});
            check_message(m.body);
        }
        chunk_data_seal(&rebuilt, topic, partition, chunk.base);
        syn_assert(slice_eq(buf_slice(&rebuilt.bytes), buf_slice(&bytes)));
        chunk_data_fini(&rebuilt);
        chunk_data_fini(&data);
    }
    buf_fini(&bytes);
}

/* The input is both a group's configuration and the manifest of a PBFT checkpoint. */
static void check_group_records(slice_t input)
{
    struct consensus_config config;
    struct checkpoint_manifest manifest;
    struct buf again = {0};
    if (consensus_config_decode(input, &config)) {
        consensus_config_encode(&config, &again);
        syn_assert(slice_eq(buf_slice(&again), input));
    }
    buf_clear(&again);
    if (checkpoint_manifest_decode(input, &manifest)) {
        checkpoint_manifest_encode(&again, &manifest);
        syn_assert(memcmp(again.ptr, input.ptr, again.len) == 0);
        syn_assert(((uint64_t)manifest.chunks + manifest.pieces + 1) * CONSENSUS_DIGEST_BYTES <= input.len);
    }
    buf_fini(&again);
}

/* Converts DER records into PEM. */
static void put_pem(struct buf *out, const char *label, slice_t records)
{
    BIO *pem = BIO_new(BIO_s_mem());
    char *text = NULL;
    for (struct reader r = reader_of(records); reader_left(&r) > 2;) {
        slice_t der = take_record(&r);
        PEM_write_bio(pem, label, "", der.ptr, (long)der.len);
    }
    size_t len = (size_t)BIO_get_mem_data(pem, &text);
    buf_append(out, text, len);
    BIO_free(pem);
}

static void check_printable(slice_t text)
{
    for (size_t i = 0; i < text.len; i++) {
        syn_assert(text.ptr[i] >= ' ' && text.ptr[i] <= '~');
    }
}

/* The input has three records for TLS_KEY, TLS_CERT and TLS_CA, each a sequence of DER records. A refusal must have a
 * reason, and the names that are read from the certificates must be safe to log. */
static void check_tls_files(slice_t input)
{
    static const char *const LABELS[] = {"PRIVATE KEY", "CERTIFICATE", "CERTIFICATE"};
    char paths[COUNT(LABELS)][MEMORY_FILE_PATH_BYTES];
    int fds[COUNT(LABELS)];
    struct reader r = reader_of(input);
    for (size_t i = 0; i < COUNT(LABELS); i++) {
        struct buf pem = {0};
        put_pem(&pem, LABELS[i], take_record(&r));
        fds[i] = memory_file(buf_slice(&pem), paths[i]);
        buf_fini(&pem);
    }
    struct buf error = {0}, names = {0};
    struct tls_files files = {.key = paths[0], .cert = paths[1], .ca = paths[2]};
    struct tls_context *x = tls_context_new(TLS_ROLE_PEERS, &files, &error);
    syn_assert((x != NULL) == (error.len == 0));
    if (x != NULL) {
        tls_context_own_names(x, &names);
        for (size_t i = 0; i < TLS_PARTS; i++) {
            buf_append_str(&names, tls_context_chain(x)->parts[i].subject);
            tls_put_time(&names, tls_context_chain(x)->parts[i].not_after_s);
        }
        syn_assert(tls_context_verify_own_cert(x, &error) == (error.len == 0));
        check_printable(buf_slice(&names));
        check_printable(buf_slice(&error));
    }
    tls_context_release(x);
    for (size_t i = 0; i < COUNT(fds); i++) {
        close(fds[i]);
    }
    buf_fini(&error);
    buf_fini(&names);
}

/* The input has the key and the certificate of the CA that `keygen --tls` finds, as the first two records above. */
static void check_authority(slice_t input)
{
    struct tls_pem_pair authority = {0}, issued = {0};
    struct buf why = {0};
    struct reader r = reader_of(input);
    put_pem(&authority.key, "PRIVATE KEY", take_record(&r));
    put_pem(&authority.cert, "CERTIFICATE", take_record(&r));
    bool ok = tls_generate_cert(&authority, "n1", "localhost", 1, &issued, &why);
    syn_assert(ok == (why.len == 0) && ok == (issued.cert.len > 0));
    tls_pem_pair_wipe(&authority);
    tls_pem_pair_wipe(&issued);
    buf_fini(&why);
}

/* Returns a context with a self-signed certificate, which all inputs share. */
static struct tls_context *handshake_context(void)
{
    static struct tls_context *context;
    if (context == NULL) {
        struct tls_pem_pair pair = {0};
        struct buf error = {0};
        char key[MEMORY_FILE_PATH_BYTES], cert[MEMORY_FILE_PATH_BYTES];
        tls_generate_ca(1, &pair);
        int key_fd = memory_file(buf_slice(&pair.key), key), cert_fd = memory_file(buf_slice(&pair.cert), cert);
        context = tls_context_new(TLS_ROLE_PEERS, &(struct tls_files){.key = key, .cert = cert, .ca = cert}, &error);
        syn_assert(context != NULL);
        close(key_fd);
        close(cert_fd);
        tls_pem_pair_wipe(&pair);
    }
    return context;
}

/* The first byte is odd for a connection that the node has opened. The records after it are what the other side sends.
 * It has no trusted key, so the handshake must not succeed, and the reason for a failure must be safe to log. */
static void check_handshake(slice_t input)
{
    struct reader r = reader_of(input);
    struct buf plain = {0}, out = {0};
    struct tls *t = reader_u8(&r) % 2 == 1 ? tls_dial(handshake_context(), NULL) : tls_accept(handshake_context());
    while (reader_left(&r) > 2 && tls_state(t) == TLS_HANDSHAKING) {
        slice_t piece = take_record(&r);
        syn_assert(tls_detect(piece) != TLS_DETECT_NEED_MORE || piece.len < 3);
        syn_assert(tls_decrypt(t, piece, &plain, &out) != TLS_OPEN && plain.len == 0);
    }
    syn_assert(tls_state(t) != TLS_FAILED || tls_why(t)[0] != '\0');
    check_printable(slice_str(tls_why(t)));
    tls_destroy(t);
    buf_fini(&plain);
    buf_fini(&out);
}

/* Runs a script with two arguments. It must give one whole reply, which is not 0, the sign of a failed round trip. */
static void run_script(const char *text, slice_t first, slice_t second)
{
    static struct scripts *scripts;
    struct fake_host host = {0};
    struct buf reply = {0};
    scripts = scripts != NULL ? scripts : scripts_new(NULL);
    slice_t got = fake_run(scripts, &host, slice_str(text), (slice_t[]){first, second}, 2, 0, &reply);
    fuzz_check_resp(got);
    syn_assert(got.len > 0 && !slice_eq(got, SLICE_LIT(":0\r\n")));
    fake_host_fini(&host);
    buf_fini(&reply);
}

/* The scripts compare only strings and numbers, because encoding a table may reorder it or cut off its depth. */
#define SAME "return (type(v) == 'table' or v ~= v or v == again) and 1 or 0"

static void check_msgpack(slice_t input)
{
    run_script("local v = cmsgpack.unpack(ARGV[1]) local again = cmsgpack.unpack(cmsgpack.pack(v)) " SAME, input,
               input);
}

static void check_json(slice_t input)
{
    run_script("local v = cjson.decode(ARGV[1]) local again = cjson.decode(cjson.encode(v)) "
               "if type(v) == 'number' then return 1 end " SAME,
               input, input);
}

/* The input is a line with a format, and the bytes to unpack. */
static void check_struct(slice_t input)
{
    slice_t format = take_until(&input, '\n');
    run_script("local t = {struct.unpack(ARGV[1], ARGV[2])} if t[#t] > #ARGV[2] + 1 then return 0 end "
               "return struct.pack(ARGV[1], unpack(t))",
               format, input);
}

static const struct fuzz_case CASES[] = {
    {'b', check_backup},  {'f', check_small_files},   {'m', check_cluster_meta}, {'s', check_snapshot},
    {'c', check_chunk},   {'g', check_group_records}, {'p', check_msgpack},      {'j', check_json},
    {'t', check_struct},  {'x', check_tls_files},     {'a', check_authority},    {'h', check_handshake},
    {'A', check_segment},
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return run_case(CASES, COUNT(CASES), slice_of(data, size));
}
