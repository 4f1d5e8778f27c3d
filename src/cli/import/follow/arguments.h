/* Finds options in replicated commands, and rewrites the forms that the target would not accept from a client. The
 * functions leave malformed commands as they are. */
#ifndef SYN_CLI_IMPORT_FOLLOW_ARGUMENTS_H
#define SYN_CLI_IMPORT_FOLLOW_ARGUMENTS_H

#include "utils/slice.h"

enum time_unit { NO_TIME, SECONDS, MILLISECONDS, UNIX_SECONDS, UNIX_MILLISECONDS };

/* Returns the unit of EX, PX, EXAT or PXAT, and NO_TIME for any other option. */
enum time_unit arguments_time_unit(slice_t option);
/* Returns the index of the first argument from `from` on that is `word`, or argc. */
uint32_t arguments_find(const slice_t *argv, uint32_t argc, uint32_t from, const char *word);

/* Moves the options that Redis 8 allows after the fields of a hash command in front of FIELDS. Each field has `width`
 * arguments. Returns the index at which the options then end. */
uint32_t arguments_put_fields_last(slice_t *argv, uint32_t argc, uint32_t width);
/* Removes LIMIT from XADD or XTRIM, and returns the new argc. A master makes approximate trimming exact but leaves that
 * option in the command, which only a replica accepts. */
uint32_t arguments_drop_trim_limit(slice_t *argv, uint32_t argc);

#endif
