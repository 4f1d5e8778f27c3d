/* Records the calls of the functions in src/nodes/legacy/, which meson.build compiles with -finstrument-functions.
 *
 * Each call appends an i64 to the file LEGACY_TRACE: the function's address relative to __cyg_profile_func_enter().
 * Nothing is buffered, so the file is complete even if the process is killed. */
#include "utils/assert.h"

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

static int trace_fd = -1;

__attribute__((constructor)) static void open_trace(void)
{
    const char *path = getenv("LEGACY_TRACE");
    syn_assert(path != NULL);
    trace_fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    syn_assert(trace_fd >= 0);
}

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The compiler sets these names.
void __cyg_profile_func_enter(void *function, void *caller);

__attribute__((used)) void __cyg_profile_func_enter(void *function, void *caller)
{
    (void)caller;
    int64_t offset = (intptr_t)function - (intptr_t)__cyg_profile_func_enter;
    ssize_t written = write(trace_fd, &offset, sizeof offset);
    syn_assert(written == sizeof offset);
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)
