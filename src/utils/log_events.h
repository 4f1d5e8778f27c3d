/* Declares the events that classify log lines. With LOG_FORMAT=json each line names its event, and docs/log.md is
 * generated from this table. The names are a public interface and must never change. */
#ifndef SYN_UTILS_LOG_EVENTS_H
#define SYN_UTILS_LOG_EVENTS_H

#include <stdint.h>

/* The events, as X(NAME, "name in the log", "description for the manual"). */
#define LOG_EVENTS(X)                                                                                                  \
    X(OTHER, "other", "Anything without an event of its own.")                                                         \
    X(START, "start", "The node begins: its version, ports and data directory.")                                       \
    X(SETTINGS, "settings", "What was set, and what is odd about it.")                                                 \
    X(STOP, "stop", "It was asked to stop, or has stopped.")                                                           \
    X(LINKED, "linked", "A link with a peer is up.")                                                                   \
    X(LINK_LOST, "link_lost", "A link that was up has ended.")                                                         \
    X(LINK_REFUSED, "link_refused", "A link was closed for what the peer said or is.")                                 \
    X(LEADING, "leading", "This node leads the group.")                                                                \
    X(NOT_LEADING, "not_leading", "It does not any more; `peer` does, when it is known.")                              \
    X(HANDOVER, "handover", "Leadership is handed to `peer`.")                                                         \
    X(REPLICA, "replica", "A replica of the group begins, ends, or changes its place among the others.")               \
    X(CATCH_UP, "catch_up", "A replica takes state from others.")                                                      \
    X(SNAPSHOT_FAILED, "snapshot_failed", "A snapshot could not be written, or was not taken.")                        \
    X(DAMAGED, "damaged", "What is on this node's disk cannot be used.")                                               \
    X(DIVERGED, "diverged", "The replicas of a group have different states after the same entry.")                     \
    X(OLD_COPY, "old_copy", "A node runs on an old copy of its data directory.")                                       \
    X(BOOTSTRAP, "founding", "A new cluster begins, or waits for its members.")                                        \
    X(MEMBER, "member", "A member was added, removed or changed.")                                                     \
    X(VERSION, "version", "The cluster has another version, or a program is too old for it.")                          \
    X(DISK_SPACE, "disk_space", "The disk is full, or has room again.")                                                \
    X(STORE_WAIT, "store_wait", "The Redis of STATE_STORE=redis does not answer, or answers again.")                   \
    X(CLOCK, "clock", "This node's clock is not like the others'.")                                                    \
    X(CLIENT_CLOSED, "client_closed", "A client was closed for what it holds, or lost what it held.")                  \
    X(CLIENT_REFUSED, "client_refused",                                                                                \
      "A client that has not authenticated gave a wrong password, or was closed. At most one line a second.")          \
    X(LOCK_FORCED, "lock_forced", "Somebody freed a lock by LOCK.FORCE.")                                              \
    X(AUDIT, "audit",                                                                                                  \
      "Who freed another's lock, changed the members or who may do what, or stopped a node, from where, and what "     \
      "came of it.")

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
