/* Values of settings by type: parsing, ranges, and the words for what is accepted. Responsible for one value at a time;
 * what values must have to do with each other is config_check.c. Values come from operators: strict, and never an assert. */
#include "utils/config_internal.h"

#include "utils/assert.h"
#include "utils/settings/key_event_classes.h"
#include "utils/settings/eviction_policy.h"
#include "utils/settings/units.h"

static bool is_digit(uint8_t b) { return b >= '0' && b <= '9'; }
static bool is_alpha(uint8_t b) { return (b >= 'a' && b <= 'z') || (b >= 'A' && b <= 'Z'); }

slice_t config_trim(slice_t s)
{
    while (s.len > 0 && (s.ptr[0] == ' ' || s.ptr[0] == '\t')) {
        s = slice_of(s.ptr + 1, s.len - 1);
    }
    while (s.len > 0 && (s.ptr[s.len - 1] == ' ' || s.ptr[s.len - 1] == '\t' || s.ptr[s.len - 1] == '\r')) {
        s.len--;
    }
    return s;
}

bool config_next(slice_t *rest, char separator, slice_t *item)
{
    if (rest->ptr == NULL) {
        return false;
    }
    const uint8_t *end = rest->len > 0 ? memchr(rest->ptr, separator, rest->len) : NULL;
    size_t n = end != NULL ? (size_t)(end - rest->ptr) : rest->len;
    *item = config_trim(slice_of(rest->ptr, n));
    *rest = end != NULL ? slice_of(end + 1, rest->len - n - 1) : SLICE_NONE;
    return true;
}

/* What people write for a choice that there is under another word: other programs' levels of a log, and shorter names. */
static const struct alias { const char *written, *choice; } ALIASES[] = {
    {"trace", "debug"}, {"verbose", "debug"}, {"notice", "info"}, {"information", "info"}, {"warning", "warn"}, {"err", "error"},
    {"critical", "error"}, {"crit", "error"}, {"fatal", "error"}, {"alert", "error"}, {"emerg", "error"}, {"emergency", "error"}, {"panic", "error"},
    {"write_through", "through"}, {"writethrough", "through"}, {"write_back", "back"}, {"writeback", "back"},
    {"lock", "lock_manager"}, {"locks", "lock_manager"}, {"queue", "queue_node"}, {"queues", "queue_node"}, {"cache", "cache_node"},
    {"plain", "text"}, {"s3_fifo", "s3fifo"},
    {"600", "0600"}, {"700", "0600"}, {"660", "0660"}, {"770", "0660"}, {"666", "0666"}, {"777", "0666"},
    {"true", "on"}, {"yes", "on"}, {"1", "on"}, {"enabled", "on"}, {"false", "off"}, {"no", "off"}, {"0", "off"}, {"disabled", "off"},
    {"true", "yes"}, {"on", "yes"}, {"1", "yes"}, {"enabled", "yes"}, {"false", "no"}, {"off", "no"}, {"0", "no"}, {"disabled", "no"},
    {"false", "none"}, {"off", "none"}, {"no", "none"}, {"0", "none"}, {"disabled", "none"},
};

/* In either case, with dashes or blanks for underscores. */
static bool same_word(slice_t s, const char *word)
{
    char folded[32];
    if (s.len >= sizeof folded) {
        return false;
    }
    for (size_t i = 0; i < s.len; i++) {
        folded[i] = (char)(s.ptr[i] == '-' || s.ptr[i] == ' ' ? '_' : s.ptr[i]);
    }
    return slice_ieq(slice_of(folded, s.len), word);
}

static slice_t without_alias(slice_t s, const char *choice)
{
    for (size_t i = 0; i < sizeof ALIASES / sizeof *ALIASES; i++) {
        if (strcmp(ALIASES[i].choice, choice) == 0 && same_word(s, ALIASES[i].written)) {
            return slice_str(choice);
        }
    }
    return s;
}

static bool parse_choice(const char *choices, slice_t s, uint64_t *place)
{
    slice_t rest = slice_str(choices), name;
    for (*place = 0; config_next(&rest, '|', &name); (*place)++) {
        char word[32] = "";
        syn_assert(name.len < sizeof word);
        memcpy(word, name.ptr, name.len);
        if (same_word(without_alias(s, word), word)) {
            return true;
        }
    }
    return false;
}

slice_t setting_choice(const struct setting_info *s, uint64_t place)
{
    slice_t rest = slice_str(s->choices), name = SLICE_NONE;
    uint64_t i = 0;
    while (i <= place && config_next(&rest, '|', &name)) {
        i++;
    }
    return i > place ? name : SLICE_NONE;
}

static bool parse_events(slice_t text, uint64_t *number)
{
    uint32_t classes;
    bool valid = key_event_classes_parse(text, &classes) == NULL;
    *number = classes;
    return valid;
}

static bool parse_roles(const char *choices, slice_t s, uint64_t *set)
{
    slice_t item;
    uint64_t place;
    *set = 0;
    while (config_next(&s, ',', &item)) {
        if (!parse_choice(choices, item, &place)) {
            return false;
        }
        *set |= (uint64_t)1 << place;
    }
    return *set != 0;
}

/* Letters, digits, dash and underscore, beginning with a letter or digit: safe in a path, a label and a command line. */
bool config_name_ok(slice_t name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t b = name.ptr[i];
        if (!is_alpha(b) && !is_digit(b) && (i == 0 || (b != '-' && b != '_'))) {
            return false;
        }
    }
    return name.len >= 1 && name.len <= 63;
}

/* A node's name, or that of its host with the domain: lock-1.example.com, 10.0.0.1. */
static bool names_node(slice_t text)
{
    slice_t label;
    bool ok = text.len > 0 && text.len <= 255;
    while (ok && config_next(&text, '.', &label)) {
        ok = config_name_ok(label);
    }
    return ok;
}

bool config_host_ok(slice_t s)
{
    for (size_t i = 0; i < s.len; i++) {
        uint8_t b = s.ptr[i];
        if (!is_alpha(b) && !is_digit(b) && b != '.' && b != '-' && b != '_' && b != ':') {
            return false;
        }
    }
    return s.len >= 1 && s.len <= 255;
}

bool config_zone_ok(slice_t zone)
{
    return config_host_ok(zone) && zone.len <= 63;
}

static bool hosts_ok(slice_t list)
{
    bool ok = true;
    for (slice_t host; ok && config_next(&list, ',', &host);) {
        ok = names_node(host);
    }
    return ok;
}

static bool text_ok(const struct setting_info *s, slice_t text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < 0x20 || text.ptr[i] == 0x7f) {
            return false;
        }
    }
    return text.len >= s->min && text.len <= s->max;
}

bool setting_parse(const struct setting_info *s, slice_t text, struct setting_value *v)
{
    switch (s->type) {
    case SETTING_TYPE_PATH:
    case SETTING_TYPE_SECRET:
    case SETTING_TYPE_MEMBERS: return text_ok(s, text);
    case SETTING_TYPE_NAME: return names_node(text);
    case SETTING_TYPE_ZONE: return config_zone_ok(text);
    case SETTING_TYPE_HOST: return config_host_ok(text);
    case SETTING_TYPE_HOSTS: return text_ok(s, text) && hosts_ok(text) && memchr(text.ptr, ' ', text.len) == NULL;
    case SETTING_TYPE_CHOICE: return parse_choice(s->choices, text, &v->number);
    case SETTING_TYPE_POLICIES: return policy_choices_parse(text, &(struct policy_choices){0});
    case SETTING_TYPE_ROLES: return parse_roles(s->choices, text, &v->number);
    case SETTING_TYPE_EVENTS: return parse_events(text, &v->number);
    case SETTING_TYPE_NUMBER:
    case SETTING_TYPE_PORT:
        return units_number(text, &v->number) && v->number >= s->min && v->number <= s->max;
    case SETTING_TYPE_MS:
        return units_ms(text, &v->number) && v->number >= s->min && v->number <= s->max;
    case SETTING_TYPE_BYTES:
        return units_bytes(text, &v->number) && v->number >= s->min && v->number <= s->max;
    case SETTING_TYPE_CAPACITY:
        v->is_bytes = !units_number(text, &v->number);
        return (!v->is_bytes || units_bytes(text, &v->number)) && v->number >= s->min && v->number <= s->max;
    }
    SYN_UNREACHABLE();
}

static void append_choices(const char *choices, const char *last, struct buf *out)
{
    slice_t rest = slice_str(choices), item;
    for (int i = 0; config_next(&rest, '|', &item); i++) {
        buf_append_str(out, i == 0 ? "" : rest.ptr != NULL ? ", " : last);
        buf_append_slice(out, item);
    }
}

void setting_accepts(const struct setting_info *s, struct buf *out)
{
    unsigned long long min = s->min, max = s->max;
    switch (s->type) {
    case SETTING_TYPE_PATH: buf_printf(out, "a path of at most %llu bytes", max); break;
    case SETTING_TYPE_SECRET:
        if (min > 0) {
            buf_printf(out, "a secret of %llu to %llu bytes", min, max);
        } else {
            buf_printf(out, "a secret of at most %llu bytes", max);
        }
        break;
    case SETTING_TYPE_NAME: buf_append_str(out, "letters, digits, - and _, at most 63, not beginning with - or _"); break;
    case SETTING_TYPE_MEMBERS: buf_append_str(out, "id@host:port,... or host:port,..."); break;
    case SETTING_TYPE_ZONE: buf_append_str(out, "letters, digits, dots, colons, - and _, at most 63"); break;
    case SETTING_TYPE_HOST: buf_append_str(out, "a host name or address"); break;
    case SETTING_TYPE_HOSTS: buf_append_str(out, "host names without ports, separated by commas and no spaces"); break;
    case SETTING_TYPE_NUMBER: buf_printf(out, "a number from %llu to %llu", min, max); break;
    case SETTING_TYPE_PORT: buf_printf(out, "a port from %llu to %llu", min, max); break;
    case SETTING_TYPE_MS: buf_printf(out, "milliseconds from %llu to %llu, seconds with a decimal point (5.0), or a number with ms, s, m, h, d or w", min, max); break;
    case SETTING_TYPE_CHOICE: append_choices(s->choices, " or ", out); break;
    case SETTING_TYPE_ROLES: append_choices(s->choices, " and ", out); buf_append_str(out, ", comma separated"); break;
    case SETTING_TYPE_EVENTS: buf_append_str(out, "letters from KEAg$lshzxetdn"); break;
    case SETTING_TYPE_POLICIES: buf_append_str(out, "policy or database:policy, comma separated, of " EVICTION_POLICY_NAMES); break;
    case SETTING_TYPE_BYTES: buf_printf(out, "bytes from %llu to %llu, or a number with a unit (512mb, 1.5gb, 2Gi)", min, max); break;
    case SETTING_TYPE_CAPACITY: buf_append_str(out, "entries (1000), or bytes with b, kb, mb or gb (64mb)"); break;
    }
}
