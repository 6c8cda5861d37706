// For LD_PRELOAD with glibc: counts a process's allocations in the first 8 bytes of the file $ALLOCATION_COUNT.
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *old, size_t size);

static _Atomic uint64_t before_main, *counter = &before_main;

__attribute__((constructor)) static void map_counter(void) {
    int file = open(getenv("ALLOCATION_COUNT"), O_RDWR | O_CLOEXEC);
    counter = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counter == MAP_FAILED) abort();
}

void *malloc(size_t size) {
    ++*counter;
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
    ++*counter;
    return __libc_calloc(count, size);
}

void *realloc(void *old, size_t size) {
    ++*counter;
    return __libc_realloc(old, size);
}
