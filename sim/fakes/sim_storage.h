/* The disk of a simulated node, and the faults that can be injected into it. This module chooses the storage backend
 * that the simulator uses, and no other file in sim/ depends on that choice. */
#ifndef SYN_SIM_FAKES_SIM_STORAGE_H
#define SYN_SIM_FAKES_SIM_STORAGE_H

#include "storage/store.h"
#include "utils/prng.h"

struct sim_storage;

/* Returns an empty disk. Free it with sim_storage_free. */
struct sim_storage *sim_storage_new(void);
/* Returns a new disk with the same contents as `m`, but without its injected faults. */
struct sim_storage *sim_storage_copy(const struct sim_storage *m);
/* Writes the files of one disk in an image (tests/sim/images/README.md) to an empty disk, and syncs them. */
void sim_storage_decode(struct sim_storage *m, struct reader *r);
/* Frees the disk and its files. */
void sim_storage_free(struct sim_storage *m);
/* Returns the location at which a store opens this disk. It is valid until `m` is freed. */
struct store_location sim_storage_location(const struct sim_storage *m);

/* Returns the total size of all files, in bytes. */
uint64_t sim_storage_bytes(const struct sim_storage *m);
/* Returns true if the disk has no files. */
bool sim_storage_is_empty(const struct sim_storage *m);

/* Simulates a power failure. Data that was not synced may survive, be torn, be garbled or be lost. */
void sim_storage_crash(struct sim_storage *m, struct prng *g);
/* Simulates the death of the process alone, so that written data survives. */
void sim_storage_kill(struct sim_storage *m);

/* The kinds of disk operation that can be made to fail. */
enum sim_storage_fault {
    SIM_STORAGE_READ,
    SIM_STORAGE_WRITE,
    SIM_STORAGE_SYNC,
    SIM_STORAGE_ANY,
    SIM_STORAGE_NO_SPACE, /* A write fails with ENOSPC instead of EIO. */
    SIM_STORAGE_MISREAD,  /* A read succeeds, but returns one wrong bit. */
};
/* Makes the nth following operation of the given kind fail with EIO, once. 0 cancels that. */
void sim_storage_fail(struct sim_storage *m, enum sim_storage_fault what, uint64_t nth);
/* Gives the disk a size, which applies whenever sim_storage_limit() sets no other. A new disk is unlimited. */
void sim_storage_set_size(struct sim_storage *m, uint64_t bytes);
/* Limits the disk's capacity to `bytes`. 0 removes the limit. */
void sim_storage_limit(struct sim_storage *m, uint64_t bytes);
/* Cancels a pending SIM_STORAGE_ANY and removes the capacity limit. The other kinds of failure stay armed. */
void sim_storage_heal(struct sim_storage *m);
/* Flips a random bit of synced data in a random file. Returns false if there was nothing to flip. */
bool sim_storage_flip_bit(struct sim_storage *m, struct prng *g);
/* Deletes a random file, or cuts it short. Returns false if it has drawn none whose loss the store can detect. */
bool sim_storage_damage_file(struct sim_storage *m, struct prng *g);

#endif
