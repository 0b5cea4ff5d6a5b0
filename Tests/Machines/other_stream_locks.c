// Imitates a C library that keeps the locks of its streams somewhere else than glibc does.
#include <pthread.h>
#include <stdio.h>

static pthread_mutex_t lock;

__attribute__((constructor)) static void create_lock(void) {
    pthread_mutexattr_t attributes;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_settype(&attributes, PTHREAD_MUTEX_RECURSIVE);
    pthread_mutex_init(&lock, &attributes);
}

void flockfile(FILE *stream) {
    (void)stream;
    pthread_mutex_lock(&lock);
}

int ftrylockfile(FILE *stream) {
    (void)stream;
    return pthread_mutex_trylock(&lock);
}

void funlockfile(FILE *stream) {
    (void)stream;
    pthread_mutex_unlock(&lock);
}
