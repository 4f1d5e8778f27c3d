/* A libFuzzer target that runs arbitrary bytes as a script, with its first eight bytes as the key. Two engines must
 * give the same, complete reply, and compile_only must predict whether running the script gives a compile error. */
#include "communication/resp.h"
#include "../scripts/compile_only.h"
#include "lua/script_calls.h"
#include "scripts/fake_host.h"
#include "utils/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The engines are shared by all inputs, to check that no script leaves state that the next one can see. */
static struct scripts *scripts[2];

/* Runs the script as the command engine does, and checks that the next run would see no trace of it. */
static void run_from_image(slice_t text, const slice_t args[2], struct ceiling ceiling)
{
    char sha[SCRIPT_SHA_BYTES + 1];
    struct fake_host host = {0};
    struct buf reply = {0};
    int64_t work = ceiling.work > 0 ? ceiling.work : SCRIPT_WORK;
    script_sha(text, sha);
    struct script_request request = {.text = text,
                                     .keys = args,
                                     .n_keys = 1,
                                     .args = args + 1,
                                     .n_args = 1,
                                     .sha = sha,
                                     .work = &work,
                                     .ceiling = ceiling};
    scripts_run(scripts[0], &request, &(struct script_host){.arg = &host, .call = fake_host_call}, &reply);
    scripts_check_restore(scripts[0], sha);
    fake_host_fini(&host);
    buf_fini(&reply);
}

static void check_listed_name(void *arg, slice_t name, bool may_repeat)
{
    (void)may_repeat;
    const slice_t *text = arg;
    syn_assert(name.ptr > text->ptr && name.ptr + name.len < text->ptr + text->len);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char compiling[] = "-ERR Error compiling script";
    struct buf reply[2] = {{0}}, error = {0};
    slice_t text = slice_of(data, size), args[2] = {slice_of(data, size < 8 ? size : 8), SLICE_LIT("17")};
    for (int i = 0; i < 2; i++) {
        struct fake_host host = {0};
        scripts[i] = scripts[i] != NULL ? scripts[i] : scripts_new(NULL);
        slice_t got = fake_run(scripts[i], &host, text, args, 2, 1, &reply[i]);
        syn_assert(resp_reply_size(got) == got.len && got.len <= SCRIPT_REPLY_BYTES + 1024);
        fake_host_fini(&host);
    }
    syn_assert(slice_eq(buf_slice(&reply[0]), buf_slice(&reply[1])));
    run_from_image(text, args, (struct ceiling){0});
    run_from_image(text, args, (struct ceiling){SCRIPT_WORK / 8, SCRIPT_MEMORY_BYTES});
    script_list_calls(text, check_listed_name, &text);
    bool compiles = compile_only(scripts[0], text, &error);
    syn_assert(compiles == (error.len == 0));
    syn_assert(compiles || slice_eq(buf_slice(&error), buf_slice(&reply[0])));
    syn_assert(!compiles || reply[0].len < sizeof compiling ||
               memcmp(reply[0].ptr, compiling, sizeof compiling - 1) != 0);
    buf_fini(&reply[0]);
    buf_fini(&reply[1]);
    buf_fini(&error);
    return 0;
}
