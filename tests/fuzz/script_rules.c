/* Fuzzes the decoder of script rules. Whatever it accepts must encode to the same bytes. */
#include "nodes/replicated/machine/ceiling_state.h"
#include "utils/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    struct script_rules rules;
    if (script_rules_read(&r, &rules)) {
        struct buf encoded = {0};
        script_rules_encode(&rules, &encoded);
        syn_assert(rules.n_denied <= DENIED_SCRIPTS_MAX && slice_eq(buf_slice(&encoded), slice_of(data, size)));
        buf_fini(&encoded);
    }
    return 0;
}
