/* Lets two parties find which of their secrets are equal, by a Diffie-Hellman private set intersection on ristretto255.
 * Each side hashes its secrets to points, and blinds them with a random key. It then blinds the other side's points
 * too, and equal secrets give equal points. No point helps to test a guess offline. */
#ifndef SYN_COMMUNICATION_SECRET_COMPARE_H
#define SYN_COMMUNICATION_SECRET_COMPARE_H

#include "utils/buf.h"

/* Each kind of secret has two points: that of its current value, and then that of its previous one. */
enum compared_secret { COMPARED_PASSWORD, COMPARED_GATEWAY_SECRET, COMPARED_KINDS };
enum { COMPARE_POINT_BYTES = 32, COMPARE_POINTS = 2 * COMPARED_KINDS };

/* One side of one comparison. The caller fills `key` with fresh random bytes. */
struct secret_comparison {
    uint8_t key[32];
    uint8_t own[COMPARE_POINTS][COMPARE_POINT_BYTES];
};

/* Fills s->own, which may be sent to the other side. An empty previous value counts as the current one. */
void secret_compare_begin(struct secret_comparison *s, const char *const secrets[COMPARE_POINTS]);
/* Blinds the other side's points. Returns false unless `points` holds exactly COMPARE_POINTS valid ones. */
bool secret_compare_blind(const struct secret_comparison *s, slice_t points,
                          uint8_t out[COMPARE_POINTS][COMPARE_POINT_BYTES]);

#endif
