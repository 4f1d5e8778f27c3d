/* Runs a real Redis server for tests. It has its own temporary directory and listens only on a Unix socket in it. */
#ifndef SYN_TESTS_STORAGE_REDIS_SERVER_H
#define SYN_TESTS_STORAGE_REDIS_SERVER_H

#include "io/redis_store/redis_link.h"

#include <sys/types.h>

/* A server. Zero the struct before the first redis_server_start. */
struct redis_server {
    char dir[64];
    /* The process ID, or 0 while the server is not running. */
    pid_t pid;
    struct redis_url url;
};

/* Returns true if a Redis server is installed on this machine. */
bool redis_server_is_here(void);

/* Starts the server and waits until it replies to PING. Aborts if that takes more than about 10 seconds. After
 * redis_server_kill, the new server loads the data that the previous one wrote. */
void redis_server_start(struct redis_server *s);

/* Kills the running server with SIGKILL and waits for it to exit. Its directory is kept. */
void redis_server_kill(struct redis_server *s);

/* Kills the server if it is running, removes its directory and zeroes *s. */
void redis_server_end(struct redis_server *s);

/* Sends one command, whose arguments are separated by spaces, on a new connection. Returns the text of the reply, with
 * integers in decimal, or "" if there is no such reply. The next call overwrites the string. */
const char *redis_server_ask(struct redis_server *s, const char *command);

#endif
