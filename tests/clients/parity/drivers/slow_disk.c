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

/* Sleeps in steps, so that a call in progress ends when the test lowers the delay. */
static int delayed(long call, int file) {
    enum { STEP_US = 10000 };
    if (control->delay_us > 0)
        control->delayed++;
    for (int64_t slept = 0; slept < control->delay_us; slept += STEP_US)
        usleep(STEP_US);
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
