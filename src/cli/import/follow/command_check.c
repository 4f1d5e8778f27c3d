/* Warns about the commands in the source's statistics that would stop --follow. They do not stop it now, because the
 * statistics show neither whether a command is still in use, nor on which keys. */
#include "cli/import/import.h"

#include "cli/import/follow/replay.h"
#include "utils/settings/units.h"

#include <inttypes.h>

/* Returns a field of a line such as "set:calls=2,usec=9,failed_calls=0", or 0. */
static uint64_t statistic(slice_t line, const char *prefix)
{
    uint64_t number = 0;
    const uint8_t *at = memmem(line.ptr, line.len, prefix, strlen(prefix));
    if (at != NULL) {
        at += strlen(prefix);
        units_digits(slice_of(at, line.len - (size_t)(at - line.ptr)), &number, &(slice_t){0});
    }
    return number;
}

/* Runs a query. If the server refuses it, this says that the check is skipped, and returns false. */
static bool ask(struct import_server *s, struct buf *reply, const slice_t *argv, uint32_t argc)
{
    char reason[IMPORT_REASON_BYTES];
    bool answered = import_call(s, reply, argv, argc);
    if (answered && resp_is_error(buf_slice(reply))) {
        import_say(s->report, "cannot check which commands the source uses: %s",
                   import_describe_error(s, buf_slice(reply), reason));
        return false;
    }
    return answered;
}

/* Returns true if a reply to COMMAND INFO describes a command, which must have `flag` unless that is NULL. */
static bool describes_command(const struct buf *reply, const char *flag)
{
    struct reader in = reader_of(buf_slice(reply));
    struct resp_value list, row, name, arity, flags, item;
    if (!resp_next(&in, &list) || !resp_next(&in, &row) || !resp_next(&in, &name) || !resp_next(&in, &arity) ||
        !resp_next(&in, &flags)) {
        return false;
    }
    bool found = flag == NULL;
    for (uint32_t i = 0; !found && i < flags.count && resp_next(&in, &item); i++) {
        found = slice_ieq(item.str, flag);
    }
    return found;
}

/* Returns false if a server does not describe its commands. */
static bool check_command(struct import *im, slice_t name, uint64_t calls)
{
    struct buf reply = {0};
    const char *problem = NULL;
    bool answered = true;
    if (replay_needs_one_group(name) && im->target_is_sharded && im->target_database <= 0) {
        problem = "its keys are in different Raft groups of the sharded target";
    } else if (!replay_translates(name)) {
        answered = ask(&im->target, &reply, ARGS(WORD("COMMAND"), WORD("INFO"), name));
        if (answered && !describes_command(&reply, NULL)) {
            answered = ask(&im->source, &reply, ARGS(WORD("COMMAND"), WORD("INFO"), name));
            problem = describes_command(&reply, "write")
                          ? "it writes a selected key, because the target lacks that command"
                          : NULL;
        }
    }
    if (problem != NULL) {
        import_say(&im->report,
                   "warning: the source has run %.*s (calls: %" PRIu64
                   "). The import cannot apply it, and will stop, if %s",
                   SHOWN(name), calls, problem);
    }
    buf_fini(&reply);
    return answered;
}

void import_check_source_commands(struct import *im)
{
    struct buf info = {0};
    bool answered = ask(&im->source, &info, ARGS(WORD("INFO"), WORD("commandstats")));
    for (slice_t rest = buf_slice(&info), line;
         answered && (line = import_next_info_line(&rest, "cmdstat_")).ptr != NULL;) {
        const uint8_t *colon = memchr(line.ptr, ':', line.len);
        uint64_t calls = statistic(line, ":calls="), failed = statistic(line, ",failed_calls=");
        if (colon != NULL && calls > failed) {
            answered = check_command(im, slice_of(line.ptr, (size_t)(colon - line.ptr)), calls - failed);
        }
    }
    buf_fini(&info);
}
