/* Gives scripts the results of x86-64 on arm64 (docs/internals/scripts.md, "Processors").
 *
 * IEEE 754 and C leave some results to the processor: which NaN an operation returns, whether a multiplication is fused
 * with an addition, and what becomes of a number that does not fit an integer. Runs of cluster version 9 follow x86-64
 * in all of them. Earlier runs keep the results of the node's own processor. */
#ifndef SYN_LUA_X86_RESULTS_H
#define SYN_LUA_X86_RESULTS_H

#include <stdbool.h>
#include <stdint.h>

/* The kinds of instruction that tools/codegen/x86_results.py intercepts in Lua's libraries. */
enum x86_operation {
    X86_ARITHMETIC,        /* +, -, * or / of a and b, or the square root of a, which then equals b */
    X86_ROUNDING,          /* the floor or ceiling of a */
    X86_MULTIPLY_ADD,      /* c + a * b */
    X86_MULTIPLY_SUBTRACT, /* c - a * b */
    X86_TO_INT32,          /* This and the next two truncate a. */
    X86_TO_INT64,
    X86_TO_UINT64,
};

/* The operands of an instruction, and the result that this processor has computed. */
struct x86_instruction {
    double a, b, c;
    union {
        double real;
        uint64_t integer;
    } result;
};

/* Returns true if the current run, if any, must have the results of x86-64. */
bool x86_results_apply(void);

/* Replaces the instruction's result by that of x86-64, if x86_results_apply(). */
void x86_result(enum x86_operation operation, struct x86_instruction *instruction);

/* Does the same for the `result` of X86_ARITHMETIC, and returns it. */
double x86_arithmetic(double result, double a, double b);

#endif
