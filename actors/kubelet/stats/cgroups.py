"""A reader for the resource usage of a cgroup, for cgroup v1 and v2."""

from pathlib import Path

from kubus.actors.kubelet.stats.usage import BlockIo, CgroupDetails, Pressure, Usage
from kubus.node.machine import CGROUP_ROOT, read_text_or_empty
from kubus.path_checks import is_symlink, path_exists

NS_PER_US = 1000
UNLIMITED = 2**62  # cgroup v1 shows a missing memory limit as a number above this
BLOCK_DEVICES_DIR = Path("/sys/dev/block")


class CgroupReader:
    def __init__(self, root: Path = CGROUP_ROOT):
        self._root = root
        self.unified = path_exists(root / "cgroup.controllers")

    def read(self, cgroup: str) -> Usage | None:
        """Return a cgroup's usage, or None if it or its controllers are missing. The path is relative to the root."""
        path = cgroup.lstrip("/")
        try:
            return self._read_v2(self._root / path) if self.unified else self._read_v1(path)
        except OSError:
            return None

    def any_pid(self, cgroup: str) -> int:
        """Return the PID of a process in the cgroup, or 0 if there is none."""
        directory = self._root if self.unified else self._root / "cpuacct"
        try:
            with open(directory / cgroup.lstrip("/") / "cgroup.procs", "rb", buffering=0) as file:
                return int(file.read(64).split(b"\n")[0] or 0)
        except OSError:
            return 0

    def details(self, cgroup: str) -> CgroupDetails:
        """Return a cgroup's limits, throttling and block I/O. Unavailable values are 0."""
        cpu, memory, pids, blkio = (
            (self._root if self.unified else self._root / controller) / cgroup.lstrip("/")
            for controller in ("cpu", "memory", "pids", "blkio")
        )
        if self.unified:
            quota, _, period = read_text_or_empty(cpu / "cpu.max").partition(" ")
            weight = _read_limit(cpu / "cpu.weight")
            shares = weight and 2 + (weight - 1) * 262_142 // 9999  # cAdvisor's conversion to the range of cgroup v1
            limit_files = ("memory.max", "memory.min", "memory.swap.max")
        else:
            quota = read_text_or_empty(cpu / "cpu.cfs_quota_us")
            period = read_text_or_empty(cpu / "cpu.cfs_period_us")
            shares = _read_limit(cpu / "cpu.shares")
            limit_files = ("memory.limit_in_bytes", "memory.soft_limit_in_bytes", "memory.memsw.limit_in_bytes")
        limit, reservation, swap = (_read_limit(memory / name) for name in limit_files)
        stat = _read_stat_file_or_empty(cpu / "cpu.stat")
        events = _read_stat_file_or_empty(memory / ("memory.events" if self.unified else "memory.oom_control"))
        io = _read_io_v2(blkio / "io.stat") if self.unified else _read_io_v1(blkio)
        return CgroupDetails(
            periods=stat.get("nr_periods", 0),
            throttled_periods=stat.get("nr_throttled", 0),
            throttled_ns=stat.get("throttled_time", 0) or stat.get("throttled_usec", 0) * NS_PER_US,
            cpu_quota_us=_parse_limit(quota),
            cpu_period_us=_parse_limit(period),
            cpu_shares=shares,
            memory_limit_bytes=limit,
            memory_reservation_bytes=reservation,
            swap_limit_bytes=swap,
            oom_kills=events.get("oom_kill", 0),
            processes=len(read_text_or_empty(cpu / "cgroup.procs").split()),
            max_threads=_read_limit(pids / "pids.max"),
            io={_device_path(number): counters for number, counters in io.items()},
        )

    def pressure(self, cgroup: str) -> Pressure:
        """Return nothing with cgroup v1, or if the kernel does not track pressure."""
        directory = self._root / cgroup.lstrip("/")
        texts = {
            resource: read_text_or_empty(directory / f"{resource}.pressure") for resource in ("cpu", "memory", "io")
        }
        return {resource: dict(map(_parse_stalls, text.splitlines())) for resource, text in texts.items() if text}

    def _read_v1(self, path: str) -> Usage:
        memory = self._root / "memory" / path
        stat = _read_stat_file(memory / "memory.stat")
        usage = _read_int(memory / "memory.usage_in_bytes")
        return Usage(
            cpu_ns=_read_int(self._root / "cpuacct" / path / "cpuacct.usage"),
            working_set_bytes=max(0, usage - stat.get("total_inactive_file", 0)),
            usage_bytes=usage,
            rss_bytes=stat.get("total_rss", 0),
            page_faults=stat.get("total_pgfault"),
            major_page_faults=stat.get("total_pgmajfault"),
            processes=_process_count(self._root / "pids" / path / "pids.current"),
            cache_bytes=stat.get("total_cache"),
            swap_bytes=stat.get("total_swap"),
        )

    def _read_v2(self, path: Path) -> Usage:
        stat = _read_stat_file(path / "memory.stat")
        usage = _read_int(path / "memory.current")
        return Usage(
            cpu_ns=_read_stat_file(path / "cpu.stat").get("usage_usec", 0) * NS_PER_US,
            working_set_bytes=max(0, usage - stat.get("inactive_file", 0)),
            usage_bytes=usage,
            rss_bytes=stat.get("anon", 0),
            page_faults=stat.get("pgfault"),
            major_page_faults=stat.get("pgmajfault"),
            processes=_process_count(path / "pids.current"),
            cache_bytes=stat.get("file"),
            swap_bytes=_read_int(path / "memory.swap.current") if path_exists(path / "memory.swap.current") else None,
        )


def _parse_stalls(line: str) -> tuple[str, dict[str, float]]:
    """Parse a line such as `some avg10=0.12 avg60=0.05 avg300=0.01 total=4096`."""
    extent, *words = line.split()
    pairs = (word.split("=") for word in words)
    return extent, {name: int(value) if name == "total" else float(value) for name, value in pairs}


def _read_int(path: Path) -> int:
    with open(path, "rb", buffering=0) as file:
        return int(file.read())


def _process_count(path: Path) -> int:
    """Return the process count, or 0 if the cgroup has no pids controller."""
    return _read_int(path) if path_exists(path) else 0


def _read_stat_file(path: Path) -> dict[str, int]:
    """Parse a file of `name number` lines."""
    with open(path, "rb", buffering=0) as file:
        text = file.read(65_536).decode()
    found = {}
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        if value.isdigit():
            found[name] = int(value)
    return found


def _read_stat_file_or_empty(path: Path) -> dict[str, int]:
    try:
        return _read_stat_file(path)
    except OSError:
        return {}


def _read_limit(path: Path) -> int:
    return _parse_limit(read_text_or_empty(path))


def _parse_limit(text: str) -> int:
    """Return the number in a limit file, or 0 for the ways in which the kernel writes "no limit"."""
    return int(text) if text.strip().isdigit() and int(text) < UNLIMITED else 0


def _read_io_v1(folder: Path) -> dict[str, BlockIo]:
    """Return the counters by device number, from lines such as `8:0 Read 4096`."""
    texts = (read_text_or_empty(folder / f"blkio.throttle.{name}") for name in ("io_serviced", "io_service_bytes"))
    operations, sizes = (
        {(words[0], words[1]): int(words[2]) for words in map(str.split, text.splitlines()) if len(words) == 3}
        for text in texts
    )
    return {
        device: BlockIo(*(file.get((device, kind), 0) for file in (operations, sizes) for kind in ("Read", "Write")))
        for device, _ in (*operations, *sizes)
    }


def _read_io_v2(path: Path) -> dict[str, BlockIo]:
    """Return the counters by device number, from lines such as `8:0 rbytes=4096 rios=1`."""
    found = {}
    for device, *words in filter(None, map(str.split, read_text_or_empty(path).splitlines())):
        values = dict(word.split("=", 1) for word in words if "=" in word)
        found[device] = BlockIo(*(int(values.get(name, 0)) for name in ("rios", "wios", "rbytes", "wbytes")))
    return found


def _device_path(number: str) -> str:
    """Return the path of the block device with a number such as `8:0`."""
    link = BLOCK_DEVICES_DIR / number
    return f"/dev/{link.resolve().name}" if is_symlink(link) else f"/dev/block/{number}"
