/* Implements redis_conf.h. */
#include "utils/settings/redis_conf.h"

#include "utils/config_internal.h"
#include "utils/glob.h"

/* These glob patterns are separated by spaces. */
static const char DIRECTIVES[] =
    "aclfile active* always-show-logo aof-* append* auto-aof-* bind client-*-limit cluster-announce-* "
    "cluster-config-file cluster-enabled cluster-node-timeout daemonize databases dbfilename dir hz include "
    "io-threads* latency-* lazyfree-* loadmodule logfile loglevel lua-time-limit masterauth masteruser maxclients "
    "maxmemory maxmemory-* min-replicas-* min-slaves-* notify-keyspace-events pidfile port protected-mode "
    "proto-max-bulk-len rdb* rename-command repl-* replica-* replicaof requirepass save sentinel slave* slowlog-* "
    "stop-writes-on-bgsave-error supervised syslog-* tcp-backlog tcp-keepalive timeout tls-*-file tls-auth-clients "
    "tls-port unixsocket unixsocketperm user *-max-*-*";

bool redis_conf_is_directive(slice_t name)
{
    slice_t rest = slice_str(DIRECTIVES), pattern;
    while (config_next(&rest, ' ', &pattern)) {
        if (glob_match(pattern, name)) {
            return true;
        }
    }
    return false;
}

unsigned redis_conf_find_line(slice_t text)
{
    slice_t line;
    for (unsigned number = 1; config_next(&text, '\n', &line); number++) {
        size_t len = 0;
        while (len < line.len && strchr(" \t=#", line.ptr[len]) == NULL) {
            len++;
        }
        slice_t arguments = config_trim(slice_of(line.ptr + len, line.len - len));
        if (arguments.len > 0 && arguments.ptr[0] != '=' && redis_conf_is_directive(slice_of(line.ptr, len))) {
            return number;
        }
    }
    return 0;
}

bool redis_conf_is_argument(const char *argument)
{
    return strcmp(argument, "-") == 0 || glob_match(SLICE_LIT("*.conf"), slice_str(argument));
}
