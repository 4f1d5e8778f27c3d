/* Downloads a PBFT snapshot (backup_pbft.h). All correct nodes have the same manifest, which lists the SHA-256 digests
 * of the snapshot's parts. Once the manifest is known, a part may come from any node, because its digest is checked. */
#include "cli/backup/backup_pbft.h"

#include "cli/cli.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_values.h"

#include <openssl/sha.h>
#include <stdlib.h>

/* A manifest starts with a header of the size of one digest, whose first field is the snapshot's log index. */
enum { HEADER_BYTES = SHA256_DIGEST_LENGTH, REQUEST_TIMEOUT_MS = 60000, POLL_MS = 10, SNAPSHOTS_MAX = 10 };
/* The result of a download whose snapshot no node can supply any more. It is not an exit code. */
enum { SNAPSHOT_GONE = -2 };

int backup_source_ask(const struct backup_source *from, const struct words *w, slice_t *reply)
{
    uint64_t deadline_ms = now_ms() + REQUEST_TIMEOUT_MS;
    if (from->quorum == NULL) {
        return cli_ask_on(from->c, from->client, w->v, w->n, 0, deadline_ms, reply);
    }
    while (!quorum_agree(from->quorum, w, deadline_ms, reply)) {
        if (now_ms() >= deadline_ms || quorum_is_refused(from->quorum)) {
            return quorum_failed(from->c, from->quorum);
        }
        sleep_ms(POLL_MS);
    }
    return resp_error_word(*reply).len > 0 ? cli_refused(from->c, *reply) : CLI_OK;
}

static void backup_command(struct words *w, const char *subcommand, uint64_t index)
{
    words_add(w, "CLUSTER.BACKUP");
    words_add(w, subcommand);
    words_number(w, index);
}

static int compare_indexes(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

/* Sets *index to a log index that includes every write that was acknowledged before this call. Nodes give different
 * ones, so with --verify it is the median of 2f+1 replies, which lies between two that correct nodes gave. */
static int current_index(const struct backup_source *from, uint64_t *index)
{
    struct words w = {0};
    slice_t reply;
    uint64_t indexes[ENDPOINTS_MAX];
    uint32_t count = 0, needed = from->quorum != NULL ? 2 * quorum_needed(from->quorum) - 1 : 1;
    backup_command(&w, "MANIFEST", 0);
    if (from->quorum == NULL) {
        int code = backup_source_ask(from, &w, &reply);
        *index = code == CLI_OK ? (uint64_t)resp_first_value(reply).num : 0;
        return code;
    }
    quorum_broadcast(from->quorum, &w, now_ms() + REQUEST_TIMEOUT_MS);
    while (count < needed && quorum_next(from->quorum, &reply)) {
        struct resp_value v = resp_first_value(reply);
        if (v.type == RT_INT && v.num > 0) {
            indexes[count++] = (uint64_t)v.num;
        }
    }
    if (count < needed) {
        fprintf(from->c->err,
                "synaxis: backup: verification needs replies from %u nodes, and got %u; see synaxis status\n", needed,
                count);
        return CLI_NO_QUORUM;
    }
    qsort(indexes, count, sizeof *indexes, compare_indexes);
    *index = indexes[count / 2];
    return CLI_OK;
}

/* Waits until the cluster has a snapshot at or after `index`, and stores its manifest in `manifest`. */
static int wait_for_manifest(const struct backup_source *from, uint64_t index, struct buf *manifest)
{
    struct words w = {0};
    slice_t reply;
    int code;
    backup_command(&w, "MANIFEST", index);
    while ((code = backup_source_ask(from, &w, &reply)) == CLI_OK && resp_first_value(reply).type == RT_NULL) {
        sleep_ms(POLL_MS);
    }
    if (code != CLI_OK) {
        return code;
    }
    struct resp_value v = resp_first_value(reply);
    if (v.type != RT_BULK || v.str.len <= HEADER_BYTES || v.str.len % SHA256_DIGEST_LENGTH != 0 ||
        v.str.len > BACKUP_DATA_MAX) {
        fprintf(from->c->err, "synaxis: backup: the node sent a malformed manifest; list all nodes in --nodes\n");
        return CLI_FAILED;
    }
    buf_clear(manifest);
    buf_append_slice(manifest, v.str);
    return CLI_OK;
}

/* Fetches a part from the first node that has it with the right digest. Returns false if none has. */
static bool fetch_part(const struct backup_source *from, slice_t manifest, uint32_t number, slice_t *part)
{
    struct resp_client *client = from->client;
    struct words w = {0};
    backup_command(&w, "PART", le64_get(manifest.ptr));
    words_number(&w, number);
    for (uint32_t tries = 0; tries < client->n_endpoints; tries++) {
        uint8_t digest[SHA256_DIGEST_LENGTH];
        uint32_t asked = client->at;
        slice_t reply;
        if (resp_call(client, now_ms() + from->c->opt.timeout_ms, w.v, w.n, &reply) == CALL_OK &&
            resp_first_value(reply).type == RT_BULK) {
            *part = resp_first_value(reply).str;
            SHA256(part->ptr, part->len, digest);
            if (memcmp(digest, manifest.ptr + HEADER_BYTES + number * sizeof digest, sizeof digest) == 0) {
                return true;
            }
            fprintf(from->c->err, "synaxis: backup: %s:%u sent data that does not match its digest\n",
                    client->endpoints[client->at].host, client->endpoints[client->at].port);
        }
        resp_client_close(client);
        client->at = (asked + 1) % client->n_endpoints;
    }
    return false;
}

static int put_record(const struct backup_source *from, struct backup_file *file, const struct backup_record *r)
{
    if (!backup_file_put(file, r)) {
        fprintf(from->c->err, "synaxis: backup: %s\n", file->why);
        return CLI_IO;
    }
    return CLI_OK;
}

/* Appends the manifest and then each part to the file, as one record each. Returns an exit code or SNAPSHOT_GONE. */
static int download(const struct backup_source *from, slice_t manifest, struct backup_file *file)
{
    int code = put_record(from, file, &(struct backup_record){.type = BACKUP_GROUP, .index = le64_get(manifest.ptr)});
    code =
        code == CLI_OK ? put_record(from, file, &(struct backup_record){.type = BACKUP_DATA, .data = manifest}) : code;
    for (uint32_t i = 0; code == CLI_OK && i < (manifest.len - HEADER_BYTES) / SHA256_DIGEST_LENGTH; i++) {
        struct backup_record r = {.type = BACKUP_DATA};
        code = fetch_part(from, manifest, i, &r.data) ? put_record(from, file, &r) : SNAPSHOT_GONE;
    }
    return code;
}

int backup_pbft_download(const struct backup_source *from, struct backup_file *file)
{
    struct buf manifest = {0};
    int code = SNAPSHOT_GONE;
    for (int tries = 0; tries < SNAPSHOTS_MAX && code == SNAPSHOT_GONE; tries++) {
        uint64_t index;
        code = current_index(from, &index);
        code = code == CLI_OK ? wait_for_manifest(from, index, &manifest) : code;
        code = code == CLI_OK ? download(from, buf_slice(&manifest), file) : code;
    }
    buf_fini(&manifest);
    if (code == SNAPSHOT_GONE) {
        fprintf(from->c->err,
                "synaxis: backup: no node could supply a whole snapshot in %d attempts\n"
                "  A node gives up a snapshot if it restarts, its disk is nearly full, or the download pauses for 5 "
                "minutes.\n"
                "  See synaxis status and the nodes' logs, and list all nodes in --nodes.\n",
                SNAPSHOTS_MAX);
        return CLI_FAILED;
    }
    return code;
}
