"""A reader for the resource usage of a cgroup, for cgroup v1 and v2."""

from collections import Counter
from pathlib import Path

from kubus.actors.kubelet.containerd.machine import CGROUP_ROOT
from kubus.actors.kubelet.stats.usage import ThrottlingAndIo, Usage

NS_PER_US = 1000


class CgroupReader:
    def __init__(self, root: Path = CGROUP_ROOT):
        self._root = root
        self.unified = (root / "cgroup.controllers").exists()

    def read(self, cgroup: str) -> Usage | None:
        """Return a cgroup's usage, or None if it or its controllers are missing. The path is relative to the root."""
        path = cgroup.lstrip("/")
        try:
            return self._read_v2(self._root / path) if self.unified else self._read_v1(path)
        except OSError:
            return None

    def any_pid(self, cgroup: str) -> int:
        """Return the PID of a process in the cgroup, or 0 if there is none."""
        folder = self._root if self.unified else self._root / "cpuacct"
        try:
            with open(folder / cgroup.lstrip("/") / "cgroup.procs", "rb", buffering=0) as file:
                return int(file.read(64).split(b"\n")[0] or 0)
        except OSError:
            return 0

    def throttling_and_io(self, cgroup: str) -> ThrottlingAndIo:
        """Return a cgroup's CPU throttling and block I/O counters. Unavailable counters are 0."""
        path = cgroup.lstrip("/")
        cpu = _read_fields_or_empty((self._root if self.unified else self._root / "cpu") / path / "cpu.stat")
        throttled_ns = cpu.get("throttled_time", 0) or cpu.get("throttled_usec", 0) * NS_PER_US
        limits = (cpu.get("nr_periods", 0), cpu.get("nr_throttled", 0), throttled_ns)
        if self.unified:
            return ThrottlingAndIo(*limits, *_read_io_v2(self._root / path / "io.stat"))
        folder = self._root / "blkio" / path
        served, done = (
            _read_io_v1(folder / "blkio.throttle.io_service_bytes"),
            _read_io_v1(folder / "blkio.throttle.io_serviced"),
        )
        return ThrottlingAndIo(*limits, *done, *served)

    def _read_v1(self, path: str) -> Usage:
        memory = self._root / "memory" / path
        stat = _read_fields(memory / "memory.stat")
        usage = _read_int(memory / "memory.usage_in_bytes")
        return Usage(
            cpu_ns=_read_int(self._root / "cpuacct" / path / "cpuacct.usage"),
            working_set_bytes=max(0, usage - stat.get("total_inactive_file", 0)),
            usage_bytes=usage,
            rss_bytes=stat.get("total_rss", 0),
            page_faults=stat.get("total_pgfault", 0),
            major_page_faults=stat.get("total_pgmajfault", 0),
            processes=_process_count(self._root / "pids" / path / "pids.current"),
            cache_bytes=stat.get("total_cache", 0),
            swap_bytes=stat.get("total_swap", 0),
        )

    def _read_v2(self, path: Path) -> Usage:
        stat = _read_fields(path / "memory.stat")
        usage = _read_int(path / "memory.current")
        return Usage(
            cpu_ns=_read_fields(path / "cpu.stat").get("usage_usec", 0) * NS_PER_US,
            working_set_bytes=max(0, usage - stat.get("inactive_file", 0)),
            usage_bytes=usage,
            rss_bytes=stat.get("anon", 0),
            page_faults=stat.get("pgfault", 0),
            major_page_faults=stat.get("pgmajfault", 0),
            processes=_process_count(path / "pids.current"),
            cache_bytes=stat.get("file", 0),
            swap_bytes=_read_int(path / "memory.swap.current") if (path / "memory.swap.current").exists() else 0,
        )


def _read_int(path: Path) -> int:
    with open(path, "rb", buffering=0) as file:
        return int(file.read())


def _process_count(path: Path) -> int:
    """Return the process count, or 0 if the cgroup has no pids controller."""
    return _read_int(path) if path.exists() else 0


def _read_fields(path: Path) -> dict[str, int]:
    """Parse a file of `name number` lines."""
    with open(path, "rb", buffering=0) as file:
        text = file.read(65_536).decode()
    found = {}
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        if value.isdigit():
            found[name] = int(value)
    return found


def _read_fields_or_empty(path: Path) -> dict[str, int]:
    try:
        return _read_fields(path)
    except OSError:
        return {}


def _read_io_v1(path: Path) -> tuple[int, int]:
    """Return (reads, writes) summed over all devices, from lines such as `8:0 Read 4096`."""
    words = [line.split() for line in _read_text_or_empty(path).splitlines()]
    found = [(fields[1], int(fields[2])) for fields in words if len(fields) == 3]
    return sum(n for kind, n in found if kind == "Read"), sum(n for kind, n in found if kind == "Write")


def _read_io_v2(path: Path) -> tuple[int, int, int, int]:
    """Return (reads, writes, bytes read, bytes written) from lines such as `8:0 rbytes=4096 rios=1`."""
    pairs = [word.split("=") for line in _read_text_or_empty(path).splitlines() for word in line.split()[1:]]
    total: Counter[str] = Counter()
    for pair in pairs:
        if len(pair) == 2:
            total[pair[0]] += int(pair[1])
    return total["rios"], total["wios"], total["rbytes"], total["wbytes"]


def _read_text_or_empty(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:
        return ""
