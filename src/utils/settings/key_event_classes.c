/* Parses and prints the letters of notify-keyspace-events (key_event_classes.h). */
#include "utils/settings/key_event_classes.h"

#include <string.h>

static const char LETTERS[] = "g$lshzxetdnKE";

const char *key_event_classes_parse(slice_t text, uint32_t *classes)
{
    *classes = 0;
    for (size_t i = 0; i < text.len; i++) {
        const char *letter = memchr(LETTERS, text.ptr[i], sizeof LETTERS - 1);
        if (text.ptr[i] == 'm') {
            return "the class m (key misses) is not supported, because reads are not in the log: leave it out";
        }
        if (letter == NULL && text.ptr[i] != 'A') {
            return "Invalid event class character. Use 'Ag$lshzxeKEtdn'.";
        }
        *classes |= letter != NULL ? 1u << (letter - LETTERS) : EVENTS_ALL;
    }
    return NULL;
}

void key_event_classes_print(uint32_t classes, char out[KEY_EVENT_CLASSES_TEXT_BYTES])
{
    if ((classes & EVENTS_ALL) == EVENTS_ALL) {
        *out++ = 'A';
        classes &= ~(uint32_t)EVENTS_ALL;
    }
    for (size_t i = 0; i < sizeof LETTERS - 1; i++) {
        if (classes >> i & 1) {
            *out++ = LETTERS[i];
        }
    }
    *out = '\0';
}
