/* A file descriptor that becomes readable at a given time. Unlike a poll() timeout, it keeps counting while the machine
 * is suspended. */
#ifndef SYN_CLIENT_ALARM_FD_H
#define SYN_CLIENT_ALARM_FD_H

#include <stdint.h>

/* This value makes alarm_fd_set fire the alarm at once. */
enum { ALARM_NOW = 1 };

/* Creates a disarmed alarm, which the caller must close. Returns -1 and sets errno on failure. */
int alarm_fd_new(void);

/* Sets the alarm to at_ms, replacing any earlier setting. at_ms is a time on the clock of now_ms() (resp_client.h),
 * or ALARM_NOW. A time in the past fires at once. */
void alarm_fd_set(int fd, uint64_t at_ms);

#endif
