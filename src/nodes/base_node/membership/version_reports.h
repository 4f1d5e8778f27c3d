/* Decides the cluster version under PBFT, where entries carry none (docs/internals/pbft.md, "The cluster version").
 *
 * Each member reports a version through the log, and the group takes the lowest of all reports. A member reports more
 * than the floor version, or than the group already has, only in a new cluster or after CLUSTER.UPGRADE. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_VERSION_REPORTS_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_VERSION_REPORTS_H

#include "nodes/service.h"

struct node_member;

/* A replica's own progress in reporting. None of it is replicated or stored. */
struct version_reports {
    uint64_t origin, ticket; /* These identify the last proposal that this node made about versions. */
    uint32_t reported;       /* The version that this process last reported, or 0. */
    uint64_t reported_ms;    /* The time of that report. */
    uint64_t check_ms;       /* The earliest time at which a node below the floor checks again whether it may rise. */
    /* The version that the newest applied CLUSTER.UPGRADE asks for, and the Unix time at which that request expires. */
    uint32_t requested;
    uint64_t requested_until_ms;
    uint64_t next_request_ms; /* The earliest time at which this node proposes such a request again. */
    /* The index at which a quorum raised the version without the other members. It is 0 if that has not happened, and
     * again once a snapshot has replaced that entry. */
    uint64_t quorum_index;
};

/* Applies META_VERSION_MAX, META_VERSION_VOTE or META_UPGRADE, whose payload is in `r`. Returns false if `code` is
 * another operation, or if the payload is malformed. */
bool version_reports_apply(struct node *n, struct node_group *g, const struct applied_op *e, uint8_t code,
                           struct reader *r);

/* Proposes this node's report or vote if one is due. Call it when the replica has applied all committed entries. */
void version_reports_propose(struct node *n, struct node_group *g);

/* Asks all members to report `version`. The caller repeats the call until the group has that version. */
void version_reports_request(struct node *n, struct node_group *g, uint32_t version);

/* Returns true while the log holds an entry by which a quorum raised the version. The previous release would skip that
 * entry, so the node does not adopt the version yet, and ignores the consensus messages of that release. */
bool version_reports_await_snapshot(const struct node *n);

/* Returns true if the member has not reported the floor version, and UPGRADE_WITHOUT does not name it. */
bool version_reports_await_member(const struct node *n, const struct node_member *m);

/* Lets the replica use the formats that all releases of the cluster's version can read. Does nothing under Raft. */
void version_reports_enable_formats(const struct node *n, struct node_group *g);

#endif
