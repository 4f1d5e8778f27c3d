/* Wraps the paragraphs and list items of a Markdown page. */
#ifndef SYN_TOOLS_REFLOW_H
#define SYN_TOOLS_REFLOW_H

#include "utils/buf.h"

/* Appends `markdown` to `out`, with its prose refilled to 120 columns. Headings, tables, comments and code blocks are
 * copied unchanged. Repeated blank lines are merged, and blank lines within a list are removed. Lists must
 * not be nested. */
void reflow(struct buf *out, slice_t markdown);

#endif
