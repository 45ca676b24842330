/* A library for LD_PRELOAD. It adds the seconds in the file $CLOCK_SHIFT, a 64-bit integer, to the wall clock. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int shift_file = -1;

__attribute__((constructor)) static void open_shift_file(void) {
    shift_file = open(getenv("CLOCK_SHIFT"), O_RDONLY | O_CLOEXEC);
    if (shift_file < 0) abort();
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int64_t seconds;
    int outcome = syscall(SYS_clock_gettime, clock, time);
    if (outcome != 0 || clock != CLOCK_REALTIME || shift_file < 0) return outcome;
    if (pread(shift_file, &seconds, sizeof seconds, 0) == sizeof seconds) time->tv_sec += seconds;
    return 0;
}
