#pragma once

/// Gives this process's reads and syncs the latency of a network volume. Zeros restore the real disk.
///
/// A positional read that reaches the disk takes `read_micros` longer for each 256 KiB, including any
/// read-ahead. Concurrent operations do not delay each other, and writes cost nothing until their sync.
void disk_model_set_latency(int read_micros, int sync_micros);

/// Returns the number of read operations that the model has delayed.
long disk_model_read_count(void);
