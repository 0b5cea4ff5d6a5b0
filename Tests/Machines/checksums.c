// Compares the processor's CRC-32C with a bitwise reference, for many lengths and alignments.
#include "checksum.h"
#include <stdio.h>

static uint32_t reference(uint32_t crc, const unsigned char *bytes, size_t count) {
    for (size_t index = 0; index < count; index++) {
        crc ^= bytes[index];
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (crc & 1 ? 0x82F63B78 : 0);
    }
    return crc;
}

int main(void) {
    if (!apus_has_crc32c()) {
        puts("the CRC instruction is not used");
        return 1;
    }
    static unsigned char bytes[16384];
    uint32_t random = 1;
    for (size_t index = 0; index < sizeof bytes; index++) {
        random = random * 1664525 + 1013904223;
        bytes[index] = (unsigned char)(random >> 24);
    }
    for (size_t count = 0; count < sizeof bytes - 8; count += 1 + count / 32) {
        for (size_t offset = 0; offset < 8; offset++) {
            uint32_t expected = reference(random, bytes + offset, count);
            if (apus_crc32c(random, bytes + offset, count) != expected) {
                printf("wrong checksum of %zu bytes at offset %zu\n", count, offset);
                return 1;
            }
        }
    }
    return 0;
}
