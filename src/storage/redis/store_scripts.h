/* The storage scripts: Lua scripts that implement the store's file operations inside Redis. They are unrelated to the
 * scripts that users run in Synaxis.
 *
 * In every script KEYS[1] is the Redis hash that describes the node's namespace (its set of keys), and the reply begins
 * with one byte of enum store_script_status. A request may arrive late or twice, so each one states what it expects,
 * and changes nothing if the namespace differs from that. */
#ifndef SYN_STORAGE_REDIS_STORE_SCRIPTS_H
#define SYN_STORAGE_REDIS_STORE_SCRIPTS_H

/* These scripts run one file operation. A process has two lanes (connections), and numbers the writes on each so that
 * the scripts can detect a repeated or a lost one. ARGV is:
 * 1. the caller's owner name, which it chose when it claimed the namespace;
 * 2. the lane, 1 or 2;
 * 3. for a write its number, and for a read the number of the lane's last write;
 * 4. the number of the other lane's last acknowledged write;
 * 5. "1" to ignore Redis' memory limit;
 * 6. the operation, followed by its arguments. */
extern const char store_script_read[], store_script_write[];
/* Returns STORE_SCRIPT_DONE and the state of the namespace as "id owner write1 write2 lost". store_scripts.c describes
 * these fields. */
extern const char store_script_state[];
/* Makes the caller the owner of the namespace. ARGV is the state that the caller got from store_script_state, the new
 * owner name and the namespace's id. Returns STORE_SCRIPT_DONE, or STORE_SCRIPT_STALE if since then the owner has
 * changed, writes have disappeared or the namespace was marked as lost. */
extern const char store_script_claim[];
/* Records in the namespace that it has lost writes, so that no node starts on it. ARGV is the state in which the caller
 * saw the loss, and the process's random token. Returns STORE_SCRIPT_DONE, or STORE_SCRIPT_STALE if the state has
 * changed. */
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
