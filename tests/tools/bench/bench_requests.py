"""The cost of single requests beside the last release: python -m tests.tools.bench.bench_requests [MEASUREMENT ...]

`times` runs the control planes of both releases at once. They take turns with series of requests, so that a change in
the machine's speed affects both. `instructions` needs valgrind, and `memory` needs root and containerd.
"""

import argparse
import compileall
import contextlib
import re
import statistics
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import yaml

import kubus.actors
import kubus.bus
import kubus.runtime
from tests.support import installed
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.tools.bench import bench_cluster
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_release import installed_release
from tests.tools.bench.connection import Connection
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, medians, rounded, sized
from tests.tools.bench.operations import PROTOBUF, pod

SERIES_LENGTH, SERIES_PER_ROUND, COUNTED_REQUESTS = sized((300, 2, 250), smoke=(5, 1, 2))
WARM_UP_REQUESTS = sized(110, smoke=1)  # the API server compiles its checks of Pod specs after 100 uses
IDLE_S = sized(10.0, smoke=0.5)
IDLE_INSTRUCTIONS = 1_000_000  # between two polls; timers and health checks need fewer
STORAGE_ROLES = ("state", "apiserver")
PODS = "/api/v1/namespaces/requests/pods"
OPERATIONS: dict[str, Callable[[Connection, int], tuple[float, bytes]]] = {
    "create": lambda connection, number: connection.timed("POST", PODS, pod(number)),
    "get": lambda connection, number: connection.timed("GET", f"{PODS}/p{number}", accept=PROTOBUF),
    "delete": lambda connection, number: connection.timed("DELETE", f"{PODS}/p{number}"),
}

Programs = dict[str, Path]  # the `kubus` commands of "checkout" and "release"
Measurements = Mapping[str, Callable[[Programs], Figures]]


class MeasuredCluster(Cluster):
    """A cluster that stops at the end of a `with` block. Its processes run under the command `wrapper`."""

    def __init__(self, program: Path, config: str, *, real: bool = False, wrapper: Sequence[str] = ()) -> None:
        self._program, self._wrapper = program, wrapper
        super().__init__(real=real, config=config)

    def command(self, *words: str) -> list[str]:
        return [*(self._wrapper if words[0] == "up" else ()), str(self._program), *words]

    def __enter__(self) -> MeasuredCluster:
        return self

    def __exit__(self, *exception: object) -> None:
        self.purge()
        self.forget()

    def connect(self) -> Connection:
        connection = Connection(Target(self.data_dir / "kubeconfig"))
        connection.create_namespace("requests")
        return connection

    def processes(self) -> list[psutil.Process]:
        supervisor = psutil.Process(self.status()["supervisor"]["pid"])
        return [supervisor, *supervisor.children(recursive=True)]


def control_plane_config(roles: Sequence[str], **settings: int) -> str:
    node = {"roles": list(roles), "runtime": "simulated"}
    return yaml.safe_dump({"apiserver": {"port": 0}, "nodes": {"m1": node}} | settings)


def wakeups(processes: list[psutil.Process]) -> int:
    """Return how often the threads of these processes have gone to sleep."""
    threads = (psutil.Process(thread.id) for process in processes for thread in process.threads())
    return sum(thread.num_ctx_switches().voluntary for thread in threads)


def time_series(programs: Programs) -> Figures:
    with contextlib.ExitStack() as stack:
        planes = []
        for side, program in programs.items():
            cluster = stack.enter_context(MeasuredCluster(program, control_plane_config(bench_cluster.CONTROL_PLANE)))
            cluster.up()
            planes.append((side, stack.enter_context(contextlib.closing(cluster.connect())), cluster.processes()))
        for name, send in OPERATIONS.items():
            for first in range(0, SERIES_PER_ROUND * SERIES_LENGTH, SERIES_LENGTH):
                for side, connection, processes in planes:
                    before = wakeups(processes)
                    seconds = [send(connection, first + number)[0] for number in range(SERIES_LENGTH)]
                    yield f"{side}.{name}_ms", 1000 * statistics.median(seconds)
                    yield f"{side}.{name}_wakeups", (wakeups(processes) - before) / SERIES_LENGTH
                planes.reverse()


def times(programs: Programs) -> Figures:
    for _ in range(SHORT_ROUNDS):
        yield from medians(time_series(programs)).items()
        programs = dict(reversed(programs.items()))


def settled(executed: Callable[[], int]) -> int:
    """Return the instruction count once deferred work, such as writing the object history, has finished."""
    totals: list[int] = []

    def is_idle() -> bool:
        totals.append(executed())
        return len(totals) > 1 and totals[-1] - totals[-2] < IDLE_INSTRUCTIONS

    eventually(is_idle, "an idle control plane")
    return totals[-1]


def count_instructions(program: Path) -> list[tuple[str, float]]:
    """Return the millions of instructions that the API server and the datastore execute in user space per request.

    Controllers are left out, because the size of their batches depends on the speed of the writer.
    """
    with tempfile.TemporaryDirectory() as directory:
        config = control_plane_config(STORAGE_ROLES, control_plane_user=0)  # vgdb's pipes are only for their owner
        pipes = f"--vgdb-prefix={directory}/vgdb"
        callgrind = ["valgrind", "-q", "--tool=callgrind", "--trace-children=yes", "--instr-atstart=no", pipes]
        callgrind.append(f"--callgrind-out-file={directory}/counts.%p")
        callgrind.append(f"--log-file={directory}/log.%p")  # a copy of stderr would keep the command's pipe open
        # The stall monitor's cost is a share of the CPU time, which valgrind multiplies.
        with MeasuredCluster(program, config, wrapper=["env", "--ignore-signal=VTALRM", *callgrind]) as cluster:
            cluster.up()
            pids = [cluster.actor(f"{role}@m1")["pid"] for role in STORAGE_ROLES]

            def ask_callgrind(*words: str) -> str:
                commands = (["vgdb", pipes, "--max-invoke-ms=0", f"--pid={pid}", *words] for pid in pids)
                return "".join(cluster.run(*command).stdout for command in commands)

            def executed() -> int:
                by_thread = re.findall(r"^events-\d+: (\d+)", ask_callgrind("status", "internal"), re.M)
                assert by_thread, "callgrind reports no counters"
                return sum(map(int, by_thread))

            with contextlib.closing(cluster.connect()) as connection:

                def send_series(name: str, length: int) -> None:
                    for number in range(length):
                        OPERATIONS[name](connection, number)

                for name in OPERATIONS:
                    send_series(name, WARM_UP_REQUESTS)
                ask_callgrind("instrumentation", "on")
                found, total = [], settled(executed)
                for name in OPERATIONS:
                    send_series(name, COUNTED_REQUESTS)
                    before, total = total, settled(executed)
                    found.append((name, (total - before) / COUNTED_REQUESTS / 1e6))
                return found


def instructions(programs: Programs) -> Figures:
    with ThreadPoolExecutor() as pool:  # the counts hardly depend on the machine's load
        for side, counts in zip(programs, pool.map(count_instructions, programs.values()), strict=True):
            for name, millions in counts:
                yield f"{side}.{name}_instructions", millions


def memory(programs: Programs) -> Figures:
    """The clusters run one after the other, because PSS would divide the pages of libraries between them."""
    for side, program in programs.items():
        with MeasuredCluster(program, bench_cluster.config_of(real=True), real=True) as cluster:
            cluster.up()
            processes = cluster.processes()
            time.sleep(IDLE_S)
            yield f"{side}.idle_mb", sum(each.memory_full_info().pss for each in processes if each.is_running()) / 1e6


MEASUREMENTS = {"times": times, "memory": memory, "instructions": instructions}


def figures(measurements: Measurements = MEASUREMENTS) -> Figures:
    # The control plane's user cannot write bytecode, and compiling in each process would cost time and memory.
    for package in (kubus, kubus.actors, kubus.bus, kubus.runtime):
        assert compileall.compile_dir(package.__path__[0], quiet=1)
    with installed_release() as release:
        programs = {"checkout": installed.bin_directory() / "kubus", "release": release.programs / "kubus"}
        for measure in measurements.values():
            yield from measure(programs)


def main(measurements: Measurements = MEASUREMENTS) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("names", nargs="*", metavar="MEASUREMENT", default=measurements, help=", ".join(measurements))
    names = parser.parse_args().names
    if unknown := set(names) - set(measurements):
        parser.error(f"unknown measurement: {', '.join(sorted(unknown))}")
    found = medians(figures({name: measurements[name] for name in names}))
    print("| Measurement | This checkout | Last release | Ratio |\n|---|---|---|---|")
    for name in (key.removeprefix("checkout.") for key in found if key.startswith("checkout.")):
        ours, theirs = found[f"checkout.{name}"], found[f"release.{name}"]
        ratio = f"{ours / theirs:.3f}" if theirs else ""
        print(f"| {name} | {rounded(ours, 4)} | {rounded(theirs, 4)} | {ratio} |")


if __name__ == "__main__":
    main()
