/* Implements watchdog.h. */
#include "watchdog.h"

#include "utils/assert.h"

#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/time.h>
#include <unistd.h>

enum { EVENT_SECONDS_MAX = 30, NO_EVENT = -1 };

static volatile sig_atomic_t event_seconds = NO_EVENT;

static void on_second(int signum)
{
    static const char reason[] =
        "SEED FAILED: one event has used 30 s of CPU time, so it is probably an endless loop\n";
    (void)signum;
    if (event_seconds != NO_EVENT && ++event_seconds >= EVENT_SECONDS_MAX) {
        ssize_t written = write(STDERR_FILENO, reason, sizeof reason - 1);
        (void)written;
        abort();
    }
}

void watchdog_start(void)
{
    struct sigaction action = {.sa_handler = on_second, .sa_flags = SA_RESTART};
    struct itimerval every_second = {.it_interval = {.tv_sec = 1}, .it_value = {.tv_sec = 1}};
    sigemptyset(&action.sa_mask);
    bool is_started = sigaction(SIGVTALRM, &action, NULL) == 0 && setitimer(ITIMER_VIRTUAL, &every_second, NULL) == 0;
    syn_assert(is_started);
}

void watchdog_begin_event(void)
{
    event_seconds = 0;
}

void watchdog_end_event(void)
{
    event_seconds = NO_EVENT;
}
