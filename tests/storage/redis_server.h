/* A real Redis server for tests: in a directory of its own, on a socket in it. */
#ifndef SYN_TESTS_STORAGE_REDIS_SERVER_H
#define SYN_TESTS_STORAGE_REDIS_SERVER_H

#include "io/redis_link.h"

#include <sys/types.h>

struct redis_server {
    char dir[64];
    pid_t pid;
    struct redis_url url;
};

bool redis_server_is_here(void);
/* Waits until it answers. What an earlier one wrote in s->dir is there again. */
void redis_server_start(struct redis_server *s);
void redis_server_kill(struct redis_server *s); /* kill -9 */
void redis_server_end(struct redis_server *s);  /* and removes the directory */
/* One command of words separated by spaces; the answer's text (a number in digits), or "" for none. Owned by the server
 * until the next one. */
const char *redis_server_ask(struct redis_server *s, const char *command);

#endif
