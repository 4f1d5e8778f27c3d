/* Starts and stops a Redis server for tests (redis_server.h). Debian's redis-tools package contains the server as
 * redis-check-rdb, which acts as a server when it is run under the name redis-server. */
#include "redis_server.h"

#include "utils/assert.h"

#include <errno.h>
#include <fcntl.h>
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static const char *const PROGRAMS[] = {"/usr/bin/redis-server", "/usr/bin/redis-check-rdb",
                                       "/usr/local/bin/redis-server"};

static const char *program(void)
{
    for (size_t i = 0; i < sizeof PROGRAMS / sizeof *PROGRAMS; i++) {
        if (access(PROGRAMS[i], X_OK) == 0) {
            return PROGRAMS[i];
        }
    }
    return NULL;
}

bool redis_server_is_here(void)
{
    return program() != NULL;
}

static void run(const struct redis_server *s)
{
    char log[100];
    snprintf(log, sizeof log, "%s/log", s->dir);
    int fd = open(log, O_WRONLY | O_CREAT | O_APPEND, 0600);
    dup2(fd, 1);
    dup2(fd, 2);
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* A failed test must not leave the server running. */
    execl(program(), "redis-server", "--port", "0", "--unixsocket", s->url.host, "--dir", s->dir, "--appendonly", "yes",
          "--appendfsync", "always", "--save", "", (char *)NULL);
    _exit(127);
}

const char *redis_server_ask(struct redis_server *s, const char *command)
{
    static char text[4096];
    text[0] = '\0';
    redisContext *c = redisConnectUnix(s->url.host);
    if (c != NULL && c->err == 0) {
        redisReply *r = redisCommand(c, command);
        if (r != NULL && r->type == REDIS_REPLY_INTEGER) {
            snprintf(text, sizeof text, "%lld", r->integer);
        } else if (r != NULL && r->str != NULL) {
            snprintf(text, sizeof text, "%s", r->str);
        }
        freeReplyObject(r);
    }
    redisFree(c);
    return text;
}

void redis_server_start(struct redis_server *s)
{
    signal(SIGPIPE, SIG_IGN); /* The synaxis program ignores SIGPIPE too. */
    if (s->dir[0] == '\0') {
        strcpy(s->dir, "/tmp/synaxis-redis-XXXXXX");
        syn_assert(mkdtemp(s->dir) != NULL);
        s->url = (struct redis_url){.prefix = "test"};
        snprintf(s->url.host, sizeof s->url.host, "%s/socket", s->dir);
    }
    s->pid = fork();
    syn_assert(s->pid >= 0);
    if (s->pid == 0) {
        run(s);
    }
    for (int i = 0; i < 2000 && strcmp(redis_server_ask(s, "PING"), "PONG") != 0; i++) {
        nanosleep(&(struct timespec){.tv_nsec = 5000000}, NULL);
    }
    syn_assert(strcmp(redis_server_ask(s, "PING"), "PONG") == 0);
}

void redis_server_kill(struct redis_server *s)
{
    kill(s->pid, SIGKILL);
    waitpid(s->pid, NULL, 0);
    s->pid = 0;
}

void redis_server_end(struct redis_server *s)
{
    char command[100];
    if (s->pid > 0) {
        redis_server_kill(s);
    }
    snprintf(command, sizeof command, "rm -rf %s", s->dir);
    syn_assert(strncmp(s->dir, "/tmp/synaxis-redis-", 19) == 0 && system(command) == 0);
    *s = (struct redis_server){0};
}
