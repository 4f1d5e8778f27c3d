/* Parses the time of --until. */
#ifndef SYN_CLI_BACKUP_PAST_TIME_H
#define SYN_CLI_BACKUP_PAST_TIME_H

#include <stdbool.h>
#include <stdint.h>

/* Parses a duration before `now_ms`, such as "90s", "1h30m ago" or "10 minutes ago", into a Unix time above 0. */
bool past_time_parse_ago(const char *text, uint64_t now_ms, uint64_t *wall_ms);

/* Parses a date and time into a Unix time above 0. It accepts ISO 8601, the output of date(1) and journalctl, a time of
 * today, and Unix seconds. Without a zone, the time is local. Returns NULL, or a static message for the user. */
const char *past_time_parse_date(const char *text, uint64_t now_ms, uint64_t *wall_ms);

#endif
