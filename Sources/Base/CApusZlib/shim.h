#pragma once
#include <zlib.h>

/// Wraps a function-like macro, which Swift does not import.
static inline int apus_inflate_init(z_stream *stream, int window_bits) {
    return inflateInit2(stream, window_bits);
}
