/* Start and stop of a node's process: settings, directory, store, doors; and the refusals of each with one line that says why. */
#include "io/server.h"

#include "io/exit_codes.h"
#include "io/security/acl_file.h"
#include "io/network/address_check.h"
#include "io/network/listen_address.h"
#include "io/network/unix_socket.h"
#include "io/security/certs.h"
#include "io/security/sandbox.h"
#include "io/files_posix.h"
#include "io/security/node_keys.h"
#include "io/memory/allocator.h"
#include "io/memory/machine_memory.h"
#include "io/monitoring/systemd_notify.h"
#include "io/startup/start_probe.h"
#include "io/startup/store_backend.h"
#include "io/memory/script_memory.h"
#include "io/shell.h"
#include "io/redis_store/redis_stall_monitor.h"
#include "io/startup/server_state.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/membership/cluster_meta.h"
#include "nodes/base_node/membership/member_query.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/queue_node/log/queue_log_verify.h"
#include "storage/embedded/embedded.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/config.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SEGMENT_BYTES = 16 * 1024 * 1024, CONFIG_FILE_BYTES_MAX = 1024 * 1024 };

bool server_read_file(void *arg, const char *path, struct buf *out, const char **why)
{
    (void)arg;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        *why = strerror(errno);
        return false;
    }
    ssize_t n;
    do {
        n = read(fd, buf_reserve(out, 4096), 4096);
        out->len += n > 0 ? (size_t)n : 0;
    } while (n > 0 && out->len < CONFIG_FILE_BYTES_MAX);
    close(fd);
    *why = n < 0 ? strerror(errno) : "the file is larger than 1 MiB";
    return n == 0;
}

static bool has_path(void *arg, const char *path)
{
    (void)arg;
    return access(path, F_OK) == 0;
}

static void write_line(void *arg, enum log_level level, slice_t line)
{
    (void)arg;
    (void)level;
    size_t at = 0;
    while (at < line.len) {
        ssize_t n = write(STDERR_FILENO, line.ptr + at, line.len - at);
        if (n < 0 && errno != EINTR) {
            return;
        }
        at += n > 0 ? (size_t)n : 0;
    }
}

static int say(const struct buf *text, int code)
{
    for (size_t i = 0, n; i < text->len; i += n + 1) {
        const uint8_t *end = memchr(text->ptr + i, '\n', text->len - i);
        n = end != NULL ? (size_t)(end - text->ptr - i) : text->len - i;
        fprintf(stderr, "synaxis: %.*s\n", (int)n, (const char *)text->ptr + i);
    }
    return code;
}

uint64_t server_random(void)
{
    uint64_t v;
    ssize_t n = getrandom(&v, sizeof v, 0);
    syn_assert(n == sizeof v);
    return v;
}

/* Settings that are good by themselves, and not on this machine. */
static bool is_misplaced(const struct config *c, struct buf *error)
{
    size_t before = error->len;
    store_backend_check(c, error);
    return error->len > before;
}

static int server_open_files(struct server *sv)
{
    struct buf error = {0};
    enum store_status st = store_backend_open(&sv->config, server_random(), BACKEND_STARTING, &sv->at, &error);
    int code = st == STORE_OK ? 0 : say(&error, store_exit(st));
    buf_fini(&error);
    return code;
}

/* What the cluster was created with counts, not today's defaults: they follow the number of members. */
static int take_created(struct server *sv)
{
    struct buf known = {0}, lines = {0}, error = {0};
    int64_t groups = store_peek(&sv->at.location, &known);
    if (groups < 0) {
        fprintf(stderr, "synaxis: cannot read IDENTITY or KNOWN, which hold the cluster's settings: %s\n", files_why(&sv->at.files, (int)groups));
        return EXIT_IO;
    }
    slice_t created = cluster_meta_creation_settings(buf_slice(&known));
    if (groups > 0 && created.len == 0) { /* a directory of 3d04532 */
        buf_printf(&lines, "GROUPS=%u\n", (uint32_t)groups);
        config_typed_lines(&sv->config, &lines);
        created = buf_slice(&lines);
    }
    int code = 0;
    bool typed = consensus_is_bft(consensus_protocol(config_text(&sv->config, SETTING_CONSENSUS_TYPE))) && sv->config.values[SETTING_NODE_TYPE].source != FROM_DEFAULT;
    if (created.len > 0 && (!config_adopt_fixed(&sv->config, created, &error) ||
                            !config_adopt_fixed(&sv->config, cluster_meta_keyspace_setting(buf_slice(&known)), &error) ||
                            !config_adopt_fixed(&sv->config, layout_streams_line(created), &error) ||
                            (typed && !node_types_compatible(created, (uint32_t)config_number(&sv->config, SETTING_NODE_TYPE), &error)))) {
        fputs("synaxis: this data directory cannot be used: ", stderr);
        fprintf(stderr, "%.*s\n", (int)error.len, (const char *)error.ptr);
        code = EXIT_DATA;
    }
    buf_fini(&known);
    buf_fini(&lines);
    buf_fini(&error);
    return code;
}

static struct store_options store_options_of(const struct server *sv)
{
    return (struct store_options){
        .node_uuid_seed = server_random(),
        .self = config_self(&sv->config)->id,
        .node_name = slice_str(config_self(&sv->config)->name),
        .cluster_key = server_cluster_key(&sv->config),
        .groups = (uint32_t)config_number(&sv->config, SETTING_GROUPS),
        .segment_bytes = SEGMENT_BYTES,
        .hold_bytes = 1024 * 1024,
        .backlog_check = queue_log_check_bytes,
    };
}

static int server_open_store(struct server *sv)
{
    struct buf error = {0};
    struct store_options o = store_options_of(sv);
    enum store_status st = store_open(&sv->at.location, &o, &sv->store, &sv->recovered, &error);
    int code = st == STORE_OK ? 0 : say(&error, store_exit(st));
    buf_fini(&error);
    return code;
}

static int server_open_users(struct server *sv)
{
    const char *path = config_text(&sv->config, SETTING_ACL_FILE);
    struct buf error = {0};
    bool has_requirepass = config_text(&sv->config, SETTING_REQUIREPASS)[0] != '\0';
    int code = path[0] == '\0' || acl_file_open(&sv->acl_file, path, has_requirepass, &error) ? 0 : say(&error, EXIT_USAGE);
    sv->acl_file.sole_guard = config_relies_on_users(&sv->config, sv->listen_host);
    buf_fini(&error);
    return code;
}

static int server_restore(struct server *sv)
{
    struct buf error = {0};
    enum store_status st = node_restore(sv->shell->node, sv->store, &sv->recovered, &error);
    if (st != STORE_OK) {
        const char *advice = st == STORE_CORRUPT ? "; move DATA_DIR away and let the node rejoin" : "";
        fprintf(stderr, "synaxis: %.*s%s\n", (int)error.len, (const char *)error.ptr, advice);
    }
    buf_fini(&error);
    return store_exit(st);
}

static int listen_one(struct server *sv, uint16_t port, int what, const char *setting)
{
    const char *host = sv->listen_host;
    int rc = shell_listen(sv->shell, host, port, what);
    if (rc != 0) {
        fprintf(stderr, "synaxis: cannot listen on %s:%u (%s): %s\n", host, port, setting, uv_strerror(rc));
    }
    return rc == 0 ? 0 : EXIT_UNAVAILABLE;
}

static int listen_unix(struct server *sv)
{
    const char *path = sv->options.unix_socket;
    mode_t mode = (mode_t)strtoul(config_text(&sv->config, SETTING_UNIX_SOCKET_MODE), NULL, 8);
    int rc = path[0] != '\0' ? shell_listen_unix(sv->shell, path, mode) : 0;
    if (rc != 0) {
        fprintf(stderr, "synaxis: cannot listen on %s (UNIX_SOCKET): %s\n", path, unix_socket_explain(rc));
    }
    return rc == 0 ? 0 : EXIT_UNAVAILABLE;
}

int server_listen(struct server *sv)
{
    int rc = sv->config.is_gateway ? 0 : listen_one(sv, (uint16_t)config_number(&sv->config, SETTING_PEER_PORT), 0, "PEER_PORT");
    rc = rc ? rc : listen_one(sv, sv->options.resp_port, DOOR_RESP, "RESP_PORT");
    rc = rc ? rc : listen_one(sv, sv->options.http_port, DOOR_HTTP, "NODE_PORT");
    uint16_t metrics = (uint16_t)config_number(&sv->config, SETTING_METRICS_PORT);
    if (rc == 0 && metrics != 0 && metrics != sv->options.http_port) {
        rc = listen_one(sv, metrics, DOOR_HTTP, "METRICS_PORT");
    }
    uint16_t probes = (uint16_t)config_number(&sv->config, SETTING_PROBE_PORT);
    if (rc == 0 && probes != 0) {
        rc = listen_one(sv, probes, LISTEN_PROBES, "PROBE_PORT");
    }
    if (rc == 0 && sv->options.addresses.sentinel_port != 0 && !sv->config.is_gateway) {
        rc = listen_one(sv, sv->options.addresses.sentinel_port, LISTEN_SENTINEL, "SENTINEL_PORT");
    }
    return rc ? rc : listen_unix(sv);
}

void server_logger(struct server *sv)
{
    static const char *const levels[] = {"debug", "info", "warn", "error"};
    enum log_level level = LOG_INFO;
    for (int i = 0; i < 4; i++) {
        if (strcmp(config_text(&sv->config, SETTING_LOG_LEVEL), levels[i]) == 0) {
            level = (enum log_level)i;
        }
    }
    const char *format = config_text(&sv->config, SETTING_LOG_FORMAT);
    bool text = strcmp(format, "text") == 0 || (strcmp(format, "auto") == 0 && isatty(STDERR_FILENO));
    struct log_sink sink = {NULL, write_line};
    logger_init(&sv->logger, level, text ? LOG_FORMAT_TEXT : LOG_FORMAT_JSON, config_self(&sv->config)->name, sink);
}

/* Clients may not take the descriptors that files and links between nodes need. */
static uint64_t raise_fd_limit(uint64_t wanted)
{
    struct rlimit l;
    if (getrlimit(RLIMIT_NOFILE, &l) != 0) {
        return wanted;
    }
    rlim_t was = l.rlim_cur;
    l.rlim_cur = l.rlim_max;
    l.rlim_cur = setrlimit(RLIMIT_NOFILE, &l) == 0 ? l.rlim_max : was;
    uint64_t left = l.rlim_cur > 2 * LIMIT_RESERVED_DESCRIPTORS ? l.rlim_cur - LIMIT_RESERVED_DESCRIPTORS : l.rlim_cur / 2;
    return left < wanted ? left : wanted;
}

static void limit_clients(struct server *sv)
{
    unsigned long long wanted = config_number(&sv->config, SETTING_MAXCLIENTS);
    sv->clients_max = raise_fd_limit(wanted);
    if (sv->clients_max < wanted) {
        buf_printf(&sv->config.warnings,
                   "MAXCLIENTS is lowered from %llu to %llu, because this process may not open enough files: raise `ulimit -Hn` "
                   "(LimitNOFILE under systemd) to %llu\n",
                   wanted, (unsigned long long)sv->clients_max, wanted + LIMIT_RESERVED_DESCRIPTORS);
    }
}

/* What is odd about the settings but stops nothing. A node may start twice in one process (NODE_EXIT_RESTART). */
static void log_settings(const struct server *sv)
{
    struct buf text = {0};
    buf_append_str(&text, "settings: ");
    config_log(&sv->config, &text);
    buf_put_u8(&text, 0);
    shell_log(sv->shell, LOG_INFO, ABOUT(SETTINGS), (const char *)text.ptr);
    buf_clear(&text);
    if (sv->config.ignored.len > 0) {
        buf_printf(&text, "no settings of a node, so ignored: %.*s%c", (int)sv->config.ignored.len, (const char *)sv->config.ignored.ptr, 0);
        shell_log(sv->shell, LOG_INFO, ABOUT(SETTINGS), (const char *)text.ptr);
    }
    for (size_t i = 0, n; i < sv->config.warnings.len; i += n + 1) {
        const char *line = (const char *)sv->config.warnings.ptr + i;
        n = (size_t)((const char *)memchr(line, '\n', sv->config.warnings.len - i) - line);
        buf_clear(&text);
        buf_printf(&text, "%.*s%c", (int)n, line, 0);
        shell_log(sv->shell, LOG_WARN, ABOUT(SETTINGS), (const char *)text.ptr);
    }
    buf_fini(&text);
}

static void announce(struct server *sv)
{
    char text[512];
    snprintf(text, sizeof text, "synaxis %s: node %s of %u, %u groups; RESP %u, HTTP %u; data in %s%s", SYNAXIS_VERSION,
             config_self(&sv->config)->name, sv->options.n_members, sv->options.groups, sv->options.resp_port, sv->options.http_port,
             sv->at.description, sv->recovered.fresh ? " (new)" : "");
    shell_log(sv->shell, LOG_INFO, ABOUT(START), text);
    if (!store_backend_is_directory(&sv->config) && sv->at.witness.ctx == NULL) {
        shell_log(sv->shell, LOG_INFO, ABOUT(START),
                  "DATA_DIR is not a writable directory, so this node keeps no witness file: if Redis loses writes "
                  "while the node is down, only the other nodes can notice");
    }
    if (sv->recovered.torn_bytes > 0) {
        snprintf(text, sizeof text, "the log ended in an unfinished write: %llu bytes cut, none of them acknowledged",
                 (unsigned long long)sv->recovered.torn_bytes);
        shell_log(sv->shell, LOG_WARN, ABOUT(START), text);
    }
    if (!sv->options.cache_back && strcasecmp(config_text(&sv->config, SETTING_CACHE_WRITE_POLICY), "back") == 0) {
        shell_log(sv->shell, LOG_WARN, ABOUT(SETTINGS), "the cluster was created with CACHE_WRITE_POLICY in capital letters, which older programs took for through: "
                                       "it goes on so; a new cluster takes it as it is meant");
    }
}

/* For the life of the process, so once: a node may start twice in it. */
static void give_up(struct server *sv)
{
    char said[256];
    if (!sv->confined && strcmp(config_text(&sv->config, SETTING_SECCOMP), "on") == 0) {
        sv->confined = true;
        sandbox_filter_syscalls(said, sizeof said);
        shell_log(sv->shell, LOG_INFO, ABOUT(START), said);
    }
}

/* A sharded cluster stores no KEYSPACE line, so only the node can tell its directory from one that has no layout yet. */
static int check_keyspace(struct server *sv)
{
    struct buf error = {0};
    buf_append_str(&error, "this data directory cannot be used: ");
    int code = config_adopt_fixed(&sv->config, node_keyspace_setting(sv->shell->node), &error) ? 0 : say(&error, EXIT_DATA);
    buf_fini(&error);
    return code;
}

void server_begin_serving(struct server *sv)
{
    log_settings(sv);
    if (!allocator_start_purging()) {
        shell_log(sv->shell, LOG_INFO, ABOUT(START), "jemalloc's background thread is not available, so freed memory may stay resident");
    }
    give_up(sv);
    shell_notify_ready(sv->shell);
}

static int member_run_loop(struct server *sv, struct address_check **addresses)
{
    int code = server_restore(sv);
    code = code ? code : check_keyspace(sv);
    code = code ? code : server_open_users(sv);
    shell_catch_stop_signals(sv->shell);
    code = code ? code : server_listen(sv);
    store_backend_set_phase(&sv->at, code == 0 ? BACKEND_RUNNING : BACKEND_STOPPING);
    if (code == 0 && !disk_start(sv->shell, sv->store)) {
        fprintf(stderr, "synaxis: no threads for the log could be started\n");
        code = EXIT_UNAVAILABLE;
    }
    notify_extend_timeout_stop(&sv->notify);
    if (code == 0) {
        announce(sv);
        server_begin_serving(sv);
        redis_stall_monitor_start(&sv->store_watch, sv->shell, &sv->at);
        *addresses = address_check_start(sv->shell, sv->listen_host);
        identities_keep_asking(sv);
        code = shell_run(sv->shell);
        store_backend_set_phase(&sv->at, code == NODE_EXIT_RESTART ? BACKEND_TOOL : BACKEND_STOPPING);
        shell_finish_writes(sv->shell);
        shell_log(sv->shell, LOG_INFO, ABOUT(STOP), code == NODE_EXIT_RESTART ? "starting again" : "stopped");
    }
    return code;
}

int server_run(struct server *sv)
{
    sv->shell = xcalloc(1, sizeof *sv->shell);
    shell_init(sv->shell, &sv->logger);
    sv->shell->next_id += server_random() % SHELL_FIRST_ID_RANGE;
    sv->shell->max_clients = sv->clients_max;
    sv->shell->client_memory = sv->options.client_memory_bytes;
    sv->shell->notify = &sv->notify;
    sv->shell->keys = sv->options.keys != NULL ? &sv->keys : NULL;
    sv->shell->config = &sv->config;
    sv->shell->announces_outside = strcmp(config_text(&sv->config, SETTING_ANNOUNCE_TO), "outside") == 0;
    if (certs_enabled(&sv->certs)) {
        sv->shell->certs = &sv->certs;
        certs_watch(&sv->certs, sv->shell);
    }
    sv->shell->keepalive_ms = (uint32_t)config_number(&sv->config, SETTING_TCP_KEEPALIVE);
    sv->shell->user_timeout_ms = (uint32_t)config_number(&sv->config, SETTING_TCP_USER_TIMEOUT);
    sv->options.node_uuid = sv->recovered.node_uuid;
    sv->options.incarnation = sv->recovered.incarnation;
    sv->options.log_blocks = sv->recovered.blocks;
    sv->options.fresh = sv->recovered.fresh;
    sv->options.entropy = randombytes_buf;
    script_engine_fingerprints(&sv->options.script_fingerprint, &sv->options.portable_fingerprint);
    sv->options.acl_file = config_text(&sv->config, SETTING_ACL_FILE)[0] != '\0' && !sv->config.is_gateway ? &sv->acl_file : NULL;
    sv->options.clients_max = sv->clients_max;
    sv->shell->node = node_new(&sv->options, &sv->recovered, shell_now_ms(sv->shell), shell_wall_ms());
    struct address_check *addresses = NULL;
    int code = sv->config.is_gateway ? gateway_run_loop(sv) : sv->options.self == MEMBER_QUERY_SELF ? identities_run_loop(sv) : member_run_loop(sv, &addresses);
    buf_swap(&sv->learned, &sv->shell->learned);
    buf_fini(&sv->shell->learned);
    shell_fini(sv->shell);
    address_check_free(addresses);
    node_free(sv->shell->node);
    free(sv->shell);
    return code;
}

static void exit_at_once(int signum)
{
    (void)signum;
    _exit(0);
}

/* Until the loop runs, the node may be blocked in a name lookup or a call to Redis, and has nothing to hand over. The default action of
 * these signals is not enough, because process 1 of a container does not have it. */
static void exit_on_stop_signals(void)
{
    signal(SIGTERM, exit_at_once);
    signal(SIGINT, exit_at_once);
}

static int server_once(struct server *sv)
{
    exit_on_stop_signals(); /* The loop of an earlier start in this process has removed the handlers. */
    server_set_options(sv);
    store_backend_set_phase(&sv->at, BACKEND_STARTING);
    int code = server_open_store(sv);
    if (code != 0) {
        return code;
    }
    server_logger(sv);
    code = server_run(sv);
    acl_file_close(&sv->acl_file);
    store_recovered_free(&sv->recovered);
    store_close(sv->store);
    logger_fini(&sv->logger);
    return code;
}

/* The directory is as good as new: its node belongs to no cluster yet. */
static int take_learned(struct server *sv)
{
    struct buf error = {0};
    if (sv->learned.len == 0) {
        return take_created(sv); /* the directory has it */
    }
    bool is_members = sv->learned.ptr[0] == SERVICE_ADMIN; /* The alternative, settings, is text. */
    if (is_members && identities_learn(sv) != 0) {
        return EXIT_USAGE;
    }
    if (!is_members && !config_adopt_fixed(&sv->config, buf_slice(&sv->learned), &error)) {
        int code = say(&error, EXIT_USAGE);
        buf_fini(&error);
        return code;
    }
    const struct config_member *self = config_self(&sv->config);
    int err = is_members ? embedded_rename(&sv->at.files, self->id, slice_str(self->name))
                         : store_reinit(&sv->at.location, server_cluster_key(&sv->config), (uint32_t)config_number(&sv->config, SETTING_GROUPS));
    if (err != 0) {
        fprintf(stderr, "synaxis: cannot write IDENTITY: %s\n", strerror(-err));
        return EXIT_IO;
    }
    return 0;
}

/* Gives the members the identities that the store knows: the list may have been read in another way, or have changed, since the store was made.
 * A store that knows no members leaves that to the cluster. */
static int take_names(struct server *sv)
{
    struct config *c = &sv->config, *before = xmalloc(sizeof *before);
    struct buf first = {0}, error = {0}, known = {0};
    struct store_options o = store_options_of(sv);
    enum reading written = c->reading;
    enum store_status st = embedded_check_identity(&sv->at.files, &o, &first), other = st;
    while (other == STORE_MISMATCH && c->unlisted.len == 0 && config_next_interpretation(c) && c->reading != written) {
        o = store_options_of(sv);
        other = embedded_check_identity(&sv->at.files, &o, &error);
    }
    bool is_new = store_peek(&sv->at.location, &known) == 0, fits = other == STORE_OK && c->unlisted.len == 0;
    *before = *c;
    if (config_lists_only_addresses(c) && cluster_meta_members(buf_slice(&known), &sv->options) &&
        identities_adopt(c, sv->options.members, sv->options.n_members, !fits)) {
        o = store_options_of(sv);
        if (embedded_check_identity(&sv->at.files, &o, &error) == STORE_OK) {
            other = STORE_OK;
        } else {
            *c = *before;
        }
    }
    if (st != STORE_OK && other == STORE_OK) {
        buf_printf(&c->warnings, "this data directory is that of node %s: CLUSTER_NODES is read as %s@%s:%u, and so on\n", config_self(c)->name,
                   config_self(c)->name, config_self(c)->host, config_self(c)->port);
    }
    sv->asks_first = c->action == CONFIG_RUN && config_lists_only_addresses(c) && c->n_members > 1 && known.len == 0 &&
                     (other == STORE_MISMATCH || (other == STORE_OK && (is_new || !fits)));
    int code = sv->asks_first ? 0 : c->unlisted.len > 0 ? say(&c->unlisted, EXIT_USAGE) : other == STORE_OK ? 0 : say(&first, store_exit(st));
    buf_fini(&first);
    buf_fini(&error);
    buf_fini(&known);
    free(before);
    return code;
}

static int server_start(struct server *sv)
{
    signal(SIGPIPE, SIG_IGN);
    umask(077);
    limit_clients(sv);
    if (strcmp(config_text(&sv->config, SETTING_CORE_DUMPS), "off") == 0) {
        sandbox_disable_core_dumps();
    }
    if (strcmp(config_text(&sv->config, SETTING_SECCOMP), "on") == 0) {
        sandbox_no_new_privileges();
    }
    if (sv->config.is_gateway) {
        return gateway_start(sv);
    }
    int code = server_open_files(sv);
    if (code != 0) {
        return code;
    }
    notify_open(&sv->notify);
    notify_extend_timeout_start(&sv->notify, NOTIFY_WORK_MS);
    code = take_created(sv);
    code = code ? code : take_names(sv); /* server_check has seen neither Redis nor a directory that did not exist. */
    code = code ? code : sv->asks_first ? identities_ask_first(sv) : identities_learn(sv);
    do {
        code = code ? code : server_once(sv);
    } while (code == NODE_EXIT_RESTART && (code = take_learned(sv)) == 0);
    notify_extend_timeout_stop(&sv->notify);
    notify_close(&sv->notify);
    store_backend_close(&sv->at);
    buf_fini(&sv->learned);
    return code;
}

static int check_host(struct server *sv)
{
    struct buf error = {0};
    const char *host = config_text(&sv->config, SETTING_NODE_HOST), *why = listen_address_resolve(host, sv->listen_host);
    buf_printf(&error, "cannot listen on %s (NODE_HOST): %s", host, why != NULL ? why : "");
    int code = why == NULL ? 0 : say(&error, EXIT_UNAVAILABLE);
    buf_clear(&error);
    if (why == NULL && !config_may_listen(&sv->config, sv->listen_host, &error)) { /* a name may mean another address here than it should */
        code = say(&error, EXIT_USAGE);
    }
    buf_fini(&error);
    return code;
}

/* A file that cannot be read is left to server_open_users, which knows whether the cluster still needs it. */
static int check_default_user(struct server *sv)
{
    const char *path = config_text(&sv->config, SETTING_ACL_FILE), *host = config_text(&sv->config, SETTING_NODE_HOST);
    if (path[0] == '\0' || !config_relies_on_users(&sv->config, sv->listen_host[0] != '\0' ? sv->listen_host : host)) {
        return 0;
    }
    struct node_acl_file file;
    struct buf error = {0};
    int code = 0;
    if (acl_file_open(&file, path, false, &error) && acl_file_leaves_default_open(&file)) {
        buf_printf(&error,
                   "NODE_HOST=%s can be reached from other machines, and ACL_FILE=%s lets anybody run dangerous "
                   "commands as user default: add the line \"user default off\" to the file (in place of any "
                   "other for that user), or set REQUIREPASS",
                   host, path);
        code = say(&error, EXIT_USAGE);
    }
    acl_file_close(&file);
    buf_fini(&error);
    return code;
}

/* The data directory beside the settings, as it is: perhaps another process has it. */
static int check_directory(struct server *sv)
{
    struct buf error = {0};
    const char *dir = config_text(&sv->config, SETTING_DATA_DIR);
    enum store_status st = files_posix_open_readonly(dir, &sv->at.files, &error);
    int code = st == STORE_OK ? 0 : say(&error, store_exit(st));
    if (code == 0 && sv->at.files.ctx != NULL) {
        sv->at.location = embedded_location(&sv->at.files);
        code = take_created(sv);
        code = code ? code : take_names(sv);
        files_posix_close(&sv->at.files);
    }
    buf_fini(&error);
    return code;
}

static int check_script_memory(void)
{
    struct buf error = {0};
    int code = script_memory_reserve(&error) ? 0 : say(&error, EXIT_UNAVAILABLE);
    buf_fini(&error);
    return code;
}

/* All that --check-config says, and the start before it changes anything. 0, or the exit code. */
static int server_check(struct server *sv, bool loaded, struct buf *faults)
{
    if ((!sv->config.is_gateway && is_misplaced(&sv->config, faults)) || !loaded) {
        return say(faults, EXIT_USAGE);
    }
    int code = check_host(sv);
    code = code ? code : check_default_user(sv);
    code = code ? code : check_script_memory();
    if (sv->config.is_gateway) {
        return code == 0 && !certs_load(&sv->config, &sv->certs, faults) ? say(faults, EXIT_USAGE) : code;
    }
    code = code || !store_backend_is_directory(&sv->config) ? code : check_directory(sv);
    code = code == 0 && (!node_keys_load(&sv->config, &sv->keys, faults) || !certs_load(&sv->config, &sv->certs, faults)) ? say(faults, EXIT_USAGE) : code;
    if (code == 0 && sv->config.action == CONFIG_CHECK && sv->config.unlisted.len > 0) {
        return say(&sv->config.unlisted, EXIT_USAGE);
    }
    if (code == 0 && sv->config.action == CONFIG_CHECK) {
        code = start_probe(&sv->config, sv->listen_host, faults);
        say(faults, code);
    }
    return code;
}

/* Where settings come from; machine takes this machine's name, which may name the node. */
static struct config_input inputs(int argc, char *const *argv, char machine[256])
{
    memset(machine, 0, 256);
    gethostname(machine, 255);
    return (struct config_input){.argc = argc, .argv = argv, .env = environ, .read_file = server_read_file, .has_path = has_path, .host_name = machine,
                                 .memory_bytes = machine_memory_bytes()};
}

bool server_settings(int argc, char *const *argv, struct config *c, struct buf *error)
{
    char machine[256];
    struct config_input in = inputs(argc, argv, machine);
    return config_load(c, &in, error) && !is_misplaced(c, error);
}

static void print_warnings(const struct config *c)
{
    if (c->warnings.len > 0) {
        fwrite(c->warnings.ptr, 1, c->warnings.len, stderr);
    }
}

int server_main(int argc, char **argv, bool is_gateway)
{
    struct server *sv = xcalloc(1, sizeof *sv);
    struct buf text = {0};
    char machine[256];
    struct config_input in = inputs(argc, argv, machine);
    in.is_gateway = is_gateway;
    in.may_ask_cluster = true;
    int code = 0, sodium = sodium_init(); /* without it the library takes its slowest functions */
    syn_assert(sodium >= 0);
    bool loaded = config_load(&sv->config, &in, &text);
    if (loaded && sv->config.action == CONFIG_RUN) {
        exit_on_stop_signals();
    }
    if (loaded && sv->config.action == CONFIG_HELP) {
        config_help(&text);
        fwrite(text.ptr, 1, text.len, stdout);
    } else if (loaded && sv->config.action == CONFIG_PRINT) {
        print_warnings(&sv->config);
        config_print(&sv->config, &text);
        fwrite(text.ptr, 1, text.len, stdout);
    } else if ((code = server_check(sv, loaded, &text)) == 0 && sv->config.action == CONFIG_CHECK) {
        print_warnings(&sv->config);
        puts("the settings are good");
    } else if (code == 0) {
        code = server_start(sv);
    }
    config_fini(&sv->config);
    node_keys_wipe(&sv->keys);
    certs_free(&sv->certs);
    buf_fini(&text);
    free(sv);
    return code;
}
