/* Fuzzes the parsers of text that people write: settings, command lines, URLs, ACL files, key files, patterns and
 * numbers, the names of files, systemd's variables, the kernel's cgroup files, time zones, and stored jobs. The first
 * byte selects the parser (CASES). */
#include "fuzz_input.h"

#include "cli/backup/backup_directory.h"
#include "cli/backup/past_time.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/resp_client.h"
#include "client/node_url.h"
#include "client/time_zone.h"
#include "communication/backup_codec.h"
#include "communication/cert_name_match.h"
#include "communication/json_merge.h"
#include "communication/peer_keys.h"
#include "io/memory/machine_memory.h"
#include "io/monitoring/systemd_notify.h"
#include "io/redis_store/redis_url.h"
#include "nodes/replicated/access/access_change.h"
#include "nodes/replicated/access/access_user.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/replicated/string_ops/cache_real.h"
#include "nodes/keyspace/survey/job_text.h"
#include "storage/embedded/embedded_private.h"
#include "storage/redis/server_check.h"
#include "utils/config.h"
#include "utils/text/decimal.h"
#include "utils/glob.h"
#include "utils/settings/key_event_classes.h"
#include "utils/number.h"
#include "utils/text/text.h"
#include "utils/settings/units.h"

#include <fnmatch.h>
#include <jansson.h>
#include <math.h>

enum { WORDS_MAX = 32, GLOB_BYTES_MAX = 256, GROUPS = 8 };

/* Splits a line at its spaces into a NULL-terminated list, and returns the number of words. */
static int split_words(slice_t line, char *words[WORDS_MAX + 1])
{
    int n = 0;
    while (line.len > 0 && n < WORDS_MAX) {
        words[n++] = copy_text(take_until(&line, ' '));
    }
    words[n] = NULL;
    return n;
}

static void free_words(char **words)
{
    for (; *words != NULL; words++) {
        free(*words);
    }
}

/* Every path names the same file, whose contents are the slice at `arg`. */
static bool read_file(void *arg, const char *path, struct buf *out, const char **why)
{
    (void)path, (void)why;
    buf_append_slice(out, *(const slice_t *)arg);
    return true;
}

/* The input is a line of flags, a line of environment variables, and a file. */
static void check_settings(slice_t input)
{
    static struct config c;
    char *flags[WORDS_MAX + 1], *env[WORDS_MAX + 1];
    struct buf error = {0}, text = {0};
    int n_flags = split_words(take_until(&input, '\n'), flags);
    split_words(take_until(&input, '\n'), env);
    struct config_input in = {
        .argc = n_flags, .argv = flags, .env = env, .arg = &input, .read_file = read_file, .host_name = "db1"};
    bool ok = config_load(&c, &in, &error);
    syn_assert(ok == (error.len == 0));
    if (ok && c.action != CONFIG_HELP) {
        syn_assert(c.self < c.n_members && c.n_members <= CONFIG_MEMBERS_MAX);
        config_fixed_lines(&c, &text);
        syn_assert(config_adopt_fixed(&c, buf_slice(&text), &error));
        config_print(&c, &text);
        config_log(&c, &text);
        config_next_interpretation(&c);
        syn_assert(config_adopt_fixed(&c, input, &error) == (error.len == 0));
    }
    config_fini(&c);
    free_words(flags);
    free_words(env);
    buf_fini(&error);
    buf_fini(&text);
}

/* The input is a line with the name of a command, and its options and operands. The command is not run. */
static void check_command_line(slice_t input)
{
    slice_t path = take_until(&input, '\n');
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (!slice_eq(path, slice_str(CLI_COMMANDS[i].path))) {
            continue;
        }
        char *words[WORDS_MAX + 1], *reordered[WORDS_MAX + 1], *message;
        size_t message_len;
        int n = split_words(input, words);
        memcpy(reordered, words, sizeof words);
        struct cli c = {.command = &CLI_COMMANDS[i], .err = open_memstream(&message, &message_len)};
        cli_options_init(&c.opt);
        bool ok = cli_parse(&c, n, reordered);
        fclose(c.err);
        syn_assert(ok ? c.opt.help || c.argc <= c.command->operands_max : message_len > 0);
        free(message);
        free_words(words);
    }
}

/* The input is a whole command line. It is dispatched only if it names no command, so that no command is run. */
static void check_command_search(slice_t input)
{
    char json[] = "--json", *words[WORDS_MAX + 1], *argv[WORDS_MAX + 3] = {NULL, json}, *message;
    size_t message_len;
    int n = split_words(input, words);
    memcpy(argv + 2, words, ((size_t)n + 1) * sizeof *words);
    cli_reorder(n + 2, argv);
    if (argv[1] == json) {
        FILE *output = open_memstream(&message, &message_len);
        struct cli c = {.out = output, .err = output};
        cli_options_init(&c.opt);
        cli_dispatch(&c, n + 1, argv + 1);
        fclose(output);
        syn_assert(c.command == NULL && message_len > 0);
        free(message);
    }
    free_words(words);
}

static void check_addresses(slice_t input)
{
    static struct endpoint endpoints[ENDPOINTS_MAX];
    char *text = copy_text(input), why[300] = "";
    struct buf error = {0};
    struct redis_url url;
    bool ok = redis_url_parse(text, &url, &error);
    syn_assert(ok == (error.len == 0));
    syn_assert(!ok || (strnlen(url.host, sizeof url.host) < sizeof url.host && url.host[0] != '\0' &&
                       strnlen(url.password, sizeof url.password) < sizeof url.password));
    uint32_t n = endpoints_parse(text, 7379, endpoints, why, sizeof why);
    syn_assert((n == 0) == (why[0] != '\0'));
    for (uint32_t i = 0; i < n; i++) {
        syn_assert(endpoints[i].port != 0 && strstr(text, endpoints[i].host) != NULL);
    }
    struct url_login login = {0};
    why[0] = '\0';
    syn_assert(node_url_parse(text, 7379, endpoints, &login, why, sizeof why) > 0 || why[0] != '\0');
    url_login_fini(&login);
    struct config_member member;
    buf_clear(&error);
    syn_assert(config_parse_member(input, &member, &error) == (error.len == 0));
    buf_fini(&error);
    free(text);
}

static void check_acl_file(slice_t input)
{
    struct buf why = {0};
    if (access_text_check(input, "users.acl", true, &why)) {
        /* A default user who is mentioned nowhere has all rights and no password. */
        syn_assert(access_text_leaves_default_open(input) || memchr(input.ptr, 'd', input.len) != NULL);
    }
    buf_fini(&why);
}

/* Users are stored as the line that describes them, so that line must parse to the same user. */
static void check_acl_rules(slice_t input)
{
    struct access_user user, again;
    struct buf line = {0}, line_again = {0};
    access_user_init(&user);
    access_user_init(&again);
    if (access_user_parse(&user, input, NULL) == NULL) {
        access_user_describe(&user, &line);
        syn_assert(access_user_parse(&again, buf_slice(&line), NULL) == NULL);
        access_user_describe(&again, &line_again);
        syn_assert(user.n == again.n && slice_eq(buf_slice(&line), buf_slice(&line_again)));
    }
    access_user_fini(&user);
    access_user_fini(&again);
    buf_fini(&line);
    buf_fini(&line_again);
}

static void check_key_file(slice_t input)
{
    struct peer_public_keys keys, keys_again;
    uint8_t seed[PEER_KEY_BYTES], seed_again[PEER_KEY_BYTES];
    struct buf error = {0}, text = {0};
    bool is_public = peer_keys_read_public(input, "n1", &keys, &error);
    syn_assert(is_public == (error.len == 0));
    if (is_public) {
        peer_keys_write_public(&text, "n1", &keys);
        syn_assert(peer_keys_read_public(buf_slice(&text), "n1", &keys_again, &error) && keys.n == keys_again.n);
        syn_assert(memcmp(keys.keys, keys_again.keys, keys.n * sizeof keys.keys[0]) == 0);
    }
    if (peer_keys_read_private(input, "n1", seed, &error)) {
        syn_assert(!is_public);
        peer_keys_write_private(&text, "n1", seed);
        syn_assert(peer_keys_read_private(buf_slice(&text), "n1", seed_again, &error));
        syn_assert(memcmp(seed, seed_again, sizeof seed) == 0);
    }
    buf_fini(&error);
    buf_fini(&text);
}

/* The input is a line with a pattern, and a name. Patterns that mean the same to fnmatch() are compared with it. */
static void check_patterns(slice_t input)
{
    input.len = input.len < GLOB_BYTES_MAX ? input.len : GLOB_BYTES_MAX;
    slice_t pattern = take_until(&input, '\n');
    char *pattern_text = copy_text(pattern), *name = copy_text(input);
    bool matches = glob_match(pattern, input);
    if (strcspn(pattern_text, "[\\") == pattern.len && strlen(name) == input.len) {
        syn_assert(matches == (fnmatch(pattern_text, name, 0) == 0));
    }
    struct buf escaped = {0};
    for (size_t i = 0; i < input.len; i++) {
        buf_put_u8(&escaped, '\\');
        buf_put_u8(&escaped, input.ptr[i]);
    }
    syn_assert(glob_match(buf_slice(&escaped), input));
    syn_assert(!cert_names_match_node(pattern, SLICE_LIT("n1"), input) || pattern.len > 0);
    buf_fini(&escaped);
    free(pattern_text);
    free(name);
}

/* Compares the conversions of doubles, which scores and scripts use, with those of the C library. */
static void check_double(const char *text)
{
    char ours[DECIMAL_TEXT_BYTES + 1], theirs[DECIMAL_TEXT_BYTES], *end;
    double value, again, expected = strtod(text, &end);
    syn_assert(decimal_parse(text, &value) == (size_t)(end - text));
    if (isnan(expected)) {
        syn_assert(isnan(value));
        return;
    }
    /* Some releases of glibc round hexadecimal subnormal numbers wrongly. */
    syn_assert(value == expected || (!isnormal(expected) && strpbrk(text, "xX") != NULL));
    ours[decimal_print_short(ours, value)] = '\0';
    syn_assert(decimal_parse(ours, &again) == strlen(ours) && again == value);
    int precision = (int)(strlen(text) % (DECIMAL_PRECISION_MAX + 1));
    ours[decimal_print(ours, value, 'g', precision, false)] = '\0';
    snprintf(theirs, sizeof theirs, "%.*g", precision, value);
    syn_assert(strcmp(ours, theirs) == 0);
}

static void check_numbers(slice_t input)
{
    char *text = copy_text(input), digits[21], *end;
    int64_t integer;
    uint64_t ms, bytes, number;
    check_double(text);
    size_t used = decimal_parse_unsigned(text, 10, &number);
    syn_assert(number == strtoull(text, &end, 10) && used == (size_t)(end - text));
    bool is_integer = number_parse(input, &integer), is_ms = units_ms(input, &ms);
    bool is_bytes = units_bytes(input, &bytes);
    syn_assert(!is_integer || slice_eq(number_print(digits, integer), input));
    syn_assert(!is_integer || integer < 0 || (is_ms && is_bytes && ms == number && bytes == number));
    struct real real;
    struct buf printed = {0};
    if (real_parse(input, &real) && !real.infinite) {
        real_print(&printed, real);
        syn_assert(!is_integer || slice_eq(buf_slice(&printed), input));
    }
    buf_fini(&printed);
    free(text);
}

/* A file must decode to the same text whether it is read at once or byte by byte. */
static void check_encodings(slice_t input)
{
    struct text_input whole = {0}, pieces = {0};
    struct buf at_once = {0}, bytewise = {0};
    text_read(&whole, input, true, &at_once);
    for (size_t i = 0; i < input.len; i++) {
        text_read(&pieces, slice_of(input.ptr + i, 1), i + 1 == input.len, &bytewise);
    }
    syn_assert(slice_eq(buf_slice(&at_once), buf_slice(&bytewise)));
    buf_fini(&at_once);
    buf_fini(&bytewise);
}

/* The input is a line with keyspace event classes, and the line of the creation settings that divides the groups. */
static void check_setting_values(slice_t input)
{
    char letters[KEY_EVENT_CLASSES_TEXT_BYTES];
    uint32_t classes, classes_again;
    if (key_event_classes_parse(take_until(&input, '\n'), &classes) == NULL) {
        key_event_classes_print(classes, letters);
        syn_assert(key_event_classes_parse(slice_str(letters), &classes_again) == NULL);
        syn_assert((classes | EVENTS_NEW) == (classes_again | EVENTS_NEW));
    }
    struct service_layout layout, again;
    struct buf line = {0};
    if (layout_parse(layout_find_line(input), GROUPS, &layout)) {
        layout_format(&layout, &line);
        syn_assert(layout_parse(layout_find_line(buf_slice(&line)), GROUPS, &again));
        syn_assert(layout.n_classes == again.n_classes);
        uint32_t group = shard_map_follow(&layout.splits, 0, input);
        syn_assert(group < GROUPS && shard_map_ancestor(&again.splits, group, 0) == 0);
    }
    buf_fini(&line);
}

static void check_redis_info(slice_t input)
{
    struct redis_durability durability = {0};
    struct buf error = {0};
    syn_assert(redis_check_server(input, &durability, &error) == (error.len == 0));
    redis_parse_appendfsync(input, &durability);
    syn_assert(durability.fsync_known || !durability.fsync_always);
    buf_fini(&error);
}

/* Each line is one node's part of a page of the console. The merged page must be a JSON object. */
static void check_console_parts(slice_t input)
{
    struct json_merge merge = {0};
    struct buf page = {0};
    while (input.len > 0) {
        json_merge_add(&merge, take_until(&input, '\n'));
    }
    json_merge_sort(&merge, "list", 2);
    json_merge_finish(&merge, &page);
    json_t *object = json_loadb((const char *)page.ptr, page.len, JSON_ALLOW_NUL, NULL);
    syn_assert(json_is_object(object));
    json_decref(object);
    buf_fini(&page);
}

/* The input is a line with the memory limit of the root cgroup, and the contents of /proc/self/cgroup. */
static void check_cgroup_files(slice_t input)
{
    if (memmem(input.ptr, input.len, "..", 2) != NULL) {
        return; /* The path would lead out of the temporary directory. */
    }
    char mount[] = "/tmp/synaxis-fuzz-XXXXXX", path[64];
    char *limit = copy_text(take_until(&input, '\n'));
    syn_assert(mkdtemp(mount) != NULL);
    write_file(mount, "memory.max", slice_str(limit));
    int fd = memory_file(input, path);
    uint64_t bytes = cgroup_memory_bytes(path, mount);
    syn_assert(bytes == UINT64_MAX || bytes == strtoull(limit, NULL, 10));
    close(fd);
    snprintf(path, sizeof path, "%s/memory.max", mount);
    syn_assert(unlink(path) == 0 && rmdir(mount) == 0);
    free(limit);
}

/* A name in the data directory is accepted only if the store would write it in the same way. */
static void check_data_file_name(slice_t input)
{
    char *name = copy_text(input), again[FILE_NAME_BYTES] = "";
    uint32_t group;
    uint64_t number;
    if (segment_number(name, &number)) {
        segment_name(again, number);
    } else if (snapshot_name_parse(name, &group, &number)) {
        snapshot_name(again, group, number);
    } else if (backlog_name_parse(name, &group, &number)) {
        backlog_name(again, group, number);
    }
    syn_assert(again[0] == '\0' || strcmp(again, name) == 0);
    free(name);
}

/* The input is a line with a cluster's ID, a line with the name of a file in a directory of backups, and its contents.
 * A file that is counted as an old backup must have a backup's name and header. */
static void check_backup_directory(slice_t input)
{
    static struct backup_directory d;
    char path[] = "/tmp/synaxis-fuzz-XXXXXX";
    slice_t cluster_id = take_until(&input, '\n');
    char *name = copy_text(take_until(&input, '\n'));
    if (name[0] != '\0' && name[0] != '.' && strchr(name, '/') == NULL && strlen(name) <= NAME_MAX) {
        syn_assert(mkdtemp(path) != NULL);
        syn_assert(backup_directory_open(&d, path, cluster_id));
        write_file(path, name, input);
        bool has_id = strcmp(d.ending, ".backup") != 0;
        syn_assert(backup_directory_prune(&d, 1) == has_id && (has_id || d.deleted == 0));
        syn_assert(d.deleted == 0 || (fnmatch("synaxis-*T*Z*.backup", name, 0) == 0 &&
                                      memmem(input.ptr, input.len, BACKUP_MAGIC, strlen(BACKUP_MAGIC)) != NULL));
        remove_directory(path);
    }
    free(name);
}

/* The input has a line for each of systemd's variables. An empty line leaves one unset. Nothing is sent. */
static void check_systemd_variables(slice_t input)
{
    static const char *const NAMES[] = {"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"};
    struct buf assignments[COUNT(NAMES)] = {0};
    struct notify notify;
    for (size_t i = 0; i < COUNT(NAMES); i++) {
        slice_t value = take_until(&input, '\n');
        buf_printf(&assignments[i], "%s=", NAMES[i]);
        buf_append_slice(&assignments[i], value);
        buf_put_u8(&assignments[i], 0);
        unsetenv(NAMES[i]);
        if (value.len > 0) {
            putenv((char *)assignments[i].ptr); /* setenv() would keep a copy of every value. */
        }
    }
    notify_open(&notify);
    syn_assert(notify.to_bytes <= sizeof notify.to && (notify.fd >= 0 || notify.watchdog_ms == 0));
    notify_close(&notify);
    for (size_t i = 0; i < COUNT(NAMES); i++) {
        unsetenv(NAMES[i]);
        buf_fini(&assignments[i]);
    }
}

/* The input is a stored job, in which the console looks for the name of a queue. */
static void check_job_text(slice_t input)
{
    struct buf name = {0};
    int64_t work_left = 200;
    job_text_member(input, "queue", &work_left, &name);
    job_text_after(input, SLICE_LIT("\"routing_key\""), &name);
    for (size_t before = input.len; job_text_pop_string(&input, &name); before = input.len) {
        syn_assert(input.len < before);
    }
    buf_fini(&name);
}

/* The input is the value of --until, which must never become 0, the end of the archive. */
static void check_past_time(slice_t input)
{
    uint64_t now_ms = UINT64_C(1795446000000), ms;
    struct buf text = {0};
    buf_append_slice(&text, input);
    buf_put_u8(&text, 0);
    syn_assert(!past_time_parse_ago((const char *)text.ptr, now_ms, &ms) || (ms > 0 && ms <= now_ms));
    syn_assert(past_time_parse_date((const char *)text.ptr, now_ms, &ms) != NULL || ms > 0);
    buf_fini(&text);
}

/* The input is a TZif file. If it is accepted, offsets and times must alternate in a JSON array. */
static void check_time_zone(slice_t input)
{
    static char assignment[64];
    char directory[] = "/tmp/synaxis-fuzz-XXXXXX";
    struct buf offsets = {0};
    syn_assert(mkdtemp(directory) != NULL);
    write_file(directory, "Zone", input);
    snprintf(assignment, sizeof assignment, "TZDIR=%s", directory);
    putenv(assignment);
    if (time_zone_put_offsets(&offsets, "Zone", INT64_C(1795446000000))) {
        json_t *array = json_loadb((const char *)offsets.ptr, offsets.len, 0, NULL);
        syn_assert(json_array_size(array) % 2 == 1);
        json_decref(array);
    }
    unsetenv("TZDIR");
    remove_directory(directory);
    buf_fini(&offsets);
}

static const struct fuzz_case CASES[] = {
    {'s', check_settings},         {'c', check_command_line},      {'u', check_addresses},
    {'a', check_acl_file},         {'r', check_acl_rules},         {'k', check_key_file},
    {'g', check_patterns},         {'n', check_numbers},           {'e', check_encodings},
    {'v', check_setting_values},   {'i', check_redis_info},        {'j', check_console_parts},
    {'m', check_cgroup_files},     {'w', check_command_search},    {'f', check_data_file_name},
    {'b', check_backup_directory}, {'d', check_systemd_variables}, {'q', check_job_text},
    {'t', check_past_time},        {'z', check_time_zone},
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return run_case(CASES, COUNT(CASES), slice_of(data, size));
}
