/* Declares the deterministic functions that Lua's libraries call instead of the C library's. Each metered_X has the
 * contract of the C function X. tools/codegen/metered_lua.py redirects the calls. */
#ifndef SYN_LUA_METERED_LIBC_H
#define SYN_LUA_METERED_LIBC_H

#include <stddef.h>
#include <stdint.h>

/* These may be called only while a script runs. All but metered_free count towards its work limit (meter.h), and may
 * abort it. Memory comes from the script's arena, and an allocation that fails aborts the script instead of returning
 * NULL. */
int metered_memcmp(const void *a, const void *b, size_t n);
void *metered_memcpy(void *to, const void *from, size_t n);
int metered_strcoll(const char *a, const char *b);
double metered_strtod(const char *text, const char **end);
unsigned long metered_strtoul(const char *text, const char **end, int base);
int metered_sprintf_chk(char *out, int flag, size_t room, const char *format, ...);
int metered_snprintf_chk(char *out, size_t room, int flag, size_t object_size, const char *format, ...);
void *metered_malloc(size_t n);
void *metered_realloc(void *block, size_t n);
void metered_free(void *block);

/* Character classes and the decimal point for ASCII, independent of the locale (ascii_ctype.c). These charge no
 * work. */
struct lconv;
const unsigned short *const *metered_ctype_b_loc(void);
const int32_t *const *metered_ctype_tolower_loc(void);
const int32_t *const *metered_ctype_toupper_loc(void);
const struct lconv *metered_localeconv(void);
int metered_strncasecmp(const char *a, const char *b, size_t n);

/* Math functions with exact results (exact_math.c). These charge no work, and the rest of the engine uses them too. */
double metered_floor(double x);
double metered_ceil(double x);
double metered_modf(double x, double *whole);
double metered_sqrt(double x);
double metered_frexp(double x, int *power);
double metered_ldexp(double x, int power);
double metered_fmod(double x, double y);

/* Transcendental functions that round identically on all machines (deterministic_math.c). These count towards the
 * running script's work limit. */
double metered_pow(double x, double y);
double metered_exp(double x);
double metered_log(double x);
double metered_log10(double x);
double metered_sin(double x);
double metered_cos(double x);
double metered_tan(double x);
double metered_asin(double x);
double metered_acos(double x);
double metered_atan(double x);
double metered_atan2(double y, double x);
double metered_sinh(double x);
double metered_cosh(double x);
double metered_tanh(double x);

#endif
