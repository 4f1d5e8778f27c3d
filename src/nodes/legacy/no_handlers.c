/* Takes the place of handlers/ in a program that is built without that folder. */
#include "nodes/legacy/legacy.h"

const struct legacy_handlers *const LEGACY_HANDLERS = NULL;
