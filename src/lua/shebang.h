/* The flags in a script's "#!lua" line. */
#ifndef SYN_LUA_SHEBANG_H
#define SYN_LUA_SHEBANG_H

#include "utils/slice.h"

/* The low bits follow the order of the flags' names in shebang.c. */
enum shebang_flags { SHEBANG_NO_WRITES = 1, SHEBANG_ALLOW_OOM = 2, SHEBANG_PRESENT = 128 };

/* Returns the script's shebang_flags, or 0 if it has no valid "#!lua" line. */
unsigned shebang_flags(slice_t text);

#endif
