/* Recognises Redis' configuration, so that a user who passes it to the server is told how to translate it. */
#ifndef SYN_UTILS_SETTINGS_REDIS_CONF_H
#define SYN_UTILS_SETTINGS_REDIS_CONF_H

#include "utils/slice.h"

/* The end of every such message. */
#define REDIS_CONF_ADVICE "docs/migrate.md maps the lines of redis.conf to settings"

/* Returns true if `name` is a common directive of redis.conf or sentinel.conf, in lower case. */
bool redis_conf_is_directive(slice_t name);

/* Returns the number of the first line of `text` that is such a directive with its arguments, or 0 if there is none. */
unsigned redis_conf_find_line(slice_t text);

/* Returns true if a program's argument is what redis-server takes as its configuration: a .conf file, or - for stdin.
 */
bool redis_conf_is_argument(const char *argument);

#endif
