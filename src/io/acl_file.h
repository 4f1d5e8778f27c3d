/* ACL_FILE on the disk (nodes/node.h: struct node_acl_file). */
#ifndef SYN_IO_ACL_FILE_H
#define SYN_IO_ACL_FILE_H

#include "nodes/node.h"

/* For a start: reads the file. False: error says what is wrong with it. */
bool acl_file_open(struct node_acl_file *f, const char *path, struct buf *error);
/* Returns true if the opened file leaves dangerous commands to clients without a password. */
bool acl_file_leaves_default_open(const struct node_acl_file *f);
void acl_file_close(struct node_acl_file *f);

#endif
