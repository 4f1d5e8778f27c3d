/* A test harness that runs four complete nodes in virtual time, on PBFT or Raft, by default with one group. Signatures
 * are real, links lose nothing, and disk writes are durable at once. It is meant for tests that script what clients do
 * at each node. The simulator covers random network and disk faults.
 *
 * Nodes (`n`) and the client connections of each node (`conn`) are numbered from 0 to 3. Time advances only in the
 * start functions, four_run and four_ask. Set the environment variable FOUR_LOG to see the nodes' log lines. */
#ifndef SYN_TESTS_NODES_FOUR_NODES_H
#define SYN_TESTS_NODES_FOUR_NODES_H

#include "communication/messages.h"
#include "nodes/node.h"

/* The number of nodes. */
enum { FOUR = 4 };

/* A running cluster. */
struct four;

/* Starts four nodes on PBFT and runs them until each serves requests. The caller frees the result with four_stop. */
struct four *four_start(void);

/* Starts the nodes like four_start, but with the limits in `b`, which must outlive the cluster. */
struct four *four_start_bounded(const struct bounds *b);

/* Starts the nodes like four_start, but on Raft. */
struct four *four_start_raft(void);

/* Sets node n's wall clock `ahead_ms` ahead of the true time. A negative value sets it behind. */
void four_set_clock(struct four *f, int n, int64_t ahead_ms);

/* Stops all nodes and frees the cluster. */
void four_stop(struct four *f);

/* Starts the nodes like four_start_raft, after `configure` has adjusted the options of each node n. */
struct four *four_start_raft_with(void (*configure)(int n, struct node_options *options));

/* Starts the nodes like four_start_raft_with, but under PBFT. */
struct four *four_start_with(void (*configure)(int n, struct node_options *options));

/* Calls `observer` for each effect of each node n, just before the effect is carried out. NULL stops the calls. */
void four_observe(struct four *f, void (*observer)(void *arg, int n, const struct effect *effect), void *arg);

/* Runs the cluster for `ms` milliseconds of virtual time. */
void four_run(struct four *f, uint64_t ms);

/* Sends an inline RESP command on a connection of node n, which must be up. The line ending is added. */
void four_send(struct four *f, int n, int conn, const char *command);

/* Returns and consumes the output that the connection has received, cut to 16 KiB. The string belongs to the cluster,
 * and the next four_take or four_ask on any connection overwrites it. */
const char *four_take(struct four *f, int n, int conn);

/* Sends a command, runs the cluster until the connection has output, and returns it as four_take does. Returns "" if
 * nothing arrives within 3 seconds. */
const char *four_ask(struct four *f, int n, int conn, const char *command);

/* Closes a connection from the client's side. It cannot be used again until the node restarts. */
void four_close(struct four *f, int n, int conn);

/* While `stalled` is true, node n is not notified that a connection's output has been sent, as if its client were not
 * reading. */
void four_stall_client(struct four *f, int n, int conn, bool stalled);

/* Returns true if node n has ever asked to close the connection. The connection stays open until four_close. */
bool four_node_has_closed(const struct four *f, int n, int conn);

/* Closes only the client's sending side of a connection, which can still receive. */
void four_half_close(struct four *f, int n, int conn);

/* Asks node n to stop, as SIGTERM does. It keeps running until four_kill. */
void four_shut_down(struct four *f, int n);

/* Isolates node n from the other nodes if `off` is true, and ends the isolation otherwise. Both close its links. */
void four_cut(struct four *f, int n, bool off);

/* While `held` is true, the frames from node `from` to node `to` wait, as they do behind a lost packet. */
void four_hold(struct four *f, int from, int to, bool held);

/* From now on, the frames that a node has sent before it closes a link still arrive. By default they are lost. */
void four_close_links_gracefully(struct four *f);

/* While `paused` is true, node n runs no turns and reads no frames, but its links stay open. When it resumes, it
 * first reads the frames that have arrived. */
void four_pause(struct four *f, int n, bool paused);

/* Runs the cluster for `ms` while a long command blocks the nodes whose bits are set in `nodes`. They stay paused
 * afterwards, without sending BUSY frames, until a call in which their bits are clear. */
void four_run_busy(struct four *f, unsigned nodes, uint64_t ms);

/* What a node's disk does with snapshots and backlog files. By default it never completes their reads and writes. */
enum four_disk { FOUR_DISK_LOG_ONLY, FOUR_DISK_WORKS, FOUR_DISK_FAILS_SNAPSHOTS };

/* Sets the behaviour of node n's disk. Unless it is FOUR_DISK_LOG_ONLY, a restart also restores the snapshot. */
void four_set_disk(struct four *f, int n, enum four_disk disk);

/* Carries out an effect on a snapshot or a backlog file, such as one that FOUR_DISK_LOG_ONLY has left undone. */
void four_run_disk_job(struct four *f, int n, struct effect *e);

/* While `stalled` is true, node n is not notified that its log writes are durable, as if its disk were slow. */
void four_stall_log(struct four *f, int n, bool stalled);

/* Makes each log write of node n take `ms`, or no time if that is 0. */
void four_slow_log(struct four *f, int n, uint64_t ms);

/* Tells node n how full its disk is, with a level of EV_LOG_SPACE. */
void four_set_space(struct four *f, int n, int level);

/* Sets the duration that all nodes are told their log writes have taken, which is 100 µs by default. */
void four_set_flush_us(struct four *f, uint64_t us);

/* Crashes node n, which must be up. Its disk is kept. */
void four_kill(struct four *f, int n);

/* Restarts node n from its disk after four_kill, with new client connections. */
void four_restart(struct four *f, int n);

/* Restarts node n like four_restart, and returns NULL. If the node refuses its disk, it stays down, and the result is
 * its reason, which is valid as long as that of four_take. */
const char *four_try_restart(struct four *f, int n);

/* Returns the options with which node n is restarted. The caller may change them. */
struct node_options *four_options(struct four *f, int n);

/* Returns a copy of node n's disk, which the caller passes to four_replace_disk. */
struct files_mem *four_copy_disk(struct four *f, int n);

/* Replaces the disk of node n, which must be down. The cluster takes ownership of `disk`. */
void four_replace_disk(struct four *f, int n, struct files_mem *disk);

/* Gives node n, which must be down, an empty disk. */
void four_wipe_disk(struct four *f, int n);

/* Makes node n propose an arbitrary operation, as a Byzantine node could. `payload` begins with the service's ID
 * byte. */
void four_forge(struct four *f, int n, slice_t payload);

/* Makes node `from` send an arbitrary peer message to node `to`. */
void four_say(struct four *f, int from, int to, const struct peer_msg *m);

/* Returns node n for inspection, or NULL while it is down. The pointer is valid until the node is killed. */
struct node *four_node(struct four *f, int n);

#endif
