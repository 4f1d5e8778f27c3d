/* The Lua scripts that implement the store's operations inside Redis.
 *
 * In every script KEYS[1] is the hash of the node's namespace, and the reply begins with one byte of enum
 * store_script_status. A request may arrive late or twice, so each one states what it expects, and changes nothing if
 * the namespace differs from that. */
#ifndef SYN_STORAGE_REDIS_STORE_SCRIPTS_H
#define SYN_STORAGE_REDIS_STORE_SCRIPTS_H

/* These scripts run one file operation. ARGV is: the owner, the lane (1 or 2), the lane's write number, the other
 * lane's last known write number, "1" to ignore the memory limit, and then the operation and its arguments. A read
 * carries the number of the lane's last write, and a write carries the next number. */
extern const char store_script_read[], store_script_write[];
/* Returns STORE_SCRIPT_DONE and the state of the namespace: "id owner write1 write2 lost". */
extern const char store_script_state[];
/* Claims the namespace if it still has the owner of a given state, and at least its writes. ARGV is that state, the new
 * owner and the namespace's id. Returns STORE_SCRIPT_DONE or STORE_SCRIPT_STALE. */
extern const char store_script_claim[];
/* Marks the namespace as lost if it is in exactly a given state. ARGV is that state and the process's token. Returns
 * STORE_SCRIPT_DONE or STORE_SCRIPT_STALE. */
extern const char store_script_mark_lost[];

/* The first byte of a script's reply. */
enum store_script_status {
    STORE_SCRIPT_DONE = '+',     /* The operation succeeded, and its result follows. */
    STORE_SCRIPT_REPLACED = 'T', /* A newer process of this node has claimed the namespace. */
    STORE_SCRIPT_LOST = 'L',     /* Data that the request expects is missing. The namespace's state follows. */
    STORE_SCRIPT_STALE = 'S',    /* The namespace has changed since the request was sent. */
    STORE_SCRIPT_ABSENT = '0',   /* The file does not exist. */
};

#endif
