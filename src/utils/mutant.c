/* Which planted fault is on. Responsible for the process-wide variables of the tree, which exist in builds with
 * -Dmutants=true only; an ordinary build compiles this file to nothing. Not responsible for the faults themselves: they
 * stand where the code they undo stands, behind MUTANT(name). The environment is read here and not by the caller so that
 * every test program can be run with a fault without knowing of it. */
#include "utils/mutant.h"

#ifdef SYN_MUTANTS
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REACHED_SLOTS = 4096 }; /* This is far more than the number of MUTANT() conditions in the source. */

static const char *selected;
static const char *reached_path;

/* Appends `name` to the file SYN_MUTANTS_REACHED once, so that tools/testing/mutant_search.py knows which tests can
 * notice which mutant. Names are string literals, so their addresses identify them. */
static void record_reached(const char *name)
{
    static const char *_Atomic recorded[REACHED_SLOTS];
    size_t slot = (uintptr_t)name % REACHED_SLOTS;
    for (; recorded[slot] != NULL; slot = (slot + 1) % REACHED_SLOTS) {
        if (recorded[slot] == name) {
            return;
        }
    }
    recorded[slot] = name;
    FILE *file = fopen(reached_path, "a");
    if (file == NULL || fprintf(file, "%s\n", name) < 0 || fclose(file) != 0) {
        perror(reached_path);
        abort();
    }
}

void mutant_select(const char *name)
{
    selected = name != NULL ? name : "";
}

bool mutant_active(const char *name)
{
    if (selected == NULL) {
        mutant_select(getenv("SYN_MUTANT"));
        reached_path = getenv("SYN_MUTANTS_REACHED");
    }
    if (reached_path != NULL) {
        record_reached(name);
    }
    return strcmp(selected, name) == 0;
}
#else
typedef int mutant_none; /* ISO C forbids an empty translation unit */
#endif
