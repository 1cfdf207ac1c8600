"""What a script or a shell waits for: Kubus' client and commands, beside the usual tools on the same cluster.

The commands run from the wheel, because an editable installation adds an import hook to each start of Python.
`status_ratio` is the time of `kubus status` divided by that of importing its libraries. Its target is at most 1.7.
"""

import itertools
import statistics
import subprocess
import time
from collections.abc import Callable
from functools import partial

import kubernetes

import kubus
from tests.support import installed
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, sized

REQUESTS, LISTS, STARTS = sized((250, 7, 7), smoke=(3, 1, 1))
SCRIPT = "import kubus\nwith kubus.connect() as cluster: cluster.objects('nodes')"


def in_turns(repeats: int, **calls: Callable[[], object]) -> Figures:
    """Yield the median duration of each call. They take turns, so that a change in the machine's speed affects all."""
    durations_s: dict[str, list[float]] = {name: [] for name in calls}
    for name, call in [*calls.items()] * repeats:
        begin_s = time.perf_counter()
        call()
        durations_s[name].append(time.perf_counter() - begin_s)
    for name, samples in durations_s.items():
        yield f"{name}_ms", statistics.median(samples) * 1000


def request_figures(cluster: kubus.Cluster, official: kubernetes.client.CoreV1Api) -> Figures:
    maps = ({"metadata": {"name": f"map-{number}"}, "data": {"key": "x" * 1000}} for number in itertools.count())
    namespace = cluster.create("namespaces", {"metadata": {"generateName": "bench-"}})["metadata"]["name"]
    yield from in_turns(
        REQUESTS,
        create=lambda: cluster.create("configmaps", next(maps), namespace),
        official_create=lambda: official.create_namespaced_config_map(namespace, next(maps)),
    )
    yield from in_turns(
        REQUESTS,
        get=lambda: cluster.get("configmaps", "map-0", namespace),
        official_get=lambda: official.read_namespaced_config_map("map-0", namespace),
    )
    yield from in_turns(
        LISTS,
        list=lambda: cluster.objects("configmaps", namespace),
        official_list=lambda: official.list_namespaced_config_map(namespace),
    )


def command_figures(cluster: kubus.Cluster) -> Figures:
    environment = cluster.environment() | {"PATH": installed.search_path(wheel=True)}
    environment["KUBECACHEDIR"] = str(installed.temporary_directory())
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # libraries without bytecode would make every ratio look good

    def run(*words: str) -> None:
        subprocess.run(words, env=environment, cwd=installed.WORKING_DIRECTORY, stdout=subprocess.DEVNULL, check=True)

    turns = in_turns(
        STARTS,
        help=partial(run, "kubus", "--help"),
        kubectl=partial(run, "kubectl", "get", "nodes"),
        status=partial(run, "kubus", "status"),
        libraries=partial(run, "python", "-c", "import click, msgspec, zmq"),
        script=partial(run, "python", "-c", SCRIPT),
    )
    durations_ms = dict(turns)
    yield from durations_ms.items()
    yield "status_ratio", durations_ms["status_ms"] / durations_ms["libraries_ms"]


def figures() -> Figures:
    for _ in range(SHORT_ROUNDS):
        with (
            kubus.temporary_cluster(nodes="simulated") as cluster,
            kubernetes.config.new_client_from_config(str(cluster.kubeconfig)) as official,
        ):
            yield from request_figures(cluster, kubernetes.client.CoreV1Api(official))
            yield from command_figures(cluster)
