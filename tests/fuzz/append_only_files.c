/* Fuzzes how `synaxis import` reads an append-only directory. An import that stops must give a reason, and the commands
 * that the first pass accepts must be readable to their end.
 *
 * The input is the manifest and the files "a" and "b", separated by SEPARATOR. */
#include "fuzz_input.h"

#include "cli/cli.h"
#include "cli/import/append_only.h"

#include <unistd.h>

#define SEPARATOR "====\n"

enum { FILES = 3 };

/* Writes the next part of the input to a file, and returns the rest. */
static slice_t write_part(const char *path, slice_t in)
{
    const uint8_t *end = memmem(in.ptr, in.len, SEPARATOR, strlen(SEPARATOR));
    size_t len = end != NULL ? (size_t)(end - in.ptr) : in.len, used = end != NULL ? len + strlen(SEPARATOR) : len;
    FILE *file = fopen(path, "we");
    syn_assert(file != NULL);
    fwrite(in.ptr, 1, len, file);
    fclose(file);
    return slice_of(in.ptr + used, in.len - used);
}

static bool check_command(void *arg, slice_t *argv, uint32_t argc, off_t end)
{
    const struct input_file *file = arg;
    syn_assert(argv != NULL && argc > 0 && end > file->commands_from && end <= file->commands_end);
    return true;
}

static void read_directory(const char *directory)
{
    static const struct cli_command IMPORT = {.path = "import"};
    char *messages = NULL;
    size_t messages_len = 0;
    struct cli c = {.command = &IMPORT, .err = open_memstream(&messages, &messages_len)};
    cli_options_init(&c.opt);
    c.opt.quiet = true;
    struct snapshot s = {.im = import_new(&c)};
    bool accepted = append_only_open_directory(&s, directory) && append_only_check(&s);
    for (uint32_t i = 0; accepted && i < s.files.n; i++) {
        struct input_file *file = &s.files.list[i];
        off_t end = append_only_read(&s.im->report, file, check_command, file);
        syn_assert(end == file->commands_end);
    }
    fclose(c.err);
    syn_assert(accepted ? !import_stopped(&s.im->report) : messages_len > 0);
    snapshot_fini(&s);
    import_free(s.im);
    free(messages);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const NAMES[FILES] = {"x.manifest", "a", "b"};
    char directory[] = "/tmp/synaxis-fuzz-XXXXXX", paths[FILES][PATH_MAX];
    slice_t in = slice_of(data, size);
    if (size == 0) {
        return 0;
    }
    bool created = mkdtemp(directory) != NULL;
    syn_assert(created);
    for (int i = 0; i < FILES; i++) {
        snprintf(paths[i], sizeof paths[i], "%s/%s", directory, NAMES[i]);
        in = write_part(paths[i], in);
    }
    read_directory(directory);
    for (int i = 0; i < FILES; i++) {
        unlink(paths[i]);
    }
    rmdir(directory);
    return 0;
}
