/* The generated parts of the reference pages. The templates in tools/docs/pages call each put_x() as {{x ARGUMENT}}.
 * Every function appends Markdown to `out`, with one line for each paragraph; reflow() wraps it afterwards. */
#ifndef SYN_TOOLS_PAGE_PARTS_H
#define SYN_TOOLS_PAGE_PARTS_H

#include "utils/buf.h"

#include <stdbool.h>

/* These functions append a whole page. tools/codegen/page_templates.py generates them from the templates. */
extern void page_cache_states(struct buf *out);
extern void page_command_notes(struct buf *out);
extern void page_commands(struct buf *out);
extern void page_errors(struct buf *out);
extern void page_limits(struct buf *out);
extern void page_log(struct buf *out);
extern void page_metrics(struct buf *out);
extern void page_settings(struct buf *out);

/* Appends a comment that names the files to edit instead of the page. */
void put_origin(struct buf *out, const char *source, const char *template_name);

/* Appends a number with thousands separators. */
void put_count(struct buf *out, uint64_t n);
/* Appends a size in the largest unit that expresses it exactly. */
void put_size(struct buf *out, uint64_t bytes);
/* Appends a duration in a unit that expresses it exactly. */
void put_duration(struct buf *out, uint64_t ms);

/* Appends a section for each command of a group, in the order of command_examples.txt. The section ends with the
 * command's notes from command-notes.md.in. */
void put_commands(struct buf *out, const char *group);
/* Appends a section for each of the settings in `names`, which are separated by spaces. */
void put_settings(struct buf *out, const char *names);
/* Appends a list item for each metric whose name, after "synaxis_", starts with one of the space-separated prefixes. */
void put_metrics(struct buf *out, const char *prefixes);
/* Appends a list item for each metric that put_metrics() has not listed. */
void put_other_metrics(struct buf *out);
/* Appends a table row for each reason of synaxis_refused_total. */
void put_refusal_reasons(struct buf *out);
/* Appends a section for each error code. */
void put_errors(struct buf *out);
/* Appends a table row for each log event. */
void put_log_events(struct buf *out);
/* Appends the MESI transition table of a cache line, or else that of a key at its home. */
void put_transitions(struct buf *out, bool line);

/* Call this after generating all pages. Returns false, and prints why, if they omit a command, note or setting. */
bool pages_are_complete(void);

#endif
