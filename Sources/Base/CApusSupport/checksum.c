#include "checksum.h"

#include <string.h>

#if defined(__x86_64__)
#include <immintrin.h>

int apus_has_crc32c(void) { return __builtin_cpu_supports("sse4.2"); }

// The CRC instruction has a latency of three cycles but can start every cycle, so long inputs are split into
// three interleaved lanes. Combining them shifts a lane's checksum over a lane of zeros. That shift is
// linear, so it uses one table lookup per byte.
#define LANE_BYTES 1024
static uint32_t behind_lane[4][256];

// Carry-less multiplication runs in parallel on another execution unit, at the same throughput as the three
// lanes together. It folds each 96 bytes onto the next 96, which preserves the checksum (Gopal et
// al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction", 2009).
#define FOLD_BYTES 96
static int can_fold;
static uint32_t fold_low, fold_high;

__attribute__((target("sse4.2"))) static uint32_t one_lane(
    uint32_t crc, const unsigned char *next, size_t count) {
    uint64_t wide = crc;
    for (; count >= 8; count -= 8, next += 8) {
        uint64_t word;
        memcpy(&word, next, 8);
        wide = _mm_crc32_u64(wide, word);
    }
    crc = (uint32_t)wide;
    for (; count > 0; count -= 1, next += 1) crc = _mm_crc32_u8(crc, *next);
    return crc;
}

__attribute__((constructor)) static void fill_tables(void) {
    static const unsigned char zeros[LANE_BYTES];
    __builtin_cpu_init();
    if (!apus_has_crc32c()) return;
    can_fold = __builtin_cpu_supports("avx2") && __builtin_cpu_supports("vpclmulqdq");
    // The powers of x that move the first and the second word of 16 bytes ahead by FOLD_BYTES.
    fold_low = one_lane(1, zeros, FOLD_BYTES);
    fold_high = one_lane(1, zeros, FOLD_BYTES - 8);
    for (int bit = 0; bit < 32; bit += 1) {
        uint32_t moved = one_lane((uint32_t)1 << bit, zeros, LANE_BYTES);
        for (int byte = 0; byte < 256; byte += 1)
            if (byte >> (bit % 8) & 1) behind_lane[bit / 8][byte] ^= moved;
    }
}

static uint32_t move_behind_lane(uint32_t crc) {
    return behind_lane[0][crc & 255] ^ behind_lane[1][crc >> 8 & 255] ^ behind_lane[2][crc >> 16 & 255]
        ^ behind_lane[3][crc >> 24];
}

// Processes 6 * LANE_BYTES: the first half by folding, and the second half in three lanes.
__attribute__((target("sse4.2,avx2,pclmul,vpclmulqdq"))) static uint32_t fold_beside_lanes(
    uint32_t crc, const unsigned char *bytes) {
    const __m256i powers = _mm256_setr_epi64x(fold_low, fold_high, fold_low, fold_high);
    __m256i folded[3] = {0}, start = _mm256_setr_epi64x(crc, 0, 0, 0);
    uint64_t lanes[3] = {0};
    for (size_t place = 0; place < LANE_BYTES; place += 32) {
#pragma unroll
        for (size_t part = 0; part < 3; part += 1) {
            folded[part] = _mm256_clmulepi64_epi128(folded[part], powers, 0x00)
                ^ _mm256_clmulepi64_epi128(folded[part], powers, 0x11)
                ^ _mm256_loadu_si256((const void *)(bytes + 3 * place + 32 * part)) ^ start;
            start = _mm256_setzero_si256();
#pragma unroll
            for (size_t offset = 0; offset < 32; offset += 8) {
                uint64_t word;
                memcpy(&word, bytes + (3 + part) * LANE_BYTES + place + offset, 8);
                lanes[part] = _mm_crc32_u64(lanes[part], word);
            }
        }
    }
    crc = one_lane(0, (const unsigned char *)folded, FOLD_BYTES);
    for (size_t part = 0; part < 3; part += 1) crc = move_behind_lane(crc) ^ (uint32_t)lanes[part];
    return crc;
}

__attribute__((target("sse4.2"))) uint32_t apus_crc32c(uint32_t crc, const void *bytes, size_t count) {
    const unsigned char *next = bytes;
    for (; can_fold && count >= 6 * LANE_BYTES; count -= 6 * LANE_BYTES, next += 6 * LANE_BYTES)
        crc = fold_beside_lanes(crc, next);
    for (; count >= 3 * LANE_BYTES; count -= 3 * LANE_BYTES, next += 3 * LANE_BYTES) {
        uint64_t first = crc, second = 0, third = 0;
        for (size_t place = 0; place < LANE_BYTES; place += 8) {
            uint64_t words[3];
            memcpy(&words[0], next + place, 8);
            memcpy(&words[1], next + LANE_BYTES + place, 8);
            memcpy(&words[2], next + 2 * LANE_BYTES + place, 8);
            first = _mm_crc32_u64(first, words[0]);
            second = _mm_crc32_u64(second, words[1]);
            third = _mm_crc32_u64(third, words[2]);
        }
        crc = move_behind_lane(move_behind_lane((uint32_t)first) ^ (uint32_t)second) ^ (uint32_t)third;
    }
    return one_lane(crc, next, count);
}

#elif defined(__aarch64__) && (defined(__ARM_FEATURE_CRC32) || defined(__linux__))
#include <arm_acle.h>

#if defined(__ARM_FEATURE_CRC32)
int apus_has_crc32c(void) { return 1; }
#else
#include <sys/auxv.h>

// Linux's default target is ARMv8.0, in which the CRC instructions are optional.
int apus_has_crc32c(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }
#endif

__attribute__((target("crc"))) uint32_t apus_crc32c(uint32_t crc, const void *bytes, size_t count) {
    const unsigned char *next = bytes;
    for (; count >= 8; count -= 8, next += 8) {
        uint64_t word;
        memcpy(&word, next, 8);
        crc = __crc32cd(crc, word);
    }
    for (; count > 0; count -= 1, next += 1) crc = __crc32cb(crc, *next);
    return crc;
}

#else

int apus_has_crc32c(void) { return 0; }

uint32_t apus_crc32c(uint32_t crc, const void *bytes, size_t count) {
    (void)bytes;
    (void)count;
    return crc;
}

#endif
