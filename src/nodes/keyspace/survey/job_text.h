/* Finds single fields in the JSON text of stored jobs. A job can have many megabytes and a key many thousands of jobs,
 * so these functions neither build a document nor validate one. They accept any bytes. */
#ifndef SYN_NODES_KEYSPACE_SURVEY_JOB_TEXT_H
#define SYN_NODES_KEYSPACE_SURVEY_JOB_TEXT_H

#include "utils/buf.h"

/* Returns the offset of the first or last occurrence of `part`, which must not be empty, or SIZE_MAX. */
size_t job_text_find(slice_t text, slice_t part);
size_t job_text_find_last(slice_t text, slice_t part);

/* Returns true if `text` ends with `end`. */
bool job_text_ends_with(slice_t text, slice_t end);

/* Appends the string that is the top-level member `name` of a JSON object. It subtracts the bytes that it examines from
 * *work_left, and returns false if there is no such string or the work runs out. */
bool job_text_member(slice_t object, const char *name, int64_t *work_left, struct buf *out);

/* Appends the string that follows the last occurrence of `label`, such as a member's name with its quotes. Returns
 * false if there is none. */
bool job_text_after(slice_t text, slice_t label, struct buf *out);

/* Appends the last string in *text, and shortens *text to what precedes it. Returns false if there is none. */
bool job_text_pop_string(slice_t *text, struct buf *out);

#endif
