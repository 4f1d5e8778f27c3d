/* Models the write path of the command engine. */
#ifndef SYN_TESTS_MESI_ENGINE_H
#define SYN_TESTS_MESI_ENGINE_H

#include "mesi_world.h"

/* Returns true if a node sends its write of a key to the home without using its line. */
bool engine_bypasses_line(const struct world *w, uint8_t node, uint8_t key);

/* Sends such a write, or adds it to the batch that the node is collecting. */
void engine_write_declared(struct world *w, uint8_t node, uint8_t key);

/* Sends one batch with two writes of key 0. One is routed as usual, and the other bypasses the line in any case. */
void engine_write_mixed(struct world *w, uint8_t node, bool line_first);

/* Returns true if the batch also writes the key of `part` past its line, so the line cannot compute the new value. */
bool engine_shares_key(const struct world_write *write, const struct world_part *part);

/* Reports a write to the home. Call it just before the write is appended to the log. */
void engine_proposed(struct world *w, struct home *h, const struct world_write *write);

/* Reports the write that has just been applied at w->index. */
void engine_applied(struct world *w, struct home *h, const struct world_write *write);

/* Reports that an entry has been applied, and advances w->index to it even if it has changed no key. */
void engine_entry_applied(struct world *w, struct home *h, uint64_t index);

/* These implement home_io.release and home_io.expiry_awaits. `arg` is a struct world_ref. */
void engine_release(void *arg, uint64_t ticket);
uint64_t engine_expiry_awaits(void *arg, slice_t key);

/* Turns a write back into a request. A deposed home may have completed its reply without sending it. */
void engine_forget_reply(struct world_write *write);

/* Sets w->broken if reads are still delayed for an entry that has been applied. */
void engine_check(struct world *w);

/* Prints each case of the write path that no scenario has reached so far, and returns their number. */
uint32_t engine_report_unreached(void);

#endif
