/* Examines and rewrites the arguments of replicated commands (arguments.h). */
#include "cli/import/follow/arguments.h"

#include "utils/number.h"

enum time_unit arguments_time_unit(slice_t option)
{
    return slice_ieq(option, "EX")     ? SECONDS
           : slice_ieq(option, "PX")   ? MILLISECONDS
           : slice_ieq(option, "EXAT") ? UNIX_SECONDS
           : slice_ieq(option, "PXAT") ? UNIX_MILLISECONDS
                                       : NO_TIME;
}

uint32_t arguments_find(const slice_t *argv, uint32_t argc, uint32_t from, const char *word)
{
    while (from < argc && !slice_ieq(argv[from], word)) {
        from++;
    }
    return from < argc ? from : argc;
}

uint32_t arguments_put_fields_last(slice_t *argv, uint32_t argc, uint32_t width)
{
    uint32_t at = arguments_find(argv, argc, 2, "FIELDS");
    int64_t fields;
    if (at + 1 >= argc || !number_parse(argv[at + 1], &fields) || fields < 0 || fields > argc) {
        return at;
    }
    for (size_t len = 2 + (size_t)fields * width; at + len < argc; at++) {
        slice_t option = argv[at + len];
        memmove(&argv[at + 1], &argv[at], len * sizeof *argv);
        argv[at] = option;
    }
    return at;
}

uint32_t arguments_drop_trim_limit(slice_t *argv, uint32_t argc)
{
    for (uint32_t i = 2; i + 1 < argc;) {
        if (slice_ieq(argv[i], "MAXLEN") || slice_ieq(argv[i], "MINID")) {
            i += slice_ieq(argv[i + 1], "=") || slice_ieq(argv[i + 1], "~") ? 3 : 2;
        } else if (slice_ieq(argv[i], "LIMIT")) {
            argc -= 2;
            memmove(&argv[i], &argv[i + 2], (argc - i) * sizeof *argv);
        } else if (slice_ieq(argv[i], "NOMKSTREAM") || slice_ieq(argv[i], "KEEPREF") || slice_ieq(argv[i], "DELREF") ||
                   slice_ieq(argv[i], "ACKED")) {
            i++;
        } else {
            break;
        }
    }
    return argc;
}
