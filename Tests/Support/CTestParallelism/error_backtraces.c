#ifdef __linux__

// Replaces the C library's `backtrace` in the test program with one that reports no frames.
//
// Swift Testing records a backtrace for every thrown error, even if the code catches that error. It does not
// print those backtraces, and recording them costs up to a fifth of a whole-product script's CPU time. Crash
// reports and the trap handler of Apus do not call this function.
int backtrace(void **frames, int capacity) {
    (void)frames;
    (void)capacity;
    return 0;
}

#endif
