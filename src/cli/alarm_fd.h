/* A descriptor that becomes readable at an instant, also when the machine sleeps meanwhile: the time-outs of poll()
 * stand still then. */
#ifndef SYN_CLI_ALARM_FD_H
#define SYN_CLI_ALARM_FD_H

#include <stdint.h>

enum { ALARM_NEVER = 0, ALARM_NOW = 1 };

/* The caller closes it. -1: no descriptor is left (errno says why). */
int alarm_fd_new(void);

/* at_ms by now_ms() of resp_client.h, or ALARM_NEVER, ALARM_NOW. Takes the place of what was set before; an instant
 * that is over is now. */
void alarm_fd_set(int fd, uint64_t at_ms);

#endif
