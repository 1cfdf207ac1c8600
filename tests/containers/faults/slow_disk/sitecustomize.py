"""A failpoint for slow disks: a process's syncs take as many seconds as the link $SLOW_DISKS/PID says."""

import os
import time


def delayed(sync):
    def run(descriptor):
        link = f"{os.environ['SLOW_DISKS']}/{os.getpid()}"
        try:
            delay_s = float(os.readlink(link))
        except FileNotFoundError:
            return sync(descriptor)
        with open(f"{link}.struck", "w"):
            time.sleep(delay_s)
        return sync(descriptor)

    return run


os.fsync, os.fdatasync = delayed(os.fsync), delayed(os.fdatasync)
