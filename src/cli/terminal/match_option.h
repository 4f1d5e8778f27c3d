/* Selects names by the patterns of --match. SCAN and LOCK.LIST take only one pattern, so with several, a command lists
 * all names once and filters them itself. A name that matches several patterns is thus handled once. */
#ifndef SYN_CLI_TERMINAL_MATCH_OPTION_H
#define SYN_CLI_TERMINAL_MATCH_OPTION_H

#include "cli/cli_args.h"
#include "utils/glob.h"

/* Returns true if `name` matches any of the patterns, or if there are none. */
static inline bool match_selects(const struct cli_list *patterns, slice_t name)
{
    bool found = patterns->n == 0;
    for (uint32_t i = 0; i < patterns->n && !found; i++) {
        found = glob_match(slice_str(patterns->v[i]), name);
    }
    return found;
}

/* Returns the pattern to send as MATCH, or NULL to list all names. */
static inline const char *match_server_pattern(const struct cli_list *patterns)
{
    return patterns->n == 1 ? patterns->v[0] : NULL;
}

/* Returns true if a name that the server listed for match_server_pattern() is selected. */
static inline bool match_keeps_listed(const struct cli_list *patterns, slice_t name)
{
    return match_server_pattern(patterns) != NULL || match_selects(patterns, name);
}

#endif
