/* Implements SCAN, KEYS, RANDOMKEY and DBSIZE. In a transaction or script they list the keys of the group that executes
 * them. Sent alone, they ask the leaders of the database's groups one after the other, a page at a time, so that they
 * work on a database of any size. With write-back, they miss a new key until its owner has flushed it.
 *
 * A client's cursor is the store's cursor times the number of groups, plus the group that comes next. */
#include "nodes/replicated/commands/keys/scan.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/database.h"
#include "utils/glob.h"
#include "utils/hash.h"

#include <string.h>

enum { PAGE_KEYS = 5000, DEFAULT_COUNT = 10, STORE_CURSOR_BITS = 40 };

enum listing_kind { LIST_KEYS, LIST_SCAN, LIST_RANDOM, LIST_COUNT };

/* The progress of one of these commands. */
struct listing {
    enum listing_kind kind;
    struct group_span groups;
    struct group_span stream_groups; /* These follow, if streams are stored apart from the other keys. */
    uint32_t place;                  /* the position among all these groups of the one that has the next page */
    uint32_t groups_left;            /* including that one; 0 after the last page */
    struct store_scan page;
    slice_t pattern;
    uint64_t random; /* decides which key RANDOMKEY takes from a page */
    uint64_t found;
    int64_t work_left; /* for matching */
    struct buf keys;   /* the found keys as RESP */
};

static uint32_t group_count(const struct listing *l)
{
    return l->groups.count + l->stream_groups.count;
}

static uint32_t group_at(const struct listing *l, uint32_t place)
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
        l->place = group_at(l, place) == cursor % n_groups ? place : l->place;
    }
    l->page.cursor = cursor / n_groups;
    l->page.count = count < PAGE_KEYS ? (uint32_t)count : PAGE_KEYS;
    /* A cursor such as -1 lies beyond every key. */
    l->groups_left = l->page.cursor >> STORE_CURSOR_BITS == 0 ? group_count(l) - l->place : 0;
    return NULL;
}

/* Prepares a listing, which points into argv. Returns NULL, or the text of an error. */
static const char *listing_init(struct listing *l, const struct node *n, uint32_t db, const slice_t *argv,
                                uint32_t argc)
{
    struct group_span groups = database_groups(n, SERVICE_CACHE, db);
    struct group_span streams =
        n->layout.streams_apart ? database_groups(n, SERVICE_QUEUE, db) : (struct group_span){0};
    *l = (struct listing){.groups = groups,
                          .stream_groups = streams,
                          .groups_left = groups.count + streams.count,
                          .page = {.count = PAGE_KEYS, .database = db, .types = UINT8_MAX},
                          .work_left = INT64_MAX,
                          .pattern = SLICE_LIT("*")};
    if (slice_ieq(argv[0], "SCAN")) {
        l->kind = LIST_SCAN;
        return parse_scan(argv, argc, n->opt.groups, l);
    }
    l->kind = slice_ieq(argv[0], "KEYS") ? LIST_KEYS : slice_ieq(argv[0], "DBSIZE") ? LIST_COUNT : LIST_RANDOM;
    l->pattern = l->kind == LIST_KEYS ? argv[1] : l->pattern;
    return NULL;
}

/* RANDOMKEY begins at a random place. Its first group is listed again at the end, for the keys before that place. */
static void start_at_random(struct listing *l, uint64_t random)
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

static bool is_complete(const struct listing *l)
{
    return l->groups_left == 0 || (l->kind == LIST_RANDOM && l->found > 0);
}

/* Adds the matching keys of the page that l->page describes. Returns true if a further page is needed. */
static bool take_page(struct listing *l, struct reader keys)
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
    return l->kind != LIST_SCAN && !is_complete(l);
}

static void put_reply(const struct listing *l, uint32_t n_groups, struct buf *out)
{
    if (l->kind == LIST_SCAN) {
        resp_array(out, 2);
        resp_bulk_u64(out, l->groups_left > 0 ? l->page.cursor * n_groups + group_at(l, l->place) : 0);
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
    const char *error = listing_init(&l, x->n, c->db, c->argv, c->argc);
    bool ok = (error == NULL || command_error(c, "ERR", "%s", error)) && command_has_database(c, c->db);
    bool is_metered = command_limits(c)->runs_to_end; /* Cluster version 8 charges for the worst case. */
    l.page.keys = &page;
    if (l.kind == LIST_RANDOM) {
        uint64_t bits;
        if (!execution_draw(x, &bits)) {
            execution_note_unseeded_draw(x);
            x->serial++;
            bits = x->entry != NULL ? hash_u64(hash_u64(x->entry->index) ^ x->serial) : prng_u64(&x->n->prng);
        }
        start_at_random(&l, bits);
    } else if (l.kind == LIST_COUNT) {
        l.found = cache_sm_database(cache_machine(x->g), c->db).keys;
        l.groups_left = 0;
    }
    for (bool more = !is_complete(&l); ok && more; buf_clear(&page)) {
        ok = command_scan(c, &l.page) && command_charge(c, is_metered ? 0 : matching_work(&l));
        int64_t budget = l.work_left = is_metered ? x->current.work_left : INT64_MAX;
        more = ok && take_page(&l, reader_of(buf_slice(&page)));
        ok = ok && (!is_metered || command_charge(c, (uint64_t)(budget - l.work_left))) &&
             command_reply_fits(c, l.keys.len);
    }
    if (ok) {
        put_reply(&l, x->n->opt.groups, c->reply);
    }
    buf_fini(&page);
    buf_fini(&l.keys);
}

/* --- Sent alone */

struct walk {
    struct gather g;
    struct listing listing;
    struct buf pattern; /* the bytes of listing.pattern */
};

static void request_page(struct node *n, struct walk *w)
{
    const struct listing *l = &w->listing;
    struct request *r = gather_ask(n, &w->g, group_at(l, l->place), 0);
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, l->kind == LIST_COUNT ? CACHE_QUERY_COUNT : CACHE_QUERY_SCAN);
    if (l->kind != LIST_COUNT) {
        buf_put_u64(&r->payload, l->page.cursor);
        buf_put_u32(&r->payload, l->page.count);
    }
    buf_put_u8(&r->payload, (uint8_t)l->page.database);
    buf_put_u8(&r->payload, l->page.types);
    request_submit(n, r);
}

static void walk_take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct listing *l = &((struct walk *)g)->listing;
    struct reader r = reader_of(slice_of(result.ptr + 1, result.len - 1));
    (void)number;
    if (l->kind == LIST_COUNT) {
        l->found += reader_u64(&r);
    } else {
        l->page.cursor = reader_u64(&r);
        l->page.found = reader_u32(&r);
    }
    bool more = take_page(l, r);
    if (l->keys.len > LIMIT_UNIT_BYTES) {
        gather_fail(g, SLICE_LIT("-LIMIT the reply would be too large: use SCAN\r\n"));
    } else if (more && gather_is_wanted(n, g)) {
        request_page(n, (struct walk *)g);
    }
}

static void walk_end(struct node *n, struct gather *g, struct buf *reply)
{
    put_reply(&((struct walk *)g)->listing, n->opt.groups, reply);
}

static void walk_fini(struct gather *g)
{
    buf_fini(&((struct walk *)g)->pattern);
    buf_fini(&((struct walk *)g)->listing.keys);
}

static const struct gather_kind WALK = {
    .size = sizeof(struct walk), .take = walk_take, .end = walk_end, .fini = walk_fini};

static void handle_list(struct call *c)
{
    struct listing l;
    const char *error = listing_init(&l, c->n, c->conn->db, c->argv, c->argc);
    if (error != NULL) {
        call_error(c, "ERR", "%s", error);
    } else if (c->transaction != NULL) {
        engine_handle(c);
    } else {
        struct walk *w = gather_new(c->n, &WALK, c);
        buf_append_slice(&w->pattern, l.pattern);
        l.pattern = buf_slice(&w->pattern);
        if (l.kind == LIST_RANDOM) {
            start_at_random(&l, prng_u64(&c->n->prng));
        }
        w->listing = l;
        if (!is_complete(&l)) {
            request_page(c->n, w);
        }
        gather_go(c->n, &w->g);
    }
}

/* In a single group, DBSIZE and RANDOMKEY are ordinary reads, and share their batch with the rest of a pipeline. */
static void handle_short_read(struct call *c)
{
    const struct node *n = c->n;
    uint32_t since = slice_ieq(c->argv[0], "DBSIZE") ? FEATURE_LEASE_READS : FEATURE_DATABASE_TABLES;
    bool uses_engine = n->cluster_version >= since && n->layout.has_keys && !n->layout.streams_apart &&
                       !n->opt.cache_back && engine_groups_of(c).count == 1;
    if (call_take_turn(c, uses_engine)) {
        (uses_engine ? engine_handle : handle_list)(c);
    }
}

#define LISTS_NAMES NAMES(0, 0, 0, {.reply_names = REPLY_NAMES_STRINGS})

static const struct command ROWS[] = {
    {"RANDOMKEY", 1, KEY_READ, handle_short_read, "generic", "Returns a random key.", "", "0.3.0", LISTS_NAMES,
     list_command, TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN | TRAIT_WHOLE_DATABASE},
    {"KEYS", 2, KEY_READ | CMD_ALONE, handle_list, "generic", "Lists the keys that match a pattern.", "pattern",
     "0.3.0", LISTS_NAMES, list_command, TRAIT_OWN_HANDLER | TRAIT_WHOLE_DATABASE},
    {"SCAN", -2, KEY_READ | CMD_ALONE, handle_list, "generic", "Lists keys page by page.",
     "cursor [MATCH pattern] [COUNT count] [TYPE type]", "0.3.0", LISTS_NAMES, list_command,
     TRAIT_OWN_HANDLER | TRAIT_WHOLE_DATABASE},
    {"DBSIZE", 1, KEY_READ, handle_short_read, "server", "Counts the keys.", "", "0.1.0", NO_NAMES, list_command,
     TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN | TRAIT_WHOLE_DATABASE},
};
const struct command_table scan_rows = COMMAND_TABLE(ROWS);
