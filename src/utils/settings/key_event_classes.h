/* The letters of Redis' notify-keyspace-events, as a set of bits. */
#ifndef SYN_UTILS_SETTINGS_KEY_EVENT_CLASSES_H
#define SYN_UTILS_SETTINGS_KEY_EVENT_CLASSES_H

#include "utils/slice.h"

#include <stdint.h>

/* The bits are in the order of the letters "g$lshzxetdnKE". They are stored in snapshots. */
enum key_event_class {
    EVENTS_GENERIC = 1 << 0,
    EVENTS_STRING = 1 << 1,
    EVENTS_LIST = 1 << 2,
    EVENTS_SET = 1 << 3,
    EVENTS_HASH = 1 << 4,
    EVENTS_ZSET = 1 << 5,
    EVENTS_EXPIRED = 1 << 6,
    EVENTS_EVICTED = 1 << 7,
    EVENTS_STREAM = 1 << 8,
    EVENTS_MODULE = 1 << 9, /* It is accepted because the letter A includes it, and has no events. */
    EVENTS_ALL = 2 * EVENTS_MODULE - 1,
    EVENTS_NEW = 1 << 10,
    EVENTS_ON_KEYSPACE = 1 << 11,
    EVENTS_ON_KEYEVENT = 1 << 12,
    EVENTS_CHOSEN = 1 << 13, /* It has no letter, and marks a value that CONFIG SET has chosen, even an empty one. */
};

enum { KEY_EVENT_CLASSES_TEXT_BYTES = 16 };

/* Parses the letters. Returns NULL, or the reason why they are invalid. */
const char *key_event_classes_parse(slice_t text, uint32_t *classes);

/* Writes the letters as Redis' CONFIG GET shows them. */
void key_event_classes_print(uint32_t classes, char out[KEY_EVENT_CLASSES_TEXT_BYTES]);

#endif
