/* The standby, which replays an archive until it is promoted, and the files in DATA_DIR through which other commands
 * reach it (docs/internals/replay.md). Functions with an int result return 0, or an exit code with a message. */
#ifndef SYN_IO_OFFLINE_ARCHIVE_STANDBY_H
#define SYN_IO_OFFLINE_ARCHIVE_STANDBY_H

#include "utils/buf.h"
#include "utils/restore_options.h"

#include <poll.h>
#include <pthread.h>

struct config;
struct restore;

/* This file holds the standby's number and first start, and is locked while the standby runs. */
#define STANDBY_FILE "STANDBY"

/* Runs a standby, which prints its progress to standard output. Returns 0 only after its promotion. */
int standby_run(const struct restore_options *options, struct buf *report, struct buf *error);

/* --- For the standby's process */

/* The descriptors are -1 while they are not open. */
struct standby_files {
    int dir, lock, listener;
    uint64_t created_ms; /* the Unix time of the standby's first start in this directory */
};

/* Creates and locks the files. If *number is 0, it is set to that of an earlier run, or else to a random one. */
int standby_files_open(struct standby_files *f, const char *data_dir, uint64_t *number, struct buf *error);
/* Replaces the status, a RESP map. If that fails, the old one remains, and its lag grows. */
void standby_files_publish(const struct standby_files *f, slice_t status);
/* Waits up to `wait_ms` for a request. Returns its connection, which standby_files_answer closes, or -1. */
int standby_files_accept(const struct standby_files *f, int wait_ms, struct promotion *request);
void standby_files_answer(int connection, int code, slice_t text);
/* Closes the files. Removing them lets a node start in the directory. */
void standby_files_close(struct standby_files *f, bool remove_files);

/* Appends STANDBY_FACTS fields of the status: the new cluster's shape, and this machine's data and limits. `dir` is
 * DATA_DIR's descriptor. A limit of 0 is unknown. */
enum { STANDBY_FACTS = 12 };
void standby_put_facts(const struct restore *r, bool is_loaded, int dir, struct buf *status);

/* The last result of standby_refuses_acl_file, and a hash of its inputs. It starts zeroed. */
struct acl_verdict {
    uint64_t inputs;
    bool refuses;
};
/* Returns true if the promoted node would refuse clients because its ACL_FILE does not fit the replayed users. The
 * check is slow, so it is repeated only if the file or the users have changed. */
bool standby_refuses_acl_file(const struct restore *r, struct acl_verdict *last);

/* The thread that answers at --http, and at PEER_PORT if the standby has several machines. It starts zeroed. */
struct standby_ports {
    struct pollfd fds[3];
    pthread_t thread;
    char *data_dir;
};

/* These start and stop the thread. Closing ports that were not opened does nothing. */
int standby_ports_open(struct standby_ports *p, const struct config *c, const struct restore_options *o,
                       struct buf *error);
void standby_ports_close(struct standby_ports *p);

/* --- For other commands */

/* Returns false, with a message, if the addresses, keys or certificates in these settings would stop a node's start. */
bool standby_node_can_start(int n, char *const *settings, struct buf *error);
/* Returns true if the directory belongs to a standby that has not been promoted. */
bool standby_owns(const char *data_dir);
/* Appends the status as a RESP map. Returns 1 unless the standby runs, has no problem, and lags under five minutes. */
int inspect_standby(const char *data_dir, struct buf *reply);
/* Contacts the running standby with these settings. If `request` is NULL, it appends the status to `reply`. Otherwise
 * it waits for the promotion, and appends text for the operator. */
int standby_contact(int n, char *const *settings, const struct promotion *request, struct buf *reply,
                    struct buf *error);

#endif
