/* Implements SCAN, KEYS, RANDOMKEY and DBSIZE. In a transaction or script they list the keys of the group that executes
 * them. keyspace/routing/route_scan.c serves those that are sent alone.
 *
 * A client's cursor is the store's cursor times the number of groups, plus the group that comes next. */
#include "nodes/replicated/commands/keys/scan.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/execution.h"
#include "utils/database.h"
#include "utils/glob.h"
#include "utils/hash.h"

#include <string.h>

enum { PAGE_KEYS = 5000, DEFAULT_COUNT = 10, STORE_CURSOR_BITS = 40 };

static uint32_t group_count(const struct listing *l)
{
    return l->groups.count + l->stream_groups.count;
}

uint32_t listing_group_at(const struct listing *l, uint32_t place)
{
    return place < l->groups.count ? l->groups.first + place : l->stream_groups.first + place - l->groups.count;
}

/* --- Arguments */

/* Parses digits, which may follow a minus sign. The sign is not applied. */
static bool parse_digits(slice_t s, bool *negative, uint64_t *out)
{
    *negative = s.len > 1 && s.ptr[0] == '-';
    size_t skipped = *negative;
    while (skipped + 1 < s.len && s.ptr[skipped] == '0') {
        skipped++;
    }
    return s.len > 0 && digits_u64(slice_of(s.ptr + skipped, s.len - skipped), out);
}

bool scan_parse_cursor(slice_t text, uint64_t *cursor)
{
    bool negative;
    if (!parse_digits(text, &negative, cursor)) {
        return false;
    }
    *cursor = negative ? 0 - *cursor : *cursor;
    return true;
}

static uint8_t type_bit(slice_t name)
{
    for (enum key_type type = KEY_STRING; type < KEY_ANY; type++) {
        if (slice_ieq(name, key_type_info(type)->name)) {
            return (uint8_t)(1u << (type - KEY_STRING));
        }
    }
    return 0;
}

/* Returns NULL, or the text of an error. */
static const char *parse_scan(const slice_t *argv, uint32_t argc, uint32_t n_groups, struct listing *l)
{
    uint64_t cursor, count = DEFAULT_COUNT;
    bool negative;
    if (!scan_parse_cursor(argv[1], &cursor)) {
        return "invalid cursor";
    }
    for (uint32_t i = 2; i < argc; i += 2) {
        bool has_value = i + 1 < argc;
        if (has_value && slice_ieq(argv[i], "MATCH")) {
            l->pattern = argv[i + 1];
        } else if (has_value && slice_ieq(argv[i], "TYPE")) {
            l->page.types = type_bit(argv[i + 1]);
        } else if (!has_value || !slice_ieq(argv[i], "COUNT")) {
            return "syntax error";
        } else if (!parse_digits(argv[i + 1], &negative, &count) || count > INT64_MAX) {
            return "value is not an integer or out of range";
        } else if (negative || count == 0) {
            return "syntax error";
        }
    }
    /* Older cluster versions list the streams last, and mark their cursors with the next higher bit. Those streams have
     * since become keys, which may be anywhere, so the iteration starts over. */
    cursor = cursor / n_groups >> STORE_CURSOR_BITS == 1 ? 0 : cursor;
    if (!(l->page.types & type_bit(SLICE_LIT("stream")))) {
        l->stream_groups.count = 0;
    }
    for (uint32_t place = 0; place < group_count(l); place++) {
        l->place = listing_group_at(l, place) == cursor % n_groups ? place : l->place;
    }
    l->page.cursor = cursor / n_groups;
    l->page.count = count < PAGE_KEYS ? (uint32_t)count : PAGE_KEYS;
    /* A cursor such as -1 lies beyond every key. */
    l->groups_left = l->page.cursor >> STORE_CURSOR_BITS == 0 ? group_count(l) - l->place : 0;
    return NULL;
}

const char *listing_init(struct listing *l, const struct cluster_shape *cluster, uint32_t db, const slice_t *argv,
                         uint32_t argc)
{
    struct group_span groups = shape_database_groups(cluster, SERVICE_CACHE, db);
    struct group_span streams =
        cluster->layout->streams_apart ? shape_database_groups(cluster, SERVICE_QUEUE, db) : (struct group_span){0};
    *l = (struct listing){.groups = groups,
                          .stream_groups = streams,
                          .groups_left = groups.count + streams.count,
                          .page = {.count = PAGE_KEYS, .database = db, .types = UINT8_MAX},
                          .work_left = INT64_MAX,
                          .pattern = SLICE_LIT("*")};
    if (slice_ieq(argv[0], "SCAN")) {
        l->kind = LIST_SCAN;
        return parse_scan(argv, argc, cluster->groups, l);
    }
    l->kind = slice_ieq(argv[0], "KEYS") ? LIST_KEYS : slice_ieq(argv[0], "DBSIZE") ? LIST_COUNT : LIST_RANDOM;
    l->pattern = l->kind == LIST_KEYS ? argv[1] : l->pattern;
    return NULL;
}

/* The first group is listed again at the end, for the keys before the random place. */
void listing_start_at_random(struct listing *l, uint64_t random)
{
    l->place = (uint32_t)(hash_u64(random) % group_count(l));
    l->groups_left++;
    l->page.cursor = random & UINT32_MAX;
    l->page.count = 1;
    l->random = random >> 32;
}

/* --- Pages */

/* As in Redis, the empty key matches "*" and the empty pattern, but not "**". */
bool scan_matches(slice_t pattern, slice_t name, int64_t *work)
{
    return glob_match_metered(pattern, name, work) && (name.len > 0 || pattern.len <= 1);
}

bool listing_is_complete(const struct listing *l)
{
    return l->groups_left == 0 || (l->kind == LIST_RANDOM && l->found > 0);
}

bool listing_take_page(struct listing *l, struct reader keys)
{
    for (uint32_t i = 0; i < l->page.found; i++) {
        slice_t key = reader_bytes(&keys);
        if (l->kind == LIST_RANDOM
                ? i == l->random % l->page.found
                : scan_matches(l->pattern, l->page.database != 0 ? database_name(key) : key, &l->work_left)) {
            resp_bulk(&l->keys, key);
            l->found++;
        }
    }
    if (l->page.cursor == 0) {
        l->place = (l->place + 1) % group_count(l);
        l->groups_left--;
    }
    return l->kind != LIST_SCAN && !listing_is_complete(l);
}

void listing_put_reply(const struct listing *l, uint32_t n_groups, struct buf *out)
{
    if (l->kind == LIST_SCAN) {
        resp_array(out, 2);
        resp_bulk_u64(out, l->groups_left > 0 ? l->page.cursor * n_groups + listing_group_at(l, l->place) : 0);
    }
    if (l->kind == LIST_COUNT) {
        resp_int(out, (int64_t)l->found);
    } else if (l->kind != LIST_RANDOM) {
        resp_array(out, (uint32_t)l->found);
    } else if (l->found == 0) {
        resp_null(out);
    }
    buf_append_slice(out, buf_slice(&l->keys));
}

/* --- In a transaction or script */

/* Returns an upper bound for matching a page. Only the part of the pattern after its first star is tried repeatedly. */
static uint64_t matching_work(const struct listing *l)
{
    const uint8_t *star = l->pattern.len > 0 ? memchr(l->pattern.ptr, '*', l->pattern.len) : NULL;
    uint64_t repeated = star != NULL ? (uint64_t)(l->pattern.ptr + l->pattern.len - star - 1) : 0;
    return l->page.found * (uint64_t)l->pattern.len + repeated * l->page.keys->len;
}

static void list_command(struct command_context *c)
{
    struct execution *x = c->run;
    struct listing l;
    struct buf page = {0};
    const char *error = listing_init(&l, &x->env.cluster, c->db, c->argv, c->argc);
    bool ok = (error == NULL || command_error(c, "ERR", "%s", error)) && command_has_database(c, c->db);
    bool is_metered = command_limits(c)->runs_to_end; /* Cluster version 8 charges for the worst case. */
    l.page.keys = &page;
    if (l.kind == LIST_RANDOM) {
        uint64_t bits;
        if (!execution_draw(x, &bits)) {
            execution_note_unseeded_draw(x);
            x->serial++;
            bits = in_entry(x) ? hash_u64(hash_u64(entry_of(x)->index) ^ x->serial) : hints_random(hints_of(x));
        }
        listing_start_at_random(&l, bits);
    } else if (l.kind == LIST_COUNT) {
        l.found = cache_sm_database(x->env.keys, c->db).keys;
        l.groups_left = 0;
    }
    for (bool more = !listing_is_complete(&l); ok && more; buf_clear(&page)) {
        ok = command_scan(c, &l.page) && command_charge(c, is_metered ? 0 : matching_work(&l));
        int64_t budget = l.work_left = is_metered ? x->current.work_left : INT64_MAX;
        more = ok && listing_take_page(&l, reader_of(buf_slice(&page)));
        ok = ok && (!is_metered || command_charge(c, (uint64_t)(budget - l.work_left))) &&
             command_reply_fits(c, l.keys.len);
    }
    if (ok) {
        listing_put_reply(&l, x->env.cluster.groups, c->reply);
    }
    buf_fini(&page);
    buf_fini(&l.keys);
}

#define LISTS_NAMES NAMES(0, 0, 0, {.reply_names = REPLY_NAMES_STRINGS})

static const struct command ROWS[] = {
    {"RANDOMKEY", 1, KEY_READ, handle_short_read, "generic", "Returns a random key.", "", "0.3.0", FEATURE_ENGINE,
     LISTS_NAMES, list_command, TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN | TRAIT_WHOLE_DATABASE},
    {"KEYS", 2, KEY_READ | CMD_ALONE, handle_list, "generic", "Lists the keys that match a pattern.", "pattern",
     "0.3.0", FEATURE_ENGINE, LISTS_NAMES, list_command, TRAIT_OWN_HANDLER | TRAIT_WHOLE_DATABASE},
    {"SCAN", -2, KEY_READ | CMD_ALONE, handle_list, "generic", "Lists keys page by page.",
     "cursor [MATCH pattern] [COUNT count] [TYPE type] [WITHVALUES]", "0.3.0", FEATURE_ENGINE, LISTS_NAMES,
     list_command, TRAIT_OWN_HANDLER | TRAIT_WHOLE_DATABASE},
    {"DBSIZE", 1, KEY_READ, handle_short_read, "server", "Counts the keys.", "", "0.1.0", FEATURE_ENGINE, NO_NAMES,
     list_command, TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN | TRAIT_WHOLE_DATABASE},
};
const struct command_table scan_rows = COMMAND_TABLE(ROWS);
