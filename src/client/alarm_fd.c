/* Implements alarms with a timerfd on CLOCK_BOOTTIME, which is the clock of now_ms() in resp_client.c. */
#include "client/alarm_fd.h"

#include "utils/assert.h"

#include <sys/timerfd.h>
#include <time.h>

int alarm_fd_new(void)
{
    return timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
}

void alarm_fd_set(int fd, uint64_t at_ms)
{
    struct itimerspec when = {
        .it_value = {.tv_sec = (time_t)(at_ms / 1000), .tv_nsec = (long)(at_ms % 1000 * 1000000)}};
    int rc = timerfd_settime(fd, TFD_TIMER_ABSTIME, &when, NULL);
    syn_assert(rc == 0);
}
