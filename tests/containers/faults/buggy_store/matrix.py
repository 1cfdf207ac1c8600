"""Runs chaos tests of the store side by side, each with one server and one way of writing a workload."""

import functools
import multiprocessing
import operator
import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import kubus
from tests.containers.faults.buggy_store.bugs import CORRECT, SERVERS
from tests.containers.faults.buggy_store.store import DATA, WITNESS
from tests.containers.faults.buggy_store.ways import WAYS, create_workload

FIRST_PORT = 10_000  # each cell has its own, because the address of a killed Pod can go to another cell


class Cell(NamedTuple):
    server: str
    way: str
    faults: str = ""  # one kind of fault, in place of those that the server asks for

    def __str__(self) -> str:
        return "-".join(filter(None, self))


class Result(NamedTuple):
    cell: Cell
    harm: str  # according to the server's witness
    verdict: str

    @property
    def is_found(self) -> bool:
        """A slowdown makes a test inconclusive, and nothing more."""
        return self.verdict.startswith(("failed", "inconclusive"))

    @property
    def is_right(self) -> bool:
        if self.cell.server in CORRECT:
            return self.verdict.startswith("passed") and not self.harm
        return self.verdict.startswith(
            ("failed", "inconclusive") if self.harm else ("failed", "inconclusive", "passed")
        )

    def __str__(self) -> str:
        return f"{'right' if self.is_right else 'WRONG'} {self.cell} [{self.harm or 'no harm'}] {self.verdict}"


def deploy(cluster: kubus.Cluster, namespace: str, name: str, port: int, witness: Path) -> None:
    """The Pods use the machine's Python. A mount of its root would keep the disks of other cells busy."""
    server, labels = SERVERS[name], {"app": "store"}
    paths = {
        path: path for path in ("/usr", "/lib", "/lib64", os.path.realpath(sys.base_prefix)) if os.path.exists(path)
    }
    paths |= {"/tests/containers/faults/buggy_store": str(Path(__file__).parent), str(WITNESS): str(witness)}
    mounts = [
        {"name": f"host-{number}", "mountPath": path, "readOnly": path != str(WITNESS)}
        for number, path in enumerate(paths)
    ]
    container = {
        "name": "store",
        "image": "kubus.local/toolbox:latest",
        "command": [
            os.path.realpath(sys.executable),
            "-Sm",
            "tests.containers.faults.buggy_store.bugs",
            name,
            str(port),
        ],
        "workingDir": "/",
        "env": [{"name": "LD_LIBRARY_PATH", "value": os.path.realpath(f"{sys.base_prefix}/lib")}],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 2},
        "volumeMounts": [*mounts, {"name": "data", "mountPath": str(DATA)}],
    }
    volumes = [{"name": mount["name"], "hostPath": {"path": paths[mount["mountPath"]]}} for mount in mounts]
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    claim["storageClassName"] = "virtual-disk"
    members = {
        "replicas": server.replicas,
        "podManagementPolicy": "Parallel" if server.replicas > 2 else "OrderedReady",
        "serviceName": "members",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container], "volumes": volumes}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    service = {"selector": labels, "ports": [{"port": port}]}
    cluster.create("namespaces", {"metadata": {"name": namespace}})
    create = functools.partial(cluster.create, namespace=namespace)
    create("services", {"metadata": {"name": "store"}, "spec": service})
    create("services", {"metadata": {"name": "members"}, "spec": service | {"clusterIP": "None"}})
    create("statefulsets", {"metadata": {"name": "store"}, "spec": members})
    cluster.wait("statefulset/store", namespace=namespace, timeout_s=180)


def run_cell(data_dir: Path, directory: Path, cell: Cell, port: int, seed: int, options: dict) -> Result:
    server, namespace = SERVERS[cell.server], f"{cell.server.lower()}-{port}"
    directory.mkdir()
    (directory / "struck").touch()
    workload = create_workload(cell.way, server.model, port, waive=server.waive, **options)
    faults = [cell.faults] if cell.faults else server.faults
    with kubus.connect(data_dir) as cluster:
        deploy(cluster, namespace, cell.server, port, directory)
        try:
            run = cluster.chaos(
                pods="app=store",
                namespace=namespace,
                workload=workload,
                faults=faults,
                seed=seed + WAYS.index(cell.way),
                on_event=lambda event: None,
            )
        except kubus.NotSteady as error:
            verdict = f"refused: {error}"
        else:
            verdict = str(run.result)
            (directory / "timeline.json").write_text(run.json())
        harm = (directory / "struck").read_text().partition("\n")[0]
        cluster.delete("namespaces", namespace)
    return Result(cell, harm, verdict)


def run_cells(
    cells: Sequence[Cell], directory: Path, *, seed: int = 0, at_once: int = 8, **options
) -> Iterator[Result]:
    """Yield the results as they come, and leave the timelines in `directory`. `options` are those of the workloads."""
    config = {"private_host_paths": False, "virtual_disks": False}  # the stores run this machine's Python
    with kubus.temporary_cluster(config) as cluster, multiprocessing.get_context("spawn").Pool(at_once) as pool:
        runs = [
            functools.partial(run_cell, cluster.data_dir, directory / str(cell), cell, port, seed, options)
            for port, cell in enumerate(cells, FIRST_PORT)
        ]
        yield from pool.imap_unordered(operator.call, runs)
