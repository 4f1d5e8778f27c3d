/* Generates the reference pages from the tables and constants in the source. The Markdown pages have templates in
 * tools/docs/pages, and the man pages are in gen_man.c. A test compares the files in docs/ with this program's output.
 *
 * Usage: gen_docs settings|metrics|errors|commands|log|limits   prints one page
 *        gen_docs --check DIR                   exit code 1 when a page in DIR differs
 *        gen_docs --write DIR                   writes all pages into DIR */
#include "gen_man.h"
#include "page_parts.h"
#include "reflow.h"
#include "utils/buf.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct page {
    const char *name;
    void (*print)(struct buf *out);
} pages[] = {{"settings.md", page_settings}, {"metrics.md", page_metrics}, {"errors.md", page_errors}, {"commands.md", page_commands}, {"log.md", page_log},
           {"limits.md", page_limits},
           {"internals/cache-states.md", page_cache_states}, {"man/synaxis.conf.5", man_settings}, {"man/synaxis-lock.1", man_lock},
           {"man/synaxis-user.1", man_user},
           {"man/synaxis-session.1", man_session}, {"man/synaxis-queue.1", man_queue}, {"man/synaxis-cache.1", man_cache}, {"man/synaxis-bench.1", man_bench}};

enum { PAGES = sizeof pages / sizeof *pages };

static void generate(const struct page *p, struct buf *text)
{
    if (strstr(p->name, ".md") == NULL) {
        p->print(text);
        return;
    }
    struct buf markdown = {0};
    p->print(&markdown);
    reflow(text, buf_slice(&markdown));
    buf_fini(&markdown);
}

static FILE *open_page(const char *dir, const struct page *p, const char *mode)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", dir, p->name);
    FILE *f = fopen(path, mode);
    if (f == NULL) {
        fprintf(stderr, "gen_docs: %s: %s\n", path, strerror(errno));
    }
    return f;
}

static bool write_page(const char *dir, const struct page *p, const struct buf *text)
{
    FILE *f = open_page(dir, p, "w");
    if (f == NULL) {
        return false;
    }
    bool ok = fwrite(text->ptr, 1, text->len, f) == text->len;
    return fclose(f) == 0 && ok;
}

static bool check_page(const char *dir, const struct page *p, const struct buf *text)
{
    FILE *f = open_page(dir, p, "r");
    if (f == NULL) {
        return false;
    }
    bool same = true;
    for (size_t i = 0; same && i < text->len; i++) {
        same = fgetc(f) == text->ptr[i];
    }
    same = same && fgetc(f) == EOF;
    fclose(f);
    if (!same) {
        fprintf(stderr, "%s differs from what the source says; run: gen_docs --write docs\n", p->name);
    }
    return same;
}

int main(int argc, char **argv)
{
    bool check = argc == 3 && strcmp(argv[1], "--check") == 0, write = argc == 3 && strcmp(argv[1], "--write") == 0;
    bool ok = true, known = check || write;
    for (int i = 0; i < PAGES; i++) {
        bool print = argc == 2 && strncmp(argv[1], pages[i].name, strlen(argv[1])) == 0 && pages[i].name[strlen(argv[1])] == '.';
        struct buf text = {0};
        generate(&pages[i], &text);
        known = known || print;
        if (print) {
            fwrite(text.ptr, 1, text.len, stdout);
        } else if (check) {
            ok = check_page(argv[2], &pages[i], &text) && ok;
        } else if (write) {
            ok = write_page(argv[2], &pages[i], &text) && ok;
        }
        buf_fini(&text);
    }
    if (!known) {
        fprintf(stderr, "usage: gen_docs settings|metrics|errors|commands|log|limits | --check DIR | --write DIR\n");
        return 2;
    }
    return pages_are_complete() && ok ? 0 : 1;
}
