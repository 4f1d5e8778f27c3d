/* Implements a printf that does not depend on the C library or the locale (see script_format.h). */
#include "lua/script_format.h"

#include "utils/assert.h"
#include "utils/text/decimal.h"

#include <math.h>
#include <stdint.h>
#include <string.h>

struct format_output {
    char *text;
    size_t room, length; /* the length also counts what did not fit */
};

struct conversion {
    bool left, plus, space, alternate, zeros, is_long;
    int width, precision; /* a precision of -1 means that there is none */
    char letter;
};

static void emit(struct format_output *o, const char *bytes, size_t count)
{
    if (o->length < o->room) {
        memcpy(o->text + o->length, bytes, count < o->room - o->length ? count : o->room - o->length);
    }
    o->length += count;
}

static void emit_repeated(struct format_output *o, char c, int count)
{
    for (int i = 0; i < count; i++) {
        emit(o, &c, 1);
    }
}

/* Writes a sign or "0x", then `zeros` zeros, then the body, padded to the conversion's width. */
static void emit_field(struct format_output *o, const struct conversion *c, const char *prefix, int zeros,
                       const char *body, size_t length)
{
    int padding = c->width - (int)(strlen(prefix) + length) - zeros;
    emit_repeated(o, ' ', !c->left && !c->zeros ? padding : 0);
    emit(o, prefix, strlen(prefix));
    emit_repeated(o, '0', zeros + (!c->left && c->zeros && padding > 0 ? padding : 0));
    emit(o, body, length);
    emit_repeated(o, ' ', c->left ? padding : 0);
}

static const char *sign_of(const struct conversion *c, bool negative)
{
    return negative ? "-" : c->plus ? "+" : c->space ? " " : "";
}

static void emit_integer(struct format_output *o, struct conversion c, const char *prefix, uint64_t value)
{
    unsigned base = c.letter == 'o' ? 8 : (c.letter | 32) == 'x' ? 16 : 10;
    char text[24], *end = text + sizeof text, *p = end;
    for (; value > 0; value /= base) {
        *--p = (c.letter == 'X' ? "0123456789ABCDEF" : "0123456789abcdef")[value % base];
    }
    int zeros = (c.precision < 0 ? 1 : c.precision) - (int)(end - p);
    zeros = zeros > 0 ? zeros : c.alternate && base == 8;
    c.zeros = c.zeros && c.precision < 0;
    emit_field(o, &c, prefix, zeros, p, (size_t)(end - p));
}

static void emit_real(struct format_output *o, struct conversion c, double value)
{
    char text[DECIMAL_TEXT_BYTES];
    size_t length = decimal_print(text, value, c.letter, c.precision < 0 ? 6 : c.precision, c.alternate);
    bool negative = text[0] == '-';
    c.zeros = c.zeros && isfinite(value);
    emit_field(o, &c, sign_of(&c, negative), 0, text + negative, length - negative);
}

static void emit_text(struct format_output *o, struct conversion c, const char *text, size_t length)
{
    c.zeros = false;
    emit_field(o, &c, "", 0, text, length);
}

static const char *read_count(const char *p, int *count)
{
    for (*count = 0; *p >= '0' && *p <= '9'; p++) {
        *count = *count * 10 + (*p - '0');
    }
    return p;
}

/* p points after the percent sign. Returns the position of the conversion's letter. */
static const char *read_conversion(const char *p, struct conversion *c)
{
    *c = (struct conversion){.precision = -1};
    for (; *p == '-' || *p == '+' || *p == ' ' || *p == '#' || *p == '0'; p++) {
        c->left |= *p == '-';
        c->plus |= *p == '+';
        c->space |= *p == ' ';
        c->alternate |= *p == '#';
        c->zeros |= *p == '0';
    }
    p = read_count(p, &c->width);
    p = *p == '.' ? read_count(p + 1, &c->precision) : p;
    for (; *p == 'l'; p++) {
        c->is_long = true;
    }
    c->letter = *p;
    return p;
}

static void emit_argument(struct format_output *o, struct conversion c, bool negative_nan, va_list *list)
{
    if (c.letter == 'd' || c.letter == 'i') {
        int64_t value = c.is_long ? va_arg(*list, long) : va_arg(*list, int);
        emit_integer(o, c, sign_of(&c, value < 0), value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
    } else if (c.letter == 'o' || c.letter == 'u' || c.letter == 'x' || c.letter == 'X') {
        uint64_t value = c.is_long ? va_arg(*list, unsigned long) : va_arg(*list, unsigned);
        bool prefixed = c.alternate && value != 0 && (c.letter | 32) == 'x';
        emit_integer(o, c, !prefixed ? "" : c.letter == 'x' ? "0x" : "0X", value);
    } else if (c.letter == 'c') {
        char byte = (char)va_arg(*list, int);
        emit_text(o, c, &byte, 1);
    } else if (c.letter == 's') {
        const char *text = va_arg(*list, const char *);
        emit_text(o, c, text, c.precision < 0 ? strlen(text) : strnlen(text, (size_t)c.precision));
    } else if (c.letter == 'p') {
        uintptr_t address = (uintptr_t)va_arg(*list, void *);
        if (address == 0) {
            emit_text(o, c, "(nil)", 5);
        } else {
            emit_integer(o, (struct conversion){.letter = 'x', .precision = 8}, "0x", (uint32_t)address);
        }
    } else {
        /* string.format has refused every other letter. */
        syn_assert(c.letter == 'f' || (c.letter | 32) == 'e' || (c.letter | 32) == 'g');
        double value = va_arg(*list, double);
        emit_real(o, c, negative_nan && isnan(value) ? -(double)NAN : value);
    }
}

int script_format(char *out, size_t room, bool negative_nan, const char *format, va_list arguments)
{
    struct format_output o = {.text = out, .room = room};
    va_list list;
    va_copy(list, arguments);
    for (const char *p = format; *p != '\0'; p++) {
        struct conversion c;
        if (*p != '%') {
            emit(&o, p, 1);
            continue;
        }
        p = read_conversion(p + 1, &c);
        emit_argument(&o, c, negative_nan, &list);
    }
    va_end(list);
    if (room > 0) {
        out[o.length < room ? o.length : room - 1] = '\0';
    }
    return (int)o.length;
}
