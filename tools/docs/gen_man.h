/* Generates manual pages from the tables in the source. Each function appends one complete page to `out`, in mdoc
 * format. */
#ifndef SYN_TOOLS_GEN_MAN_H
#define SYN_TOOLS_GEN_MAN_H

#include "utils/buf.h"

/* Appends synaxis.conf(5), which describes the settings. */
void man_settings(struct buf *out);

/* These functions append synaxis-lock(1), synaxis-session(1) and so on. Each page describes the subcommands that begin
 * with that word. */
void man_lock(struct buf *out);
void man_session(struct buf *out);
void man_queue(struct buf *out);
void man_cache(struct buf *out);
void man_user(struct buf *out);
void man_bench(struct buf *out);

#endif
