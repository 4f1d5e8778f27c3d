/* The CRC-64 of RDB files: the reflected Jones polynomial 0x95ac9329ac4bc9b5, without inversions. */
#include "rdb/rdb.h"

/* A CRC is linear, so the table's entry for a byte is the XOR of the entries for its bits. */
#define BIT(byte, bit, entry) ((((byte) >> (bit)) & 1U) * UINT64_C(entry))
#define ENTRY(b)                                                                                                       \
    (BIT(b, 0, 0x7ad870c830358979) ^ BIT(b, 1, 0xf5b0e190606b12f2) ^ BIT(b, 2, 0xc038e5739841b68f) ^                   \
     BIT(b, 3, 0xab28ecb46814fe75) ^ BIT(b, 4, 0x7d08ff3b88be6f81) ^ BIT(b, 5, 0xfa11fe77117cdf02) ^                   \
     BIT(b, 6, 0xdf7adabd7a6e2d6f) ^ BIT(b, 7, 0x95ac9329ac4bc9b5))
#define ENTRIES_4(b) ENTRY(b), ENTRY((b) + 1), ENTRY((b) + 2), ENTRY((b) + 3)
#define ENTRIES_16(b) ENTRIES_4(b), ENTRIES_4((b) + 4), ENTRIES_4((b) + 8), ENTRIES_4((b) + 12)
#define ENTRIES_64(b) ENTRIES_16(b), ENTRIES_16((b) + 16), ENTRIES_16((b) + 32), ENTRIES_16((b) + 48)

static const uint64_t TABLE[256] = {ENTRIES_64(0U), ENTRIES_64(64U), ENTRIES_64(128U), ENTRIES_64(192U)};

uint64_t rdb_checksum(uint64_t checksum, slice_t bytes)
{
    for (size_t i = 0; i < bytes.len; i++) {
        checksum = TABLE[(uint8_t)checksum ^ bytes.ptr[i]] ^ (checksum >> 8);
    }
    return checksum;
}
