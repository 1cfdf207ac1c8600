"""Network interface counters of a Pod or the node, read from /proc/PID/net/dev.

A Pod's counters are read through its pause process. A hostNetwork Pod has no counters.
"""

from pathlib import Path

from kubus.actors.kubelet.stats.usage import Interface

PROC_ROOT = Path("/proc")
NET_DEV_HEADER_LINES = 2
LOOPBACK_INTERFACE = "lo"
RX_BYTES, RX_PACKETS, RX_ERRORS, RX_DROPPED = range(4)  # columns of /proc/PID/net/dev, see proc(5)
TX_BYTES, TX_PACKETS, TX_ERRORS, TX_DROPPED = range(8, 12)
# The columns in the field order of Interface.
NET_DEV_COLUMNS = (RX_BYTES, RX_ERRORS, TX_BYTES, TX_ERRORS, RX_PACKETS, RX_DROPPED, TX_PACKETS, TX_DROPPED)
MAX_NET_DEV_BYTES = 1 << 20  # enough for thousands of interfaces


def read_interface_stats(pid: int | str, proc: Path = PROC_ROOT) -> tuple[Interface, ...]:
    """Return the non-loopback interfaces in a process's network namespace, or () if the process has exited."""
    try:
        with open(proc / str(pid) / "net" / "dev", "rb", buffering=0) as file:
            return parse_net_dev(file.read(MAX_NET_DEV_BYTES).decode())
    except OSError:
        return ()


def parse_net_dev(text: str) -> tuple[Interface, ...]:
    found = []
    for line in text.splitlines()[NET_DEV_HEADER_LINES:]:
        name, _, numbers = line.partition(":")
        fields = numbers.split()
        if name.strip() != LOOPBACK_INTERFACE and len(fields) > TX_DROPPED:
            found.append(Interface(name.strip(), *(int(fields[column]) for column in NET_DEV_COLUMNS)))
    return tuple(found)
