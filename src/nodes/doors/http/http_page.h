/* The manual's pages and the console's files, embedded at build time (tools/codegen/embed_pages.py). */
#ifndef SYN_NODES_DOORS_HTTP_HTTP_PAGE_H
#define SYN_NODES_DOORS_HTTP_HTTP_PAGE_H

#include <stddef.h>

/* An embedded file: its name and its content. */
struct page {
    const char *name;
    const unsigned char *text;
    size_t bytes;
};

/* The manual's pages and the console's files. Each array ends with an entry whose name is empty. */
extern const struct page pages[], console_files[];

#endif
