/* Sorts a linked list with a stable merge sort (list.h). */
#include "utils/list.h"

enum { BINS = 64 };

/* Merges two sorted, NULL-terminated chains that are linked by `next`. Among equal items, those of `a` come first. */
static struct list *merge(struct list *a, struct list *b, list_before_fn before)
{
    struct list head, *tail = &head;
    while (a != NULL && b != NULL) {
        struct list **first = before(b, a) ? &b : &a;
        tail->next = *first;
        tail = *first;
        *first = (*first)->next;
    }
    tail->next = a != NULL ? a : b;
    return head.next;
}

/* This is a bottom-up merge sort. bins[i] is empty or holds a sorted chain of 2^i items, and lower bins hold later
 * items. */
void list_sort(struct list *l, list_before_fn before)
{
    struct list *bins[BINS] = {NULL};
    l->prev->next = NULL;
    for (struct list *it = l->next, *next; it != NULL; it = next) {
        next = it->next;
        it->next = NULL;
        int i = 0;
        for (; bins[i] != NULL; i++) {
            it = merge(bins[i], it, before);
            bins[i] = NULL;
        }
        bins[i] = it;
    }
    struct list *all = NULL;
    for (int i = 0; i < BINS; i++) {
        all = bins[i] != NULL ? merge(bins[i], all, before) : all;
    }
    list_init(l);
    while (all != NULL) {
        struct list *next = all->next;
        list_push_back(l, all);
        all = next;
    }
}
