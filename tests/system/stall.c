/* A preloaded library that stalls the file system of $STALL_DIR. The sizes of two files control it: $STALL_SYNCS has the
   duration of a sync in seconds, and $STALL_TRANSFERS that of a read or write. Shrinking a file ends the calls that wait. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static void stall(int fd, const char *variable) {
    const char *dir = getenv("STALL_DIR"), *control = getenv(variable);
    struct stat disk, file, duration;
    int saved = errno;
    if (dir && control && fstat(fd, &file) == 0 && stat(dir, &disk) == 0 && file.st_dev == disk.st_dev) {
        for (off_t tenths = 0; stat(control, &duration) == 0 && tenths < duration.st_size * 10; tenths++) {
            usleep(100000);
        }
    }
    errno = saved;
}

#define WRAP(type, name, variable, parameters, arguments) \
    type name parameters { \
        static type(*real) parameters; \
        if (!real) real = dlsym(RTLD_NEXT, #name); \
        stall(fd, variable); \
        return real arguments; \
    }

WRAP(int, fsync, "STALL_SYNCS", (int fd), (fd))
WRAP(int, fdatasync, "STALL_SYNCS", (int fd), (fd))
WRAP(ssize_t, read, "STALL_TRANSFERS", (int fd, void *data, size_t size), (fd, data, size))
WRAP(ssize_t, write, "STALL_TRANSFERS", (int fd, const void *data, size_t size), (fd, data, size))
WRAP(ssize_t, pread64, "STALL_TRANSFERS", (int fd, void *data, size_t size, off64_t at), (fd, data, size, at))
WRAP(ssize_t, pwrite64, "STALL_TRANSFERS", (int fd, const void *data, size_t size, off64_t at), (fd, data, size, at))
