/* Declares the events that classify log lines. With LOG_FORMAT=json each line names its event, and docs/log.md is
 * generated from this table. The names are a public interface and must never change. */
#ifndef SYN_UTILS_LOG_EVENTS_H
#define SYN_UTILS_LOG_EVENTS_H

#include <stdint.h>

/* The events, as X(NAME, "name in the log", "description for the manual"). */
#define LOG_EVENTS(X)                                                                                                  \
    X(OTHER, "other", "Any message that has no more specific event.")                                                  \
    X(START, "start", "The node is starting, with the version, ports and data directory shown.")                       \
    X(SETTINGS, "settings", "The settings that were given, and warnings about them.")                                  \
    X(STOP, "stop", "The node was asked to stop, or has stopped.")                                                     \
    X(LINKED, "linked", "A connection to a peer was established.")                                                     \
    X(LINK_LOST, "link_lost", "An established connection to a peer was lost.")                                         \
    X(LINK_REFUSED, "link_refused",                                                                                    \
      "A peer connection was closed because of the peer's identity, settings or messages.")                            \
    X(LEADING, "leading", "This node became the leader of a Raft group.")                                              \
    X(NOT_LEADING, "not_leading", "This node stopped leading a Raft group; `peer` is the new leader, if known.")       \
    X(SENTINEL_MASTER, "sentinel_master", "This node now names `peer` as the master to Sentinel clients.")             \
    X(HANDOVER, "handover", "Leadership is being transferred to `peer`.")                                              \
    X(REPLICA, "replica", "A replica was added, removed or given another role, or the replication factor changed.")    \
    X(CATCH_UP, "catch_up", "A replica is fetching state from other nodes.")                                           \
    X(SNAPSHOT_FAILED, "snapshot_failed", "A snapshot could not be written, or a received one was rejected.")          \
    X(DAMAGED, "damaged", "Data on this node's disk is damaged and cannot be used.")                                   \
    X(DIVERGED, "diverged", "The replicas of a Raft group have different states after the same entry.")                \
    X(OLD_COPY, "old_copy", "A node is running on an outdated copy of its data directory.")                            \
    X(BOOTSTRAP, "founding", "A new cluster is being created, or is waiting for its members.")                         \
    X(MEMBER, "member", "A member was added, removed or changed.")                                                     \
    X(VERSION, "version", "The cluster version changed, or a node's release is too old for it.")                       \
    X(SWITCH, "switch", "A planned switch to a standby began, or was sealed, committed or abandoned.")                 \
    X(CEILING, "ceiling", "A script, command or transaction was stopped at WORK_CEILING or SCRIPT_MEMORY.")            \
    X(DATABASE_FULL, "database_full", "A database is refused memory or disk space, or has room again.")                \
    X(DISK_SPACE, "disk_space", "The disk is full, or has free space again.")                                          \
    X(DISK_STALL, "disk_stall", "The disk has stopped completing writes to the log, or completes them again.")         \
    X(PAUSE, "pause", "Work blocked this node for 200 ms or more, or the node lacks processor time.")                  \
    X(STORE_WAIT, "store_wait", "The Redis server of STATE_STORE=redis stopped responding, or responds again.")        \
    X(GATEWAY_WAIT, "gateway_wait", "Writes waited for the lease of a gateway that had a copy and did not answer.")    \
    X(CLOCK, "clock", "This node's clock differs from those of the other nodes.")                                      \
    X(CLIENT_CLOSED, "client_closed", "The node closed a client connection, for the reason shown.")                    \
    X(CLIENT_REFUSED, "client_refused", "An unauthenticated client gave a wrong password or was disconnected.")        \
    X(LOCK_FORCED, "lock_forced", "A lock was released with LOCK.FORCE.")                                              \
    X(AUDIT, "audit", "A client ran an administrative command ([audit lines](#audit-lines)).")

enum log_event {
#define X(name, text, meaning) LOG_EVENT_##name,
    LOG_EVENTS(X)
#undef X
        LOG_EVENT_COUNT
};

/* The structured fields of a log line, for programs that parse the log. */
struct log_about {
    enum log_event event;
    uint32_t group; /* the group's number plus 1, or 0 if the line concerns no group */
    uint32_t peer;  /* a node's number, or 0 if the line concerns no peer */
};
/* These macros build a struct log_about from an event's NAME and, optionally, a group number and a peer. */
#define ABOUT(event) ((struct log_about){LOG_EVENT_##event, 0, 0})
#define ABOUT_PEER(event, peer) ((struct log_about){LOG_EVENT_##event, 0, (peer)})
#define ABOUT_GROUP(event, group) ((struct log_about){LOG_EVENT_##event, (group) + 1, 0})
#define ABOUT_GROUP_PEER(event, group, peer) ((struct log_about){LOG_EVENT_##event, (group) + 1, (peer)})

/* The name and the description of each event. */
extern const struct log_event_info {
    const char *name, *meaning;
} log_event_table[LOG_EVENT_COUNT];

#endif
