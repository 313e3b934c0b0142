/* Counts what a process allocates and copies, and its clock reads. `cargo xtask bench --hot-path`
 * and the broker's test of its allocations preload it.
 *
 * The file named by HOT_PATH_COUNTS holds five counters: allocations, bytes allocated, copies of
 * COPY_MIN bytes or more, bytes copied by them, clock reads. A copy that the compiler inlined is not
 * seen, nor one that the kernel makes. It is slow, so runs that use it are never timed. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define COPY_MIN 64

extern void *__libc_malloc(size_t);
extern void *__libc_calloc(size_t, size_t);
extern void *__libc_realloc(void *, size_t);
extern void *__libc_memalign(size_t, size_t);

static uint64_t nowhere[5];
static uint64_t *counts = nowhere;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("HOT_PATH_COUNTS");
    int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) return;
    void *at = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (at != MAP_FAILED) counts = at;
    close(fd);
}

static void add(int at, size_t bytes) {
    __atomic_fetch_add(&counts[at], 1, __ATOMIC_RELAXED);
    __atomic_fetch_add(&counts[at + 1], bytes, __ATOMIC_RELAXED);
}

void *malloc(size_t n) { add(0, n); return __libc_malloc(n); }
void *calloc(size_t k, size_t n) { add(0, k * n); return __libc_calloc(k, n); }
void *realloc(void *p, size_t n) { add(0, n); return __libc_realloc(p, n); }
void *aligned_alloc(size_t a, size_t n) { add(0, n); return __libc_memalign(a, n); }
int posix_memalign(void **p, size_t a, size_t n) {
    add(0, n);
    *p = __libc_memalign(a, n);
    return *p ? 0 : ENOMEM;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    __atomic_fetch_add(&counts[4], 1, __ATOMIC_RELAXED);
    return (int)syscall(SYS_clock_gettime, clock, time);
}

void *memcpy(void *restrict to, const void *restrict from, size_t n) {
    void *start = to;
    if (n >= COPY_MIN) add(2, n);
    __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(n) : : "memory");
    return start;
}

void *memmove(void *to, const void *from, size_t n) {
    void *start = to;
    if (n >= COPY_MIN) add(2, n);
    if ((uintptr_t)to - (uintptr_t)from >= n) {
        __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(n) : : "memory");
    } else {
        char *t = (char *)to + n - 1;
        const char *f = (const char *)from + n - 1;
        __asm__ volatile("std; rep movsb; cld" : "+D"(t), "+S"(f), "+c"(n) : : "memory");
    }
    return start;
}
