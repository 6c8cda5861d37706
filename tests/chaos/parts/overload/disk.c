// For LD_PRELOAD: replaces each sync with a wait, so that the machine's own disk does not count.
//
// While the file DISK_LEDGER exists, a sync takes DISK_SYNC_MS. With DISK_BYTES_PER_SECOND, the sync of a *.log file also takes the
// time for its growth, and concurrent syncs share that rate. The ledger holds the synced sizes, so that they outlast a restart.
// Built with -DREAL_SYNCS=1, it also syncs.
#define _GNU_SOURCE
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#ifndef REAL_SYNCS
#define REAL_SYNCS 0
#endif

static atomic_int transfer_count;

static double seconds(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec * 1e-9;
}

static void transfer(double bytes, double rate) {
    transfer_count++;
    while (bytes > 0) {
        double began = seconds();
        usleep(2000);
        bytes -= (seconds() - began) * rate / transfer_count;
    }
    transfer_count--;
}

static int is_log(int fd) {
    char name[32], target[PATH_MAX] = {0};
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    return readlink(name, target, PATH_MAX - 1) > 0 && fnmatch("*.log", target, 0) == 0;
}

static int write_back(int fd, off_t end, int delay_ms) {
    int ledger = open(getenv("DISK_LEDGER"), O_RDWR | O_CLOEXEC);
    if (ledger < 0) return 0;
    usleep(1000 * delay_ms);

    struct stat file;
    double rate = atof(getenv("DISK_BYTES_PER_SECOND"));
    if (rate > 0 && is_log(fd) && fstat(fd, &file) == 0) {
        off_t synced = 0, position = file.st_ino % (1 << 28) * sizeof synced;
        if (pread(ledger, &synced, sizeof synced, position) < 0) abort();
        if (end > file.st_size) end = file.st_size;
        transfer(end - synced, rate);
        if (end > synced || synced > file.st_size) synced = end;
        if (pwrite(ledger, &synced, sizeof synced, position) < 0) abort();
    }
    return close(ledger);
}

int sync_file_range(int fd, off_t position, off_t bytes, unsigned flags) {
    if (REAL_SYNCS && syscall(SYS_sync_file_range, fd, position, bytes, flags) < 0) return -1;
    return flags & SYNC_FILE_RANGE_WAIT_AFTER ? write_back(fd, bytes > 0 ? position + bytes : LONG_MAX, 0) : 0;
}

static int sync_by(long call, int fd) {
    if (REAL_SYNCS && syscall(call, fd) < 0) return -1;
    return write_back(fd, LONG_MAX, atoi(getenv("DISK_SYNC_MS")));
}

int fsync(int fd) {
    return sync_by(SYS_fsync, fd);
}

int fdatasync(int fd) {
    return sync_by(SYS_fdatasync, fd);
}
