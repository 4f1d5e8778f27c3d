/* The classes of writes by their effect on disk space. */
#ifndef SYN_NODES_REPLICATED_SPACE_CLASS_H
#define SYN_NODES_REPLICATED_SPACE_CLASS_H

/* How a write affects disk space. A full disk accepts more of the later kinds (base_node/routing/full_disk.h). */
enum space_need {
    SPACE_CONSUMES,
    SPACE_LITTLE, /* It only reads, acquires a lock, or adds a few bytes to an existing key. */
    SPACE_RENEWS, /* It extends a lock, a session or an expiry. */
    SPACE_FREES,
    SPACE_BULK_DELETION, /* It deletes a database, a topic or a large key, or changes the cluster's members. */
    SPACE_NONE,          /* It is not written to the log. */
    SPACE_DEPENDS,       /* It depends on the state, so intercept_write must call full_disk_admit(). */
};

#endif
