/* Reads and writes ACL_FILE, which lists the users and their permissions. The node does no I/O itself, so it calls this
 * code through struct node_acl_file (nodes/node.h). */
#ifndef SYN_IO_SECURITY_ACL_FILE_H
#define SYN_IO_SECURITY_ACL_FILE_H

#include "nodes/node.h"

/* Reads and validates the file at start-up, and sets the callbacks of `f`. `path` is borrowed for the life of `f`.
 * Returns false and appends the reason to `error` if the file is unreadable or invalid. */
bool acl_file_open(struct node_acl_file *f, const char *path, bool has_requirepass, struct buf *error);
/* Appends the file's contents to `out`, without validating them. Returns false and appends the reason to `why`. */
bool acl_file_read(const char *path, struct buf *out, struct buf *why);
/* Returns true if the opened file lets clients without a password run dangerous commands. */
bool acl_file_leaves_default_open(const struct node_acl_file *f);
/* Wipes and frees the file's text. */
void acl_file_close(struct node_acl_file *f);

#endif
