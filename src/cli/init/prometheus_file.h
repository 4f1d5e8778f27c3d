/* Protects what an operator has added to the prometheus.yml of `synaxis init`, such as the address of Alertmanager.
 * Each run replaces the lines up to "# END synaxis init", and keeps those after it. */
#ifndef SYN_CLI_INIT_PROMETHEUS_FILE_H
#define SYN_CLI_INIT_PROMETHEUS_FILE_H

#include "cli/init/init.h"

/* Appends the operator's part of the existing file to `own`. Returns false, and prints why, if the file is unreadable
 * or if the part to be replaced has a line that `generated` lacks. */
bool prometheus_file_read_own_part(const struct init *in, slice_t generated, struct buf *own);

#endif
