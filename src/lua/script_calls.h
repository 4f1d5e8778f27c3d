/* Finds the commands that a script can call, without running it. This decides the results of entries, so a change needs
 * a cluster version. */
#ifndef SYN_LUA_SCRIPT_CALLS_H
#define SYN_LUA_SCRIPT_CALLS_H

#include "utils/slice.h"

/* Passes the quoted command name of each call in a valid script to `found`. `may_repeat` is false only if that call
 * runs at most once. Returns false if the script may call other commands too: it computes a name, loads code, or uses
 * redis.call other than directly, through a local variable or through pcall. */
bool script_list_calls(slice_t text, void (*found)(void *arg, slice_t name, bool may_repeat), void *arg);

#endif
