/* Implements x86_results.h with operations that have the same result on every processor. */
#include "lua/x86_results.h"

#include <math.h>
#include <string.h>

#include "lua/meter.h"

#define SIGN_BIT (UINT64_C(1) << 63)
#define QUIET_BIT (UINT64_C(1) << 51)
#define DEFAULT_NAN (UINT64_C(0xfff8) << 48) /* That of arm64 is positive. */

bool x86_results_apply(void)
{
#if defined(__x86_64__)
    return true;
#else
    return meter == NULL || meter->has_ceiling;
#endif
}

/* x86-64 returns the first operand that is a NaN, whereas arm64 prefers one that is signalling. */
double x86_arithmetic(double result, double a, double b)
{
    if (!isnan(result) || !x86_results_apply()) {
        return result;
    }
    uint64_t bits = DEFAULT_NAN;
    if (isnan(a) || isnan(b)) {
        memcpy(&bits, isnan(a) ? &a : &b, sizeof bits);
    }
    bits |= QUIET_BIT;
    memcpy(&result, &bits, sizeof result);
    return result;
}

/* x86-64 converts NaN and every number that is out of range to the lowest integer, whereas arm64 saturates. */
static uint64_t to_int64(double x)
{
    return x >= -TWO_TO_63 && x < TWO_TO_63 ? (uint64_t)(int64_t)x : SIGN_BIT;
}

void x86_result(enum x86_operation operation, struct x86_instruction *instruction)
{
    if (!x86_results_apply()) {
        return;
    }
    double a = instruction->a, b = instruction->b, c = instruction->c, product = x86_arithmetic(a * b, a, b);
    switch (operation) {
    case X86_ARITHMETIC:
        instruction->result.real = x86_arithmetic(instruction->result.real, a, b);
        break;
    case X86_ROUNDING:
        /* Lua's code for x86-64 passes a NaN through, even one that is signalling. */
        instruction->result.real = isnan(a) ? a : instruction->result.real;
        break;
    case X86_MULTIPLY_ADD:
        instruction->result.real = x86_arithmetic(c + product, c, product);
        break;
    case X86_MULTIPLY_SUBTRACT:
        instruction->result.real = x86_arithmetic(c - product, c, product);
        break;
    case X86_TO_INT32:
        instruction->result.integer = (uint32_t)(a > INT32_MIN && a < 0x1p31 ? (int32_t)a : INT32_MIN);
        break;
    case X86_TO_INT64:
        instruction->result.integer = to_int64(a);
        break;
    case X86_TO_UINT64:
        /* x86-64 has no such instruction, so compilers use the signed one in this way. */
        instruction->result.integer = a >= TWO_TO_63 ? to_int64(a - TWO_TO_63) ^ SIGN_BIT : to_int64(a);
        break;
    }
}
