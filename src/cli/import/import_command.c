/* Implements `synaxis import`, which copies the keys of a server or an RDB file into a cluster (docs/import.md).
 *
 * Each database takes up to four passes, which work on one page of keys at a time: clean the target, copy the keys that
 * differ, compare all keys again, and list the keys that only the target has. The command keeps no state between runs,
 * so repeating it is also how an interrupted import is resumed. The replay of commands is in follow/. */
#include "cli/import/import.h"

#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/import/snapshot.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <inttypes.h>

/* A key is reported as different only if it differs this many times. A single comparison can be wrong, because a key
 * may expire during it and SCAN may return an element twice. */
enum { COMPARISONS = 3 };

/* The import of one database. */
struct database_import {
    struct import *im;
    uint32_t from, to;
    uint64_t source_keys, target_keys;
    bool lacks_source; /* the source has no such database */
    bool lacks_target; /* nor has the target of an export */
    bool has_staged;
    bool verified; /* the keys of the source have been compared */
    /* The hashes of the keys that could not be copied, so that the verification does not report them again. */
    uint64_t *failed;
    uint32_t n_failed, cap_failed;
};

static const struct cli_options *options(const struct database_import *d)
{
    return &d->im->report.cli->opt;
}

static void report_key(struct database_import *d, enum import_outcome outcome, const struct import_key *key)
{
    import_report_key(&d->im->report, outcome, key->name, key->reason);
}

static uint64_t count_keys(struct database_import *d, struct import_server *s)
{
    struct import *im = d->im;
    struct buf reply = {0};
    struct resp_value v = {0};
    char reason[IMPORT_REASON_BYTES];
    if (import_call(s, &reply, ARGS(WORD("DBSIZE")))) {
        v = resp_first_value(buf_slice(&reply));
    }
    /* A Redis may have fewer than 16 databases, or forbid SELECT. Its INFO shows that nothing is missed. */
    if (v.type == RT_ERROR && s == &im->source && im->source_database == ALL_DATABASES && d->from != 0 &&
        !import_source_is_synaxis(im) && import_listed_keys(im, d->from) == 0) {
        d->lacks_source = true;
    } else if (v.type == RT_ERROR && s == &im->target && im->report.exports && d->to != 0 && d->source_keys == 0) {
        d->lacks_target = true;
    } else if (v.type != RT_INT) {
        import_stop(s->report, CLI_FAILED, "cannot count the keys of database %" PRIu32 ": %s",
                    s->client.login.database, import_describe_error(s, buf_slice(&reply), reason));
    }
    buf_fini(&reply);
    return v.type == RT_INT ? (uint64_t)v.num : 0;
}

/* --- Keys that only the target has */

/* Keeps the keys that exist in the target and not in the source, and returns their number. A key that is about to
 * expire is left out, because its original expires a moment earlier. */
static uint32_t keep_only_in_target(struct database_import *d, struct import_key **keys, uint32_t n)
{
    struct import *im = d->im;
    struct import_server *servers[] = {&im->source, &im->target};
    struct key_reader *readers = xcalloc(n, sizeof *readers);
    for (int side = 0; side < 2; side++) {
        uint32_t kept = 0;
        for (uint32_t i = 0; i < n; i++) {
            readers[i] = (struct key_reader){.key = keys[i]->name, .skip_value = true};
        }
        bool in_file = servers[side] == &im->source && im->file != NULL;
        if (!in_file) {
            import_read_keys(servers[side], readers, n, NULL, NULL);
        }
        for (uint32_t i = 0; i < n; i++) {
            const struct key_reader *r = &readers[i];
            bool absent =
                in_file ? !snapshot_has(im->file, d->to, r->key) : r->status == READ_DONE && r->type == VALUE_NONE;
            if (servers[side] == &im->source ? absent : !absent && !import_expires_soon(im, r->expiry)) {
                keys[kept++] = keys[i];
            }
        }
        n = kept;
    }
    free(readers);
    return import_stopped(&im->report) ? 0 : n;
}

static void note_deletion(void *owner, slice_t reply)
{
    struct import_key *key = owner;
    if (resp_error_word(reply).len == 0) {
        key->state = STATE_GONE;
    } else if (key->state != STATE_GONE) {
        snprintf(key->reason, sizeof key->reason, "it is only in the target, and DEL failed: %.*s",
                 (int)(reply.len - strlen("-\r\n")), (const char *)reply.ptr + 1);
    }
}

static void delete_keys(void *arg, struct import_key **keys, uint32_t n)
{
    struct database_import *d = arg;
    for (uint32_t i = 0; i < n; i++) {
        import_queue(&d->im->target, note_deletion, keys[i], ARGS(WORD("DEL"), keys[i]->name));
    }
    import_send_until_answered(&d->im->target, 0);
}

/* After a flush of the source, the target has a part of its keys, which may be all that is left of them. */
static void check_source_not_emptied(struct database_import *d)
{
    struct import *im = d->im;
    if (im->file == NULL && d->source_keys > 0 && count_keys(d, &im->source) == 0) {
        import_check_source_restart(im);
        import_stop(&im->report, CLI_FAILED,
                    "database %" PRIu32
                    " of the source was emptied during the %s; check the source before you try again",
                    d->from, import_verb(&im->report));
    }
}

static void handle_target_page(void *arg, struct import_key **keys, uint32_t n)
{
    struct database_import *d = arg;
    const struct cli_options *o = options(d);
    n = keep_only_in_target(d, keys, n);
    if (n > 0) {
        check_source_not_emptied(d);
    }
    if (o->delete_extra && !o->check && n > 0) {
        if (!d->lacks_source) { /* A source that has restarted may have lost its keys. */
            import_check_source_restart(d->im);
        }
        delete_keys(d, keys, n);
    }
    for (uint32_t i = 0; i < n; i++) {
        if (keys[i]->state == STATE_GONE) {
            import_report_key(&d->im->report, OUTCOME_DELETED, keys[i]->name, "");
        } else if (!d->verified) {
            continue; /* The last pass tries again, and reports the key. */
        } else if (d->im->report.exports && d->target_keys == 0) {
            import_report_key(&d->im->report, OUTCOME_DIFFERS, keys[i]->name, "it was deleted during the export");
        } else if (o->delete_extra) {
            import_report_key(&d->im->report, OUTCOME_DIFFERS, keys[i]->name,
                              o->check ? "it is only in the target" : keys[i]->reason);
        } else {
            report_key(d, OUTCOME_ONLY_IN_TARGET, keys[i]);
        }
    }
}

/* --- Keys of the source */

static void report_failure(struct database_import *d, const struct import_key *key, bool remember)
{
    report_key(d, import_key_differs(key) ? OUTCOME_COLLISION : OUTCOME_FAILED, key);
    if (remember) {
        *array_push(d->failed, d->n_failed, d->cap_failed) = hash_bytes(d->im->seed, key->name);
    }
}

/* Removes the keys that have already failed, and reports and removes those whose names the target cannot use. Returns
 * how many keys remain. */
static uint32_t keep_importable(struct database_import *d, struct import_key **keys, uint32_t n, bool copying)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct import_key *key = keys[i];
        uint64_t hash = hash_bytes(d->im->seed, key->name);
        if (!copying && d->n_failed > 0 && bsearch(&hash, d->failed, d->n_failed, sizeof hash, import_compare_hashes)) {
            continue;
        }
        if (import_accepts_name(d->im->report.exports ? d->from : d->to, key->name, key->reason)) {
            keys[kept++] = key;
        } else {
            report_failure(d, key, copying);
        }
    }
    return kept;
}

static bool collides(const struct database_import *d, const struct import_key *key)
{
    return d->im->keeps_existing && import_key_differs(key) && key->state != STATE_MISSING;
}

static void copy_page(void *arg, struct import_key **keys, uint32_t n)
{
    struct database_import *d = arg;
    uint32_t n_wanted = 0;
    n = keep_importable(d, keys, n, true);
    import_compare(d->im, keys, n, true);
    struct import_key **wanted = xcalloc(n, sizeof *wanted);
    for (uint32_t i = 0; i < n; i++) {
        if (import_key_differs(keys[i]) && !collides(d, keys[i])) {
            wanted[n_wanted++] = keys[i];
        }
    }
    import_copy(d->im, wanted, n_wanted);
    for (uint32_t i = 0; i < n_wanted; i++) {
        if (collides(d, wanted[i])) { /* The key may come from an attempt whose reply was lost. */
            import_compare(d->im, &wanted[i], 1, true);
        }
    }
    free((void *)wanted);
    for (uint32_t i = 0; i < n; i++) {
        const struct import_key *key = keys[i];
        if (key->state == STATE_FAILED || collides(d, key)) {
            report_failure(d, key, true);
        } else if (key->state == STATE_EQUAL) {
            report_key(d, OUTCOME_UNCHANGED, key);
        } else if (key->state == STATE_COPIED) {
            import_report_key(&d->im->report, key->in_target ? OUTCOME_REPLACED : OUTCOME_COPIED, key->name, "");
        }
        if (key->state == STATE_COPIED && key->is_hyperloglog) {
            import_report_key(&d->im->report, OUTCOME_HYPERLOGLOG, key->name, "");
        }
    }
}

/* Copies the keys again whose TTLs alone differ, which a failover of the target can cause. Any other difference means
 * that a client is writing, which the user needs to know. */
static void repair_ttls(struct database_import *d, struct import_key **keys, uint32_t n)
{
    struct import_key **wanted = xcalloc(n, sizeof *wanted);
    uint32_t n_wanted = 0;
    for (uint32_t i = 0; i < n; i++) {
        if (keys[i]->state == STATE_DIFFERENT_TTL) {
            wanted[n_wanted++] = keys[i];
        }
    }
    import_copy(d->im, wanted, n_wanted);
    free((void *)wanted);
}

static void verify_page(void *arg, struct import_key **keys, uint32_t n)
{
    struct database_import *d = arg;
    bool tolerates = options(d)->check && !import_source_is_synaxis(d->im) && !d->im->report.from_backup;
    n = keep_importable(d, keys, n, false);
    for (int round = 1; n > 0; round++) {
        uint32_t left = 0;
        import_compare(d->im, keys, n, false);
        for (uint32_t i = 0; i < n && !import_stopped(&d->im->report); i++) {
            if (tolerates && keys[i]->differs_like_replica) {
                report_key(d, OUTCOME_TOLERATED, keys[i]);
            } else if (import_key_differs(keys[i]) && round < COMPARISONS) {
                keys[left++] = keys[i];
            } else if (keys[i]->state == STATE_FAILED || (options(d)->check && collides(d, keys[i]))) {
                report_failure(d, keys[i], false);
            } else if (keys[i]->state != STATE_GONE) {
                report_key(d, keys[i]->state == STATE_EQUAL ? OUTCOME_VERIFIED : OUTCOME_DIFFERS, keys[i]);
            }
        }
        n = left;
        if (!options(d)->check && !d->im->keeps_existing) {
            repair_ttls(d, keys, n);
        }
    }
}

/* --- Databases */

static void select_database(struct database_import *d)
{
    import_select(&d->im->source, d->from);
    import_select(&d->im->target, d->to);
    d->im->source.lacks_database = d->lacks_source;
    d->im->target.lacks_database = d->lacks_target;
    d->im->report.database = d->im->report.from_backup ? d->to : d->from;
}

static void run_pass(struct database_import *d, const char *activity, struct import_server *s,
                     import_page_handler handler)
{
    const struct cli_list *patterns = &options(d)->match;
    import_pass_begin(&d->im->report, activity, patterns->n == 0 && s == &d->im->source ? d->source_keys : 0);
    if (s == &d->im->source && d->im->file != NULL) {
        snapshot_scan(d->im->file, d->to, handler, d);
    } else {
        import_scan(s, patterns, handler, d);
    }
    import_pass_end(&d->im->report);
}

/* Selecting a database costs a new connection, so a server that is known to have no keys in it is not asked. */
static void count_database(struct database_import *d, bool source_is_keyless, bool target_is_keyless)
{
    struct import *im = d->im;
    if (!(source_is_keyless || im->file != NULL) || !target_is_keyless) {
        select_database(d);
    }
    d->source_keys = im->file != NULL ? im->file->live_keys[d->to] : source_is_keyless ? 0 : count_keys(d, &im->source);
    d->target_keys = target_is_keyless ? 0 : count_keys(d, &im->target);
}

static void copy_database(struct database_import *d)
{
    const struct cli_options *o = options(d);
    struct import *im = d->im;
    uint64_t staged_before = im->staging_keys;
    select_database(d);
    if (!o->check && d->target_keys > 0) {
        /* Deleting comes first, because it makes room for the copies. */
        import_scan(&im->target, &STAGING_KEYS, delete_keys, d);
        if (o->delete_extra) {
            run_pass(d, "looking for keys to delete", &im->target, handle_target_page);
        }
    }
    if (!o->check) {
        run_pass(d, "copying", &im->source, copy_page);
    }
    d->has_staged = im->staging_keys > staged_before;
}

/* `is_keyless` says that the source's database is known to have had no keys after the last copy. */
static void verify_database(struct database_import *d, bool is_keyless)
{
    struct import *im = d->im;
    uint64_t staged_before = im->staging_keys;
    bool was_empty = d->source_keys == 0 && d->target_keys == 0;
    if (was_empty && (im->file != NULL || is_keyless)) {
        return;
    }
    select_database(d);
    /* A database that was empty at first may have received keys since. */
    if (was_empty && count_keys(d, &im->source) == 0) {
        return;
    }
    if (d->n_failed > 1) {
        qsort(d->failed, d->n_failed, sizeof *d->failed, import_compare_hashes);
    }
    im->target.has_short_strings = true; /* This saves three round trips if the first page has only such keys. */
    run_pass(d, "verifying", &im->source, verify_page);
    d->verified = true;
    if (d->has_staged || im->staging_keys > staged_before) {
        /* A write that was given up during a failover may have been applied after its staging key was deleted. */
        import_scan(&im->target, &STAGING_KEYS, delete_keys, d);
    }
    if (!im->report.from_backup || options(d)->delete_extra) {
        run_pass(d, "looking for keys that are only in the target", &im->target, handle_target_page);
    }
}

void import_databases(struct import *im)
{
    const struct cli_options *o = &im->report.cli->opt;
    struct database_import databases[DATABASES];
    bool all = im->source_database == ALL_DATABASES;
    uint32_t n = all ? DATABASES : 1;
    uint64_t target_keys = 0;
    uint32_t keyless_sources = import_keyless_databases(im, &im->source);
    uint32_t keyless_targets = import_keyless_databases(im, &im->target);
    for (uint32_t i = 0; i < n; i++) {
        struct database_import *d = &databases[i];
        *d = (struct database_import){
            .im = im, .from = all ? i : (uint32_t)im->source_database, .to = all ? i : (uint32_t)im->target_database};
        count_database(d, keyless_sources >> i & 1, keyless_targets >> i & 1);
        target_keys += d->target_keys;
        if (o->delete_extra && d->source_keys == 0 && d->target_keys > 0) {
            import_check_empty_source(im, d->to, import_count_selected(im, &im->target));
        }
    }
    for (uint32_t i = 0; i < n && !import_stopped(&im->report); i++) {
        if (o->delete_extra && !o->check && databases[i].target_keys > 0) {
            import_announce_deletion(im, databases[i].to, databases[i].target_keys, databases[i].source_keys == 0);
        }
    }
    if (im->report.exports && target_keys > 0 && !o->replace && !o->delete_extra && !o->check) {
        import_stop(&im->report, CLI_FAILED,
                    "the target already has %" PRIu64 " keys, so nothing was done. --replace overwrites those of the "
                    "same name, and --delete also deletes the others",
                    target_keys);
    }
    for (uint32_t i = 0; i < n && !import_stopped(&im->report); i++) {
        if (databases[i].source_keys > 0 || databases[i].target_keys > 0) {
            copy_database(&databases[i]);
        }
    }
    /* If nothing differs after all databases have been copied, the target has the state of one moment. */
    keyless_sources = import_keyless_databases(im, &im->source);
    for (uint32_t i = 0; i < n; i++) {
        struct database_import *d = &databases[i];
        if (!import_stopped(&im->report)) {
            verify_database(d, keyless_sources >> i & 1);
        }
        free(d->failed);
    }
    if (all) {
        import_report_extra_databases(im);
    }
    import_select(&im->source, 0);
    import_check_source_restart(im);
}

struct import *import_new(struct cli *c)
{
    struct import *im = xcalloc(1, sizeof *im);
    char random[17];
    random_id(random);
    im->seed = strtoull(random, NULL, 16);
    im->report = (struct import_report){.cli = c, .began_ms = now_ms()};
    im->source = (struct import_server){.role = "source", .report = &im->report, .client.wire.fd = -1};
    im->target = (struct import_server){.role = "target", .report = &im->report, .client.wire.fd = -1};
    im->source_database = im->target_database = ALL_DATABASES;
    database_map_init(&im->final_databases);
    return im;
}

void import_free(struct import *im)
{
    import_disconnect(im);
    free(im->slot_tags);
    free(im);
}

int cmd_import(struct cli *c)
{
    struct import *im = import_new(c);
    int code = import_connect(im);
    if (code == CLI_OK) {
        if (c->opt.follow) {
            import_follow(im);
        } else if (im->file != NULL && import_check_files(im) && im->file->has_commands) {
            import_replay_files(im);
        } else if (im->file == NULL || snapshot_check(im->file)) {
            /* With --check, only a backup's differences are collisions, because its target is expected to be newer. */
            im->keeps_existing = !c->opt.replace && !c->opt.delete_extra && (!c->opt.check || im->report.from_backup);
            import_report_unreadable_data(im);
            import_databases(im);
        }
        code = import_report_finish(&im->report);
    }
    import_free(im);
    return code;
}
