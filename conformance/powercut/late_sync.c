/* Preloaded into the server. The kernel keeps other threads from writing to a FUSE file while it is synced, and a real
 * disk does not. So a sync returns a little later here, and what is written meanwhile is not durable. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_and_linger(long call, int file) {
    int result = syscall(call, file);
    int error = errno;
    int microseconds_max = random() % 100 == 0 ? 40000 : 1500;
    usleep(random() % microseconds_max);
    errno = error;
    return result;
}

int fsync(int file) {
    return sync_and_linger(SYS_fsync, file);
}

int fdatasync(int file) {
    return sync_and_linger(SYS_fdatasync, file);
}
