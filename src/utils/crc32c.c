/* CRC-32C; see crc32c.h. The reflected polynomial is 0x82f63b78. */
#include "utils/crc32c.h"

#include <string.h>

#if defined(__x86_64__)
#include <nmmintrin.h>

__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const uint8_t *p, size_t n)
{
    uint64_t c = ~crc;
#pragma GCC unroll 8
    for (; n >= 8; p += 8, n -= 8) {
        uint64_t v;
        memcpy(&v, p, 8);
        c = _mm_crc32_u64(c, v);
    }
    for (; n > 0; p++, n--) {
        c = _mm_crc32_u8((uint32_t)c, *p);
    }
    return ~(uint32_t)c;
}
#elif defined(__aarch64__)
#include <sys/auxv.h>

/* The instructions are optional in ARMv8.0. Clang has other names for their feature and for their built-ins. */
#if defined(__clang__)
#define CRC_FEATURE "crc"
#define CRC_U64 __builtin_arm_crc32cd
#define CRC_U8 __builtin_arm_crc32cb
#else
#define CRC_FEATURE "+crc"
#define CRC_U64 __builtin_aarch64_crc32cx
#define CRC_U8 __builtin_aarch64_crc32cb
#endif

__attribute__((target(CRC_FEATURE))) static uint32_t crc32c_arm64(uint32_t crc, const uint8_t *p, size_t n)
{
    crc = ~crc;
#pragma GCC unroll 8
    for (; n >= 8; p += 8, n -= 8) {
        uint64_t v;
        memcpy(&v, p, 8);
        crc = CRC_U64(crc, v);
    }
    for (; n > 0; p++, n--) {
        crc = CRC_U8(crc, *p);
    }
    return ~crc;
}
#endif

uint32_t crc32c_portable(uint32_t crc, const void *data, size_t n)
{
    static const uint32_t table[16] = {0x00000000, 0x105ec76f, 0x20bd8ede, 0x30e349b1, 0x417b1dbc, 0x5125dad3,
                                        0x61c69362, 0x7198540d, 0x82f63b78, 0x92a8fc17, 0xa24bb5a6, 0xb21572c9,
                                        0xc38d26c4, 0xd3d3e1ab, 0xe330a81a, 0xf36e6f75};
    const uint8_t *p = data;
    crc = ~crc;
    for (size_t i = 0; i < n; i++) {
        crc ^= p[i];
        crc = crc >> 4 ^ table[crc & 15];
        crc = crc >> 4 ^ table[crc & 15];
    }
    return ~crc;
}

uint32_t crc32c(uint32_t crc, const void *data, size_t n)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2")) {
        return crc32c_sse42(crc, data, n);
    }
#elif defined(__aarch64__)
    if (getauxval(AT_HWCAP) & HWCAP_CRC32) {
        return crc32c_arm64(crc, data, n);
    }
#endif
    return crc32c_portable(crc, data, n);
}
