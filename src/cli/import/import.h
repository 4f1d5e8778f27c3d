/* The state and the steps of `synaxis import` (docs/import.md). */
#ifndef SYN_CLI_IMPORT_IMPORT_H
#define SYN_CLI_IMPORT_IMPORT_H

#include "cli/import/key_reader.h"
#include "client/node_url.h"
#include "utils/database.h"

/* A key that is too large for one transaction is built under a name with this prefix, and then renamed. */
#define STAGING_PREFIX "synaxis-import-staging:"

enum { ALL_DATABASES = -1 };
#define NOT_IMPORTED UINT64_MAX

/* A permutation of the source's first databases. */
enum { MAPPED_DATABASES = 1024 };
struct database_map {
    uint32_t numbers[MAPPED_DATABASES];
};

struct import {
    struct import_report report;
    struct import_server source, target;
    /* The one database to copy and the one that receives it, or ALL_DATABASES for both. */
    int64_t source_database, target_database;
    /* The number that each database of the source will have after the remaining SWAPDB commands of an append-only
     * file. Its keys go there from the start, so the target never has to swap. */
    struct database_map final_databases;
    /* The URL's user and password, each with a terminating zero. */
    struct url_login url_login;
    /* The source's reply to INFO when the import began. */
    struct buf source_info;
    /* The files that are imported, or NULL if the source is a server. */
    struct snapshot *file;
    bool keeps_existing; /* no key of the target may be replaced */
    /* The Unix time, by the source's clock, at which now_ms() was 0. */
    int64_t source_epoch_ms;
    bool source_is_replica;    /* as of the latest import_source_offset() */
    uint64_t target_evictions; /* when the import began */
    uint64_t target_shards;
    bool target_is_sharded;
    bool target_lacks_counters; /* it is a Redis before 7.0, whose streams do not count entries */
    /* These are NULL unless commands are replayed. Then every visible write goes through the batch. */
    struct write_batch *batch;
    struct held_ttls *held;
    struct doubted_keys *doubted;
    /* The target's databases whose selected keys belong to the replay. It deletes and overwrites keys only there. */
    bool owns[DATABASES];
    uint64_t doubted_batches; /* how many have committed without a reply */
    /* A random number for this run, which keys the digests and appears in the names of staging keys. */
    uint64_t seed;
    uint64_t staging_keys, interrupted_copies;
    /* For each hash slot, a number whose digits hash to that slot. It is NULL until it is needed. */
    uint32_t *slot_tags;
    /* The longest time that a pipeline of writes has taken. A TTL may have been extended by that much. */
    uint64_t slowest_write_ms;
    /* The error with which the target refused a write for lack of memory or disk space, or empty. */
    char target_full[IMPORT_REASON_BYTES];
};

/* What is known about a key of the source. */
enum import_state {
    STATE_UNKNOWN,
    STATE_GONE, /* it no longer exists in the source */
    STATE_EQUAL,
    STATE_MISSING,
    STATE_DIFFERENT,
    STATE_DIFFERENT_TTL,
    STATE_COPIED,
    STATE_FAILED,
};

struct import_key {
    slice_t name;
    /* The value is `stored`, or else that of origin_name in `origin`. If both are NULL, the source server has it. */
    const struct stored_value *stored;
    struct import_server *origin;
    slice_t origin_name;
    enum import_state state;
    bool in_target, is_hyperloglog;
    bool differs_like_replica;        /* the only differences are changes that Redis does not replicate */
    char reason[IMPORT_REASON_BYTES]; /* explains a difference or a failure */
};

static inline bool import_key_differs(const struct import_key *key)
{
    return key->state == STATE_MISSING || key->state == STATE_DIFFERENT || key->state == STATE_DIFFERENT_TTL;
}

/* --- import_command.c */

/* import_free() also disconnects, so it must follow one of the functions that connect. */
struct import *import_new(struct cli *c);
void import_free(struct import *im);
/* Copies the selected databases, and then verifies them. */
void import_databases(struct import *im);

/* --- setup.c */

/* Prepares both servers from the command line, and checks that an import between them is possible. Returns an exit
 * code. import_disconnect must follow in any case. */
int import_connect(struct import *im);
/* Does the same for an export, whose source is the cluster, and whose target is the URL if there is one. */
int import_connect_reversed(struct import *im, bool has_url);
/* Makes the files readable, and checks their commands if they have any. Returns false if it has stopped the import. */
bool import_check_files(struct import *im);
void import_disconnect(struct import *im);
/* Stops the import if the source has restarted since import_connect, because SCAN may then have missed keys. */
void import_check_source_restart(struct import *im);
/* Stops the import if the target has evicted keys since import_connect. */
void import_check_evictions(struct import *im);
/* Returns the rest of the next line of an INFO reply that begins with `prefix`, and advances *info past the prefix.
 * The result's pointer is NULL if there is no such line. */
slice_t import_next_info_line(slice_t *info, const char *prefix);
/* Returns true if the source is a Synaxis cluster. */
bool import_source_is_synaxis(const struct import *im);
/* Returns the number of keys that the source's INFO reported for a database. */
uint64_t import_listed_keys(const struct import *im, uint64_t database);
/* Reports the source's databases that have keys but no counterpart in Synaxis. */
void import_report_extra_databases(struct import *im);
/* Asks the source once for its replication offset. Returns false if it does not answer in time, or if its replication
 * ID is not `id`. */
bool import_source_offset(struct import *im, const char *id, uint64_t timeout_ms, uint64_t *offset);

/* --- left_out.c */

/* Names what a copy cannot read from the source server, and then calls import_check_left_out. */
void import_report_unreadable_data(struct import *im);

/* --- backup_source.c */

/* Returns true if the path names a backup file or the directory of an archive. */
bool import_is_backup(const char *path);
/* Adds a file with the selected keys of that source to im->file. Returns false if it has stopped the import. */
bool import_convert_backup(struct import *im);

/* --- keys.c */

/* Maps each database to itself. */
void database_map_init(struct database_map *map);
/* Exchanges two items. Returns false if one of them is out of range. */
bool database_map_swap(struct database_map *map, uint64_t a, uint64_t b);

/* Returns the database that receives one of the source, or NOT_IMPORTED. Synaxis may not have that many. */
uint64_t import_target_database(const struct import *im, uint64_t from);
/* Returns the database of the source that one of the target receives. */
uint32_t import_source_database(const struct import *im, uint32_t to);
/* Returns true if a database of the target receives one of the source. */
bool import_writes_to(const struct import *im, uint32_t to);
/* Returns true if the command line selects this key of a source's database. */
bool import_selects(const struct import *im, uint64_t from, slice_t name);
/* Returns true if the command line selects a database of the source server, and makes the next commands run in it. */
bool import_select_source(struct import *im, uint32_t database);
/* Runs SELECT and a command for all databases of a server in one round trip, unless only one is imported.
 * Returns a bit for each database whose two replies are exactly `empty_replies`, so that it need not be read. */
uint32_t import_empty_databases(const struct import *im, struct import_server *s, const slice_t *argv, uint32_t argc,
                                const char *empty_replies);
/* Returns a bit for each database that import_empty_databases() finds without keys. A file has no such bits. */
uint32_t import_keyless_databases(const struct import *im, struct import_server *s);
/* Returns true if the target can have a key of this name in a database, and otherwise writes the reason. */
bool import_accepts_name(uint64_t to, slice_t name, char reason[IMPORT_REASON_BYTES]);
bool import_is_staging_key(slice_t name);
/* Returns a number that, as a hash tag, puts a key into a slot. */
uint32_t import_slot_tag(struct import *im, uint16_t slot);
/* Compares two uint64_t, for qsort and bsearch. */
int import_compare_hashes(const void *a, const void *b);

/* Says what --delete is about to remove from a target's database that has `keys` keys: all selected ones, or only
 * those that the source lacks. */
void import_announce_deletion(struct import *im, uint32_t database, uint64_t keys, bool all);
/* Stops the import if --delete would remove keys from a target's database for which the source has none, unless --yes
 * allows that. */
void import_check_empty_source(struct import *im, uint32_t database, uint64_t target_keys);
/* Counts the keys that --match selects in the server's current database, except for staging keys. */
uint64_t import_count_selected(const struct import *im, struct import_server *s);

/* Converts a Unix time of the source to the clock of now_ms(). Only 0, which means no TTL, yields 0. */
uint64_t import_deadline(const struct import *im, uint64_t unix_ms);
/* Returns how long ago a Unix time of the source was. */
uint64_t import_age_ms(const struct import *im, int64_t unix_ms);
/* Returns the time until a deadline. It is at least 1, because servers refuse a TTL of 0 or treat it specially. */
uint64_t import_remaining_ms(uint64_t deadline_ms);
/* Returns true if a key or field is left out because of its deadline. Nothing expires during a replay. */
bool import_has_expired(const struct import *im, uint64_t deadline_ms);

/* Processes one page of keys. It may reorder and overwrite the array. */
typedef void (*import_page_handler)(void *arg, struct import_key **keys, uint32_t n);
/* The pattern of the keys that begin with STAGING_PREFIX. */
extern const struct cli_list STAGING_KEYS;
/* Runs one pass over the keys of a server that match any of the patterns, or over all keys if there are none. */
void import_scan(struct import_server *s, const struct cli_list *patterns, import_page_handler handler, void *arg);
/* Processes a string whose value came with its name. The slices are valid during the call. */
typedef void (*import_string_handler)(void *arg, slice_t name, slice_t value, struct expiry expiry);
/* Works like import_scan(), but asks for the values of short strings too. A key goes to `take_string` if the server has
 * sent its value, and otherwise to `take_page`. */
void import_scan_strings(struct import_server *s, const struct cli_list *patterns, import_string_handler take_string,
                         import_page_handler take_page, void *arg);
/* Reads the values of keys with zeroed readers, like import_read_keys(). All must have them in the same place. */
void import_read_source(struct import *im, struct import_key *const *keys, struct key_reader *readers, uint32_t n,
                        record_consumer consume, void *arg);

/* --- follow/follow.c */

/* Lets a replay write to a database of the target. It stops the import if other clients have put selected keys there.
 */
void import_take_database(struct import *im, uint32_t database);
/* Follows the source as its replica, until the cut-over is complete or the import stops. */
void import_follow(struct import *im);
/* Loads the snapshot of im->file, which append_only_check() has accepted, and replays its commands. */
void import_replay_files(struct import *im);

/* --- follow/command_check.c */

/* Names the commands that the source has run and that --follow could not apply. */
void import_check_source_commands(struct import *im);

/* --- compare.c */

/* Compares keys in both servers, and sets their states. With `skip_missing`, a key that the target lacks becomes
 * STATE_MISSING without being read from the source. */
void import_compare(struct import *im, struct import_key **keys, uint32_t n, bool skip_missing);
/* Returns true if an expiry is so close that the two servers may disagree on whether it has passed. */
bool import_expires_soon(const struct import *im, struct expiry expiry);
/* Returns true if two expiries are equal within the error of their measurement. */
bool import_expiries_agree(const struct import *im, struct expiry a, struct expiry b);
/* Returns a record's share of a key's digest, which is the sum over its records. `position` counts those. */
uint64_t import_hash_record(uint64_t seed, enum value_type type, const struct record *record, uint64_t position);
double import_parse_score(slice_t text);

/* --- copy.c */

/* Copies keys, replacing what the target has under their names. Unless the import stops, each state becomes
 * STATE_COPIED, STATE_GONE or STATE_FAILED. With im->keeps_existing, a name that is taken yields STATE_DIFFERENT. */
void import_copy(struct import *im, struct import_key **keys, uint32_t n);

#endif
