// A preloaded library that delays fsync, kills the process during fsync, shifts the wall clock or blocks
// standard error.
//
//   cc -shared -fPIC -O2 -o libchaos.so faults.c
//   CHAOS_CONTROL=/somewhere/control LD_PRELOAD=/somewhere/libchaos.so example-node serve ...
//
// The control file selects the faults. Each line has 32 bytes: a name, and a number in columns 21 to 31. The
// scripts in deploy/chaos/faults change the file while the node runs. Only tests load this library.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum { LINE_BYTES = 32, NUMBER_COLUMN = 20, NUMBER_BYTES = 11 };
enum line { FSYNC_DELAY_MS, KILL_AT_FSYNC, CLOCK_OFFSET_S, STALL_LOG, LINES };

static volatile char *control;
static int (*real_fsync)(int);
static int (*real_fdatasync)(int);
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static pthread_once_t once = PTHREAD_ONCE_INIT;
static pthread_mutex_t countdown = PTHREAD_MUTEX_INITIALIZER;

static void prepare(void) {
    *(void **)&real_fsync = dlsym(RTLD_NEXT, "fsync");
    *(void **)&real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    *(void **)&real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = getenv("CHAOS_CONTROL");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (file < 0) {
        // Exit, because a test without its faults would pass for the wrong reason.
        static const char sentence[] = "libchaos.so: the file named by CHAOS_CONTROL cannot be opened\n";
        if (write(STDERR_FILENO, sentence, sizeof sentence - 1) < 0) { }
        _exit(64);
    }
    void *map = mmap(NULL, LINES * LINE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (map == MAP_FAILED) _exit(64);
    control = map;
}

static long number(enum line line) {
    char digits[NUMBER_BYTES + 1];
    for (int i = 0; i < NUMBER_BYTES; i++) digits[i] = control[line * LINE_BYTES + NUMBER_COLUMN + i];
    digits[NUMBER_BYTES] = 0;
    return strtol(digits, NULL, 10);
}

static void set(enum line line, long value) {
    char digits[24];
    snprintf(digits, sizeof digits, "%+011ld", value);
    for (int i = 0; i < NUMBER_BYTES; i++) control[line * LINE_BYTES + NUMBER_COLUMN + i] = digits[i];
}

// Kills or delays the process after it has written data, but before the data is known to be on disk.
static void before_sync(void) {
    pthread_once(&once, prepare);
    pthread_mutex_lock(&countdown);
    long left = number(KILL_AT_FSYNC);
    if (left > 0) {
        // Reset the fault, so that the restarted process is not killed too.
        set(KILL_AT_FSYNC, left - 1);
        if (left == 1) kill(getpid(), SIGKILL);
    }
    pthread_mutex_unlock(&countdown);
    long delay = number(FSYNC_DELAY_MS);
    if (delay > 0) {
        struct timespec pause = {delay / 1000, delay % 1000 * 1000000};
        nanosleep(&pause, NULL);
    }
}

int fsync(int file) {
    before_sync();
    return real_fsync(file);
}

int fdatasync(int file) {
    before_sync();
    return real_fdatasync(file);
}

// Replaces standard error with a full pipe while `stall-log` is set. Afterwards, copies the pipe to the real
// standard error, which also releases blocked writers.
static void *stall_log(void *unused) {
    const struct timespec interval = {0, 100000000};
    for (;;) {
        while (number(STALL_LOG) == 0) nanosleep(&interval, NULL);
        int ends[2];
        int real = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
        if (real < 0 || pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) _exit(64);
        char bytes[4096] = {0};
        long filler = 0;
        while (write(ends[1], bytes, sizeof bytes) > 0) filler += sizeof bytes;
        fcntl(ends[0], F_SETFL, 0);
        fcntl(ends[1], F_SETFL, 0);
        dup2(ends[1], STDERR_FILENO);
        close(ends[1]);
        while (number(STALL_LOG) != 0) nanosleep(&interval, NULL);
        dup2(real, STDERR_FILENO);
        close(real);
        for (ssize_t count; (count = read(ends[0], bytes, sizeof bytes)) > 0; filler -= count) {
            if (filler <= 0 && write(STDERR_FILENO, bytes, count) < 0) break;
        }
        close(ends[0]);
    }
    return unused;
}

// The thread blocks all signals, so that it never receives one that the node wants to handle.
__attribute__((constructor)) static void start_stall_thread(void) {
    pthread_once(&once, prepare);
    sigset_t all, former;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &former);
    pthread_t thread;
    if (pthread_create(&thread, NULL, stall_log, NULL) != 0) _exit(64);
    pthread_sigmask(SIG_SETMASK, &former, NULL);
}

// Shifts only the wall clock, as an administrator or NTP would.
int clock_gettime(clockid_t clock, struct timespec *now) {
    pthread_once(&once, prepare);
    int result = real_clock_gettime(clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += number(CLOCK_OFFSET_S);
    }
    return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    (void)zone;
    struct timespec precise;
    int result = clock_gettime(CLOCK_REALTIME, &precise);
    if (result == 0) {
        now->tv_sec = precise.tv_sec;
        now->tv_usec = precise.tv_nsec / 1000;
    }
    return result;
}

time_t time(time_t *out) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (out) *out = now.tv_sec;
    return now.tv_sec;
}
