/* The one name by which the program refers to handlers/ (README.md). */
#ifndef SYN_NODES_LEGACY_LEGACY_H
#define SYN_NODES_LEGACY_LEGACY_H

#include "nodes/legacy_handlers.h"

/* Defined by handlers/hooks.c, or as NULL by no_handlers.c if that folder is absent. */
extern const struct legacy_handlers *const LEGACY_HANDLERS;

#endif
