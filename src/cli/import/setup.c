/* Connects `synaxis import` to its source and target, and refuses pairs of servers that it cannot work with. No message
 * here repeats the source's URL, because that may contain a password. */
#include "cli/node_release.h"
#include "cli/import/import.h"

#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/import/append_only.h"
#include "client/system.h"
#include "utils/alloc.h"
#include "tls/tls_context.h"
#include "utils/settings/units.h"

#include <inttypes.h>
#include <stdlib.h>
#include <errno.h>

enum { POLL_MS = 50, PROBE_TTL_S = 3600 };

/* --- The URL */

/* Parses the URL of one server. As in redis-cli, a login without a colon is a password. */
static bool parse_url(struct import *im, const char *text, struct url *url, struct endpoint *endpoint,
                      int64_t *selected)
{
    if (!url_split(slice_str(text), url) || url->scheme == URL_NO_SCHEME || !url_to_endpoint(url, 6379, endpoint) ||
        strpbrk(endpoint->host, url->has_brackets ? "," : ",:") != NULL) {
        return false;
    }
    if (url->database.len > 0) {
        uint64_t database;
        if (!units_number(url->database, &database) || database > INT32_MAX) {
            return false;
        }
        *selected = (int64_t)database;
    }
    if (url->password.ptr == NULL) {
        url->password = url->user;
        url->user = SLICE_NONE;
    }
    return url_login_add(&im->url_login, url);
}

static bool has_url_tls_option(const struct cli_options *o)
{
    return o->source_cacert != NULL || o->source_server_name != NULL || o->source_cert != NULL ||
           o->source_cert_key != NULL;
}

static bool open_url_tls(struct import *im, const char *role, struct endpoint *endpoint)
{
    const struct cli_options *o = &im->report.cli->opt;
    struct tls_files files = {.ca = o->source_cacert,
                              .server_name = o->source_server_name,
                              .cert = o->source_cert,
                              .key = o->source_cert_key != NULL ? o->source_cert_key : o->source_cert};
    struct buf error = {0};
    endpoint->tls = tls_context_new(TLS_ROLE_DIAL, &files, &error);
    if (endpoint->tls == NULL) {
        import_stop(&im->report, CLI_USAGE, "TLS of the %s: %.*s", role, (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&error);
    return endpoint->tls != NULL;
}

/* Prepares the server that the URL names. `variable_name` may hold its password. */
static bool prepare_url(struct import *im, struct import_server *s, const char *variable_name, int64_t *database)
{
    const struct cli *c = im->report.cli;
    const char *variable = getenv(variable_name);
    struct url url;
    struct endpoint endpoint;
    if (!parse_url(im, c->argv[0], &url, &endpoint, database)) {
        return import_stop(&im->report, CLI_USAGE,
                           "the %s must be a URL of the form redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]",
                           s->role);
    }
    bool tls = url.scheme == URL_REDISS;
    if (!tls && has_url_tls_option(&c->opt)) {
        return import_stop(&im->report, CLI_USAGE, "the %s's certificates need a URL that begins with rediss://",
                           s->role);
    }
    struct resp_login login = {.user = im->url_login.user, .password = im->url_login.password, .resp2 = true};
    if (login.password == NULL && variable != NULL && variable[0] != '\0') {
        login.password = variable;
    }
    /* A user without a password still has to log in, or the commands would run as the default user. */
    login.password = login.password == NULL && login.user != NULL ? "" : login.password;
    endpoint.separate_tls = true;
    if (tls && !open_url_tls(im, s->role, &endpoint)) {
        return false;
    }
    resp_client_init(&s->client, &endpoint, 1, login);
    return true;
}

/* The commands of one node, such as FLUSHALL or the DEL of a migrated key, would affect the keys of the others. */
static bool refuse_several_sources(struct import *im)
{
    return import_stop(&im->report, CLI_USAGE,
                       "several sources must all be RDB files; redis-cli --rdb fetches one from a server");
}

static bool prepare_files(struct import *im)
{
    const struct cli *c = im->report.cli;
    if (c->opt.follow || has_url_tls_option(&c->opt)) {
        return import_stop(&im->report, CLI_USAGE, "with %s, the source must be a URL such as redis[s]://HOST:PORT",
                           c->opt.follow ? "--follow" : "certificates");
    }
    im->file = xcalloc(1, sizeof *im->file);
    im->file->im = im;
    im->report.from_backup = c->argc == 1 && import_is_backup(c->argv[0]);
    for (char **path = c->argv; *path != NULL && !im->report.from_backup; path++) {
        if (strstr(*path, "://") != NULL || append_only_is_directory(*path)) {
            return c->argc == 1 ? append_only_open_directory(im->file, *path) : refuse_several_sources(im);
        }
        if (!input_files_add(&im->file->files, *path)) {
            return import_stop(&im->report, CLI_USAGE,
                               "cannot open %s: %s; the source must be a URL such as redis://HOST:PORT, an RDB file, "
                               "or an append-only file or directory",
                               strpbrk(*path, ":@") != NULL ? "the file" : *path, strerror(errno));
        }
    }
    return true;
}

bool import_check_files(struct import *im)
{
    const struct cli *c = im->report.cli;
    if (im->report.from_backup) {
        return import_convert_backup(im);
    }
    bool replays = append_only_check(im->file) && im->file->has_commands;
    if (replays && c->argc > 1) {
        refuse_several_sources(im);
    } else if (replays && c->opt.check) {
        import_stop(&im->report, CLI_USAGE,
                    "--check cannot compare the commands of an append-only file with keys; "
                    "load it into a Redis, and compare with that");
    }
    return !import_stopped(&im->report);
}

static bool check_options(struct import *im)
{
    const struct cli_options *o = &im->report.cli->opt;
    if (o->until != NULL && !im->report.from_backup) {
        return import_stop(&im->report, CLI_USAGE, "--until needs the directory of an archive");
    }
    if (o->delete_extra && im->report.from_backup && !o->replace) {
        return import_stop(&im->report, CLI_USAGE, "--delete discards newer keys, so it also needs --replace");
    }
    if (o->source_database != CLI_UNSET) {
        if (im->source_database != ALL_DATABASES) {
            return import_stop(&im->report, CLI_USAGE,
                               "give the source's database in the URL or with --source-db, not both");
        }
        im->source_database = (int64_t)o->source_database;
    }
    return !(o->follow && o->check) ||
           import_stop(&im->report, CLI_USAGE, "--check changes nothing, so it cannot be combined with --follow");
}

/* Prepares the server that --nodes names, and sets *database if the command line chooses one. */
static bool prepare_cluster(struct import *im, struct import_server *s, int64_t *database)
{
    struct cli *c = im->report.cli;
    const char *nodes = c->opt.nodes != NULL ? c->opt.nodes : getenv("SYNAXIS_NODES");
    if (nodes != NULL && strchr(nodes, '@') != NULL) {
        return import_stop(&im->report, CLI_USAGE,
                           "--nodes takes no credentials; give the %s's with --user and SYNAXIS_PASSWORD", s->role);
    }
    struct resp_client *client = &s->client;
    im->report.stop_code = cli_client(c, client);
    if (import_stopped(&im->report)) {
        return false;
    }
    uint32_t selected = login_database(&client->login, &client->endpoints[0]);
    if (c->opt.database != CLI_UNSET || selected != 0) {
        *database = selected;
    }
    return true;
}

static bool prepare_target(struct import *im)
{
    if (!prepare_cluster(im, &im->target, &im->target_database)) {
        return false;
    }
    bool chosen = im->target_database != ALL_DATABASES;
    im->target_database = chosen ? im->target_database : im->source_database;
    if (chosen && im->source_database == ALL_DATABASES) {
        return import_stop(&im->report, CLI_USAGE,
                           "a target database needs a source database: use --source-db, or a URL like redis://HOST/0");
    }
    return im->target_database < DATABASES ||
           import_stop(&im->report, CLI_USAGE, "Synaxis has databases 0 to %d; choose one of them with --db",
                       DATABASES - 1);
}

/* --- INFO */

slice_t import_next_info_line(slice_t *info, const char *prefix)
{
    char needle[64];
    size_t len = (size_t)snprintf(needle, sizeof needle, "\n%s", prefix);
    const uint8_t *at = info->len > 0 ? memmem(info->ptr, info->len, needle, len) : NULL;
    if (at == NULL) {
        return SLICE_NONE;
    }
    *info = slice_of(at + len, info->len - (size_t)(at + len - info->ptr));
    const uint8_t *end = memchr(info->ptr, '\r', info->len);
    return slice_of(info->ptr, end != NULL ? (size_t)(end - info->ptr) : info->len);
}

static slice_t info_field(const struct buf *info, const char *prefix)
{
    slice_t rest = buf_slice(info);
    return import_next_info_line(&rest, prefix);
}

static uint64_t info_number(const struct buf *info, const char *prefix)
{
    uint64_t number;
    slice_t rest;
    return units_digits(info_field(info, prefix), &number, &rest) ? number : 0;
}

bool import_source_is_synaxis(const struct import *im)
{
    return info_field(&im->source_info, "synaxis_version:").len > 0;
}

uint64_t import_listed_keys(const struct import *im, uint64_t database)
{
    char prefix[IMPORT_WORD_BYTES];
    snprintf(prefix, sizeof prefix, "db%" PRIu64 ":keys=", database);
    return info_number(&im->source_info, prefix);
}

void import_report_extra_databases(struct import *im)
{
    slice_t info = buf_slice(&im->source_info), line, rest;
    uint64_t database;
    while ((line = import_next_info_line(&info, "db")).ptr != NULL) {
        uint64_t keys = units_digits(line, &database, &rest) ? import_listed_keys(im, database) : 0;
        if (keys > 0 && database >= DATABASES) {
            im->report.counts[OUTCOME_FAILED] += keys;
            import_say(&im->report,
                       "database %" PRIu64 " of the source, with %" PRIu64 " keys, is not copied, because Synaxis has "
                       "databases 0 to %d. Import it by itself: end the URL with /%" PRIu64 ", and choose --db",
                       database, keys, DATABASES - 1, database);
        }
    }
}

/* Fetches INFO. Unlike later commands, it fails at once if the server cannot be reached. */
static bool fetch_info(struct import_server *s, struct buf *info)
{
    char reason[IMPORT_REASON_BYTES];
    slice_t reply;
    if (resp_call(&s->client, now_ms() + s->report->cli->opt.timeout_ms, ARGS(WORD("INFO")), &reply) != CALL_OK) {
        return import_stop(s->report, CLI_NO_QUORUM,
                           "cannot reach the %s (%s); check its address, and whether it uses TLS", s->role,
                           s->client.why);
    }
    if (resp_error_word(reply).len > 0) {
        bool temporary = resp_worth_retrying(reply);
        return import_stop(s->report, temporary ? CLI_NO_QUORUM : CLI_FAILED, "%s (%s)",
                           import_describe_error(s, reply, reason),
                           temporary ? "try again later" : "check the password, and that the user may run INFO");
    }
    buf_clear(info);
    buf_append_slice(info, reply);
    s->has_xpending_all = info_field(info, "synaxis_version:").len > 0;
    return true;
}

static bool check_source(struct import *im)
{
    const struct buf *info = &im->source_info;
    if (info_number(info, "cluster_enabled:") != 0) {
        return import_stop(&im->report, CLI_FAILED,
                           "the source is a node of a Redis Cluster, which is not supported: it has only some of the "
                           "keys. Import the RDB files of all masters together instead");
    }
    if (info_field(info, "sentinel_masters:").len > 0 && !import_source_is_synaxis(im)) {
        return import_stop(&im->report, CLI_FAILED, "the source is a Sentinel; give the address of its master");
    }
    if (import_source_is_synaxis(im) && info_number(info, "cluster_version:") < NODE_VERSION_MIN) {
        return import_stop(
            &im->report, CLI_FAILED,
            "the source is a Synaxis cluster below cluster version %d: upgrade it, or import a backup of it",
            NODE_VERSION_MIN);
    }
    if (im->report.cli->opt.follow && import_source_is_synaxis(im)) {
        return import_stop(&im->report, CLI_FAILED,
                           "the source refuses replication, because it is a Synaxis cluster. Stop the writers and copy "
                           "the keys with the same command without --follow");
    }
    return !slice_ieq(info_field(info, "master_link_status:"), "down") ||
           import_stop(&im->report, CLI_FAILED,
                       "the source is a replica that has lost its master, so its keys may be stale or incomplete; "
                       "give the address of the master");
}

/* A node of a new cluster reports the cluster's version only a moment after it has started. */
static bool check_target(struct import *im, struct buf *info)
{
    uint64_t deadline_ms = now_ms() + im->report.cli->opt.timeout_ms;
    while (fetch_info(&im->target, info)) {
        uint64_t version = info_number(info, "cluster_version:");
        if (info_field(info, "synaxis_version:").len == 0) {
            return import_stop(&im->report, CLI_FAILED,
                               "the target is not a Synaxis cluster; the URL names the source, and --nodes the target");
        }
        if (version >= NODE_VERSION_MIN) {
            return true;
        }
        if (now_ms() >= deadline_ms) {
            return import_stop(&im->report, CLI_FAILED,
                               "the target reports cluster version %" PRIu64 ", and an import needs %d. Check synaxis "
                               "status; after an upgrade of all nodes, send CLUSTER.UPGRADE",
                               version, NODE_VERSION_MIN);
        }
        sleep_ms(POLL_MS);
    }
    return false;
}

/* Returns true if a key that is written to the target appears in the source. It stops the import if that is unknown. */
static bool source_sees_target(struct import *im)
{
    char key[64], reason[IMPORT_REASON_BYTES];
    struct buf written = {0}, found = {0};
    snprintf(key, sizeof key, STAGING_PREFIX "%" PRIx64, im->seed);
    import_select(&im->target, 0);
    import_call(&im->target, &written, ARGS(WORD("SET"), slice_str(key), WORD(""), WORD("EX"), NUMBER(PROBE_TTL_S)));
    import_call(&im->source, &found, ARGS(WORD("EXISTS"), slice_str(key)));
    bool was_written = slice_eq(buf_slice(&written), WORD("+OK\r\n"));
    bool seen = slice_eq(buf_slice(&found), WORD(":1\r\n"));
    if (!was_written || (!seen && !slice_eq(buf_slice(&found), WORD(":0\r\n")))) {
        import_stop(&im->report, CLI_FAILED, "cannot tell whether the source and the target are the same cluster: %s",
                    import_describe_error(was_written ? &im->source : &im->target,
                                          buf_slice(was_written ? &found : &written), reason));
    }
    import_call(&im->target, &written, ARGS(WORD("DEL"), slice_str(key)));
    buf_fini(&written);
    buf_fini(&found);
    return seen;
}

/* The cluster_id field is empty under PBFT, and while a cluster is being created. */
static bool check_distinct(struct import *im, const struct buf *target_info)
{
    slice_t source = info_field(&im->source_info, "cluster_id:"), target = info_field(target_info, "cluster_id:");
    if (!import_source_is_synaxis(im)) {
        return true;
    }
    if (source.len > 0 && target.len > 0 ? slice_eq(source, target) : source_sees_target(im)) {
        import_stop(&im->report, CLI_FAILED,
                    "the source and the target are the same cluster; name the target's nodes with --nodes");
    }
    return !import_stopped(&im->report);
}

/* The times in a file, and those of a server that does not report its clock, are taken to be on this machine's. */
static void read_source_clock(struct import *im)
{
    int64_t unix_ms = (int64_t)(info_number(&im->source_info, "server_time_usec:") / 1000);
    im->source_epoch_ms = (unix_ms != 0 ? unix_ms : (int64_t)unix_time_ms()) - (int64_t)now_ms();
}

bool import_source_offset(struct import *im, const char *id, uint64_t timeout_ms, uint64_t *offset)
{
    struct buf info = {0};
    slice_t reply, rest;
    if (resp_call(&im->source.client, now_ms() + timeout_ms, ARGS(WORD("INFO"), WORD("replication")), &reply) ==
        CALL_OK) {
        buf_append_slice(&info, reply);
    }
    bool known = slice_eq(info_field(&info, "master_replid:"), slice_str(id)) &&
                 !slice_ieq(info_field(&info, "master_link_status:"), "down") &&
                 units_digits(info_field(&info, "master_repl_offset:"), offset, &rest);
    im->source_is_replica = known ? slice_ieq(info_field(&info, "role:"), "slave") : im->source_is_replica;
    buf_fini(&info);
    return known;
}

int import_connect(struct import *im)
{
    struct buf target_info = {0};
    bool is_url = im->report.cli->argc == 1 && strstr(im->report.cli->argv[0], "://") != NULL;
    bool ready =
        (is_url ? prepare_url(im, &im->source, "SYNAXIS_SOURCE_PASSWORD", &im->source_database) : prepare_files(im)) &&
        check_options(im) && prepare_target(im) && check_target(im, &target_info);
    if (ready && is_url) {
        ready = fetch_info(&im->source, &im->source_info) && check_source(im) && check_distinct(im, &target_info);
    }
    read_source_clock(im);
    im->target_is_sharded = !slice_ieq(info_field(&target_info, "keyspace_layout:"), "single");
    im->target_shards = info_number(&target_info, "keyspace_shards:");
    im->target_evictions = info_number(&target_info, "evicted_keys:");
    buf_fini(&target_info);
    return ready ? CLI_OK : im->report.stop_code;
}

/* --- Exports */

static void check_export_target(struct import *im)
{
    struct buf info = {0};
    fetch_info(&im->target, &info);
    const char *problem =
        info_field(&info, "synaxis_version:").len > 0    ? "a Synaxis cluster; copy keys into one with synaxis import"
        : info_number(&info, "cluster_enabled:") != 0    ? "a node of a Redis Cluster, which is not supported"
        : info_field(&info, "sentinel_masters:").len > 0 ? "a Sentinel; give the address of its master"
        : slice_ieq(info_field(&info, "role:"), "slave") ? "a replica; give the address of its master"
                                                         : NULL;
    im->target_lacks_counters = info_number(&info, "redis_version:") < 7;
    buf_fini(&info);
    if (problem != NULL) {
        import_stop(&im->report, CLI_FAILED, "the target is %s", problem);
    }
}

static bool prepare_export(struct import *im, bool has_url)
{
    const struct cli_options *o = &im->report.cli->opt;
    if (!has_url && (o->check || o->delete_extra || has_url_tls_option(o))) {
        return import_stop(&im->report, CLI_USAGE,
                           "--check, --delete and the target's certificates need a URL such as redis[s]://HOST:PORT");
    }
    if ((has_url && !prepare_url(im, &im->target, "SYNAXIS_TARGET_PASSWORD", &im->target_database)) ||
        !prepare_cluster(im, &im->source, &im->source_database)) {
        return false;
    }
    im->source_database = im->source_database != ALL_DATABASES ? im->source_database : im->target_database;
    im->target_database = im->target_database != ALL_DATABASES ? im->target_database : im->source_database;
    return im->source_database < DATABASES ||
           import_stop(&im->report, CLI_USAGE, "Synaxis has databases 0 to %d; choose one of them with --db",
                       DATABASES - 1);
}

int import_connect_reversed(struct import *im, bool has_url)
{
    if (prepare_export(im, has_url) && fetch_info(&im->source, &im->source_info)) {
        read_source_clock(im);
        if (!import_source_is_synaxis(im)) {
            import_stop(&im->report, CLI_FAILED, "--nodes must name the Synaxis cluster that is exported");
        } else if (has_url) {
            check_export_target(im);
        }
    }
    return im->report.stop_code;
}

/* --- The end of a run */

void import_disconnect(struct import *im)
{
    import_server_fini(&im->source);
    import_server_fini(&im->target);
    tls_context_release((im->report.exports ? &im->target : &im->source)->client.endpoints[0].tls);
    url_login_fini(&im->url_login);
    buf_fini(&im->source_info);
    if (im->file != NULL) {
        snapshot_fini(im->file);
        free(im->file);
    }
}

void import_check_evictions(struct import *im)
{
    struct buf info = {0};
    if (import_call(&im->target, &info, ARGS(WORD("INFO"), WORD("stats"))) &&
        info_number(&info, "evicted_keys:") > im->target_evictions) {
        import_stop(&im->report, CLI_FAILED, "the target has evicted keys during the import; raise its CACHE_MEMORY");
    }
    buf_fini(&info);
}

/* The cursors of Synaxis stay valid across restarts and failovers. Those of Redis do not. */
void import_check_source_restart(struct import *im)
{
    struct buf info = {0};
    if (im->file == NULL && !import_source_is_synaxis(im) && import_call(&im->source, &info, ARGS(WORD("INFO"))) &&
        !slice_eq(info_field(&info, "run_id:"), info_field(&im->source_info, "run_id:"))) {
        import_stop(&im->report, CLI_FAILED,
                    "the source was restarted or replaced, so keys may have been missed; import again");
    }
    buf_fini(&info);
}
