"""The program that uses CPU time and memory in a container's cgroup. It imports only the standard library.

It prints one line when the load has been reached. It exits when its standard input closes, so it cannot outlive the
kubelet, and when the container has exited, so that the runtime can remove the cgroup.
"""

import hashlib
import json
import os
import select
import sys
import threading
import time
from pathlib import Path
from typing import NamedTuple

MIB = 2**20
CHUNK_BYTES = 8 * MIB  # the machine's memory is checked again after each chunk
RESERVED_MEMORY_SHARE = 0.25  # of the machine's memory, so that the kernel kills no process outside the container
PERIOD_S = 0.05  # of the CPU load, and of the checks for the end of the fault
MIN_PROVEN_CPU_S = 0.01


class Orders(NamedTuple):
    cgroups: list[str]
    cpu_workers: int
    cpu_percent: float
    memory_bytes: int
    memory_limit_bytes: int  # of the container
    oom_score_adj: int


def memory_shortage(needed_bytes: int) -> str:
    """Return why the machine cannot spare this much memory, or ""."""
    lines = Path("/proc/meminfo").read_text().splitlines()
    sizes = {name: int(rest.split()[0]) * 1024 for name, _, rest in (line.partition(":") for line in lines)}
    spare_bytes = max(0, sizes["MemAvailable"] - int(sizes["MemTotal"] * RESERVED_MEMORY_SHARE))
    if needed_bytes <= spare_bytes:
        return ""
    return (
        f"the stress needs {needed_bytes // MIB} MiB, and the machine can spare only {spare_bytes // MIB} MiB; "
        "use less, or give the container a memory limit"
    )


def _use_cpu(percent: float) -> None:
    block = bytes(256 * 1024)  # hashing a large block releases the GIL, so each thread can fill a core
    while True:
        started_s = time.monotonic()
        while time.monotonic() - started_s < PERIOD_S * percent / 100:
            hashlib.sha256(block)
        time.sleep(PERIOD_S * (1 - percent / 100))


def _is_of_container(pid: str) -> bool:
    """The workers of all faults are children of the kubelet, and must not keep each other alive."""
    try:
        return int(Path("/proc", pid, "stat").read_bytes().rpartition(b")")[2].split()[1]) != os.getppid()
    except OSError:  # it has exited
        return False


def _exit_if_over(orders: Orders, wait_s: float) -> None:
    is_released = bool(select.select([sys.stdin], [], [], wait_s)[0])
    if is_released or not any(map(_is_of_container, Path(orders.cgroups[0], "cgroup.procs").read_text().split())):
        sys.exit(0)


def main(orders: Orders) -> None:
    Path("/proc/self/oom_score_adj").write_text(str(orders.oom_score_adj))
    for cgroup in orders.cgroups:
        Path(cgroup, "cgroup.procs").write_text(str(os.getpid()))
    for _ in range(orders.cpu_workers):
        threading.Thread(target=_use_cpu, args=(orders.cpu_percent,), daemon=True).start()
    chunks = []
    for used_bytes in range(0, orders.memory_bytes, CHUNK_BYTES):
        if shortage := memory_shortage(min(orders.memory_bytes, orders.memory_limit_bytes) - used_bytes):
            sys.exit(shortage)
        chunks.append(b"\1" * min(CHUNK_BYTES, orders.memory_bytes - used_bytes))
        _exit_if_over(orders, 0)
    while orders.cpu_workers and time.process_time() - time.thread_time() < MIN_PROVEN_CPU_S:
        _exit_if_over(orders, PERIOD_S)
    loads = [f"keeps {orders.cpu_workers} threads busy"] if orders.cpu_workers else []
    if orders.memory_bytes:
        loads.append(f"holds {orders.memory_bytes / MIB:.0f} MiB")
    print("a process", " and ".join(loads), flush=True)
    while True:
        _exit_if_over(orders, PERIOD_S)


if __name__ == "__main__":
    main(Orders(*json.loads(sys.argv[1])))
