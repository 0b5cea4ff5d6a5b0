#pragma once

#include "disk_model.h"

/// Sends `count` frames of `bytes` bytes to an echo server on another thread and waits for them to come back,
/// with at most `window` in flight. Both ends use plain libuv, as a baseline without protocol overhead.
/// `is_encrypted` adds TLS 1.3 with OpenSSL's default cipher suite and memory BIOs.
/// Returns the elapsed seconds, excluding the handshake, or a negative value on error.
double echo_seconds(int bytes, int window, long count, int is_encrypted);

/// Returns the bytes that the process has allocated and not freed, or 0 without glibc. It is defined here
/// because Swift's `Glibc` module lacks `mallinfo2`.
long heap_allocated_bytes(void);
