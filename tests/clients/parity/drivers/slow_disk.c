/* Preloaded into a server: delays every fsync and fdatasync.
 *
 * SLOW_DISK names a file that the test maps too. It holds the delay in microseconds and the number of delayed calls.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct {
    _Atomic int64_t delay_us, delayed;
} *control;

__attribute__((constructor)) static void map_control(void) {
    int file = open(getenv("SLOW_DISK"), O_RDWR);
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (control == MAP_FAILED)
        abort();
    close(file);
}

static int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000;
}

/* Sleeps in steps, so that a call in progress ends when the test lowers the delay. */
static int delayed(long call, int file) {
    enum { STEP_US = 10000 };
    if (control->delay_us > 0)
        control->delayed++;
    int64_t began = now_us();
    for (int64_t left; (left = began + control->delay_us - now_us()) > 0;)
        usleep(left < STEP_US ? left : STEP_US);
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
