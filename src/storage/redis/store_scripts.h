/* What Redis itself does for the store: the scripts, in its own language, and their answers. */
#ifndef SYN_STORAGE_REDIS_STORE_SCRIPTS_H
#define SYN_STORAGE_REDIS_STORE_SCRIPTS_H

/* In every script KEYS[1] is the hash that names the node's place, and the answer begins with one byte of enum
 * script_answer. A request may arrive late or twice, so each one states what it expects and changes nothing otherwise.
 *
 * ARGV: owner, lane (1 or 2), the lane's write number, the other lane's last known one, "1" to ignore the memory limit,
 * then the operation and its arguments. A read has the number of the lane's last write, and a write the next one. */
extern const char store_script_read[], store_script_write[];
/* Answers DONE and the state of the place: "id owner write1 write2 lost". */
extern const char store_script_state[];
/* ARGV: a state, the new owner, the place's id. Takes the place if it has that owner and at least those writes.
 * Answers DONE or STALE. */
extern const char store_script_claim[];
/* ARGV: a state, a token. Marks the place as lost if it is in exactly that state. Answers DONE or STALE. */
extern const char store_script_mark_lost[];

enum store_script_status {
    STORE_SCRIPT_DONE = '+',     /* what was asked for follows */
    STORE_SCRIPT_REPLACED = 'T', /* a newer process of this node has the place */
    STORE_SCRIPT_LOST = 'L',     /* Something that the request expects is missing. The state of the place follows. */
    STORE_SCRIPT_STALE = 'S',    /* The place has moved on since the request was sent. */
    STORE_SCRIPT_ABSENT = '0',   /* no such file */
};

#endif
