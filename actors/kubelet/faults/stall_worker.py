"""The program that stalls a virtual disk: `stall IMAGE SECONDS`, and `thaw IMAGE` to clean up after a killed one.

A process with a thread that writes to a frozen file system cannot exit, so it never closes its pipes. That can happen
to a kubelet. The stall therefore also ends when nothing has arrived on standard input for SECONDS.
"""

import errno
import os
import select
import sys
import threading
from pathlib import Path

from kubus.node import disk_images

BLOCKED_S = 0.2  # a write to the page cache takes microseconds


def stall(image: Path, lease_s: float) -> None:
    with disk_images.open_if_mounted(image) as file_system:
        if file_system is None:
            sys.exit("the volume is not mounted")
        try:
            file_system.freeze()
        except OSError as error:
            sys.exit("the volume is already stalled" if error.errno == errno.EBUSY else str(error))
        writer = threading.Thread(target=os.utime, args=[file_system.root])
        try:
            writer.start()
            writer.join(BLOCKED_S)
            while writer.is_alive() and select.select([0], [], [], lease_s)[0] and os.read(0, 1) and writer.is_alive():
                print("a write is blocked", flush=True)
        finally:
            file_system.thaw()
        writer.join()


if __name__ == "__main__":
    if sys.argv[1] == "stall":
        stall(Path(sys.argv[2]), float(sys.argv[3]))
    else:
        disk_images.thaw(Path(sys.argv[2]))
