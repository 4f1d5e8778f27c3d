/* `synaxis server`: from settings to a running node and back to an exit code. */
#ifndef SYN_IO_SERVER_H
#define SYN_IO_SERVER_H

#include <stdbool.h>
#include <stdint.h>

/* argv: the flags after `server`. Exit codes: 0 stopped as asked, 2 a bad setting, 69 a port or directory that cannot be had,
 * 74 the disk failed, 65 its files are damaged or another node's. */
int server_main(int argc, char **argv, bool is_gateway);

/* For those who open a data directory without running its node (io/offline/offline_node.h). */
struct config;
struct node_options;
struct buf;
/* As `synaxis server` reads them: from flags, the environment and the file that they name. False: error says what is wrong. */
bool server_settings(int argc, char *const *argv, struct config *c, struct buf *error);
/* Implements config_input.read_file. Any thread may call it. */
bool server_read_file(void *arg, const char *path, struct buf *out, const char **why);
uint64_t server_random(void);

/* server_options.c */
uint64_t server_cluster_key(const struct config *c);
void server_node_options(const struct config *c, struct node_options *o);

#endif
