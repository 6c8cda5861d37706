// For LD_PRELOAD: adds 1 ms to each sync.
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
    usleep(1000);
    return syscall(SYS_fdatasync, fd);
}

int fsync(int fd) {
    usleep(1000);
    return syscall(SYS_fsync, fd);
}
