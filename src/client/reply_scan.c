/* Counts the values of a reply as they arrive, and leaves its validation to resp_reply_size (reply_scan.h). */
#include "client/reply_scan.h"

#include "communication/resp.h"

size_t reply_scan_size(struct reply_scan *scan, slice_t in)
{
    if (in.len == 0) {
        return 0;
    }
    while (scan->missing > 0) {
        slice_t rest = slice_of(in.ptr + scan->offset, in.len - scan->offset);
        struct reader r = reader_of(rest);
        struct resp_value v;
        if (!resp_next(&r, &v)) {
            return resp_reply_size(rest) == 0 ? 0 : SIZE_MAX;
        }
        scan->missing = scan->missing - 1 + (uint64_t)v.count * (v.type == RT_MAP ? 2 : 1);
        scan->offset = (size_t)(r.p - in.ptr);
    }
    size_t size = resp_reply_size(in);
    *scan = (struct reply_scan){.missing = size == 0};
    return size;
}
