/* Manual pages that come from tables in the source: each printer gives one page as mdoc. */
#ifndef SYN_TOOLS_GEN_MAN_H
#define SYN_TOOLS_GEN_MAN_H

#include "utils/buf.h"

void man_settings(struct buf *out); /* synaxis.conf(5) */
void man_lock(struct buf *out);     /* synaxis-lock(1), and so on: the commands that begin with that word */
void man_session(struct buf *out);
void man_queue(struct buf *out);
void man_cache(struct buf *out);
void man_bench(struct buf *out);

#endif
