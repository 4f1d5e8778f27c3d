/* Serves marks and committed entries to `synaxis backup --follow`, and accepts its holds (docs/internals/archive.md).
 */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_ARCHIVE_SOURCE_H
#define SYN_NODES_BASE_NODE_RECOVERY_ARCHIVE_SOURCE_H

#include "nodes/service.h"

/* These queries continue those of backup_source.h.
 *
 * BACKUP_MARK has no arguments. The reply is a string with a mark record (archive_codec.h) of this group alone.
 *
 * BACKUP_LOG takes the u32 ID of the node that should serve it, or 0 for the leader, and the u64 first and last index.
 * The reply is a string with a run record that starts at the first index, or null if the node lacks that entry. */
enum { BACKUP_MARK = 5, BACKUP_LOG = 6 };

/* Appends the reply to BACKUP_MARK. */
void archive_query_mark(const struct node *n, const struct node_group *g, struct buf *reply);

/* Executes BACKUP_LOG, whose arguments are in `r`, on any replica. The result is that of backup_query. */
enum query_result archive_query_log(struct node *n, struct node_group *g, const struct pending_read *rd,
                                    struct reader *r, struct buf *reply);

/* Replies to BACKUP_LOG when its disk read completes, which is an EV_LOG_READ event with `seq` set. */
void archive_on_log_read(struct node *n, struct node_group *g, const struct event *ev);

enum archive_hold_result { ARCHIVE_HELD, ARCHIVE_HOLD_INVALID, ARCHIVE_HOLDS_FULL };

/* Handles ADMIN_ARCHIVE_HOLD. Its arguments are the u64 ID of an archive, the u64 Unix times in ms of its last
 * restorable mark and of its last gap, either of which may be 0, and the record of its last mark. `is_first` is passed
 * to archive_registry_on_hold. */
enum archive_hold_result archive_on_hold(struct node *n, struct reader *r, bool is_first);

/* Ends the holds that have reached a limit, and trims the log. It must be called periodically. */
void archive_duty(struct node *n);

#endif
