/* A library for LD_PRELOAD. While the file $SLOW_SYNCS exists, each sync waits for the milliseconds in that file. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MILLIS = 50 };

static int delay_millis(void) {
    int millis = 0;
    FILE *file = fopen(getenv("SLOW_SYNCS"), "r");
    if (!file) return 0;
    if (fscanf(file, "%d", &millis) != 1) millis = 0;
    fclose(file);
    return millis;
}

static int delayed(long call, int descriptor) {
    for (int waited = 0; waited < delay_millis(); waited += STEP_MILLIS) usleep(STEP_MILLIS * 1000);
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
