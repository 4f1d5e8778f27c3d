/* The file of `synaxis backup`, or standard output: whole under its name, or not there at all. */
#ifndef SYN_CLI_BACKUP_FILE_H
#define SYN_CLI_BACKUP_FILE_H

#include "communication/backup_codec.h"

#include <stdint.h>

struct backup_file {
    const char *name; /* "-": standard output */
    char temporary[4200];
    int fd;         /* -1: not open */
    uint64_t bytes; /* written so far */
    struct backup_digest digest;
    struct buf record;
    char why[4400]; /* it failed: what, where and why */
};

/* False: f->why says why. */
bool backup_file_open(struct backup_file *f, const char *name);
bool backup_file_put(struct backup_file *f, const struct backup_record *r);
/* Makes it durable and gives it its name. */
bool backup_file_finish(struct backup_file *f);
/* Whatever came before; of one that is not finished nothing stays. */
void backup_file_close(struct backup_file *f);

#endif
