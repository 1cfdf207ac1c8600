"""`kubus image prune` with a real containerd."""

import json
import re
import tarfile
from pathlib import Path

import pytest

from kubus.api.machine.volume_store import size_of
from tests.support.advice import commands_in
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.real, pytest.mark.timeout(240)]


def test_prune_frees_old_builds_and_keeps_what_is_needed(real_cluster: Cluster, tmp_path: Path):
    def build(tag: str, options: str = "") -> str:
        run("head -c 1000000 /dev/urandom >app/file")
        return run(f"kubus image build app pruned:{tag} --no-restart {options}").split()[1][:19]

    def prune(options: str) -> list[str]:
        return re.findall(r"removed? \S*/pruned:(\w+)", run(f"kubus image prune pruned {options}"))

    run, store = Terminal(real_cluster, tmp_path).type, real_cluster.data_dir / "nodes/w1/containerd/root"
    run("mkdir app; printf 'FROM kubus.local/toolbox\\nCOPY file /\\n' >app/Dockerfile")
    running = build("pod")
    build("digest", "-o app.tar")
    with tarfile.open(tmp_path / "app.tar") as archive:
        digest = json.load(archive.extractfile("index.json"))["manifests"][0]["digest"]
    try:
        run("kubectl run pruned --image pruned:pod -- sleep 600; kubectl wait --for condition=Ready pod/pruned")
        run("kubus image import app.tar")
        replaced, *_ = map(build, ("unused", "unused", "pod", "history", "newest"))
        run("kubectl create deployment pruned --image pruned:history --replicas 0")
        eventually(lambda: "pruned:history" in run("kubectl get replicasets -o wide"), "it has a revision")
        run(f"kubectl set image deployment/pruned pruned=pruned@{digest}")

        assert "no node has" in run("! kubus image prune pruned misspelled 2>&1")
        assert "nothing was removed" in run("! echo n | script -qec 'kubus image prune' /dev/null")
        (listing,) = commands_in(run("! kubus image prune --workloads app/Dockerfile 2>&1"))
        run(f"{listing} >workloads.json")
        before_bytes = size_of(store)
        assert prune("--dry-run --workloads workloads.json") == prune("--cache") == ["unused"]
        eventually(lambda: before_bytes - size_of(store) > 3_500_000, "two blobs and two unpacked layers are gone")
        assert prune("--keep 0 --ignore-history") == ["history", "newest"]
        other = "head -c 100 /dev/urandom >app/file; kubus image build app unpruned:1 --no-restart"
        nameless, _ = (run(other).split()[1][:19] for _ in range(2))
        prune("")
        assert nameless in run("kubus image list")
        run("kubus image prune unpruned --keep 0")
        assert nameless not in run("kubus image list")
        build("single")
        (removal,) = commands_in(run("! kubus image prune pruned:single 2>&1"))
        run(f"{removal} pruned:single")
        listed = run("kubus image list")
        assert re.findall(r"pruned:(\w+)", listed) == ["digest", "pod"]
        assert running in listed and replaced not in listed
    finally:
        run("kubectl delete deployment/pruned pod/pruned --ignore-not-found --grace-period 1")
        prune("--keep 0 --ignore-history")
