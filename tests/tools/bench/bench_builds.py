"""Image builds beside what a user of kind does: python -m tests.tools.bench.bench_builds [PROJECT ...] [--rounds N]

The peer is `docker build` with BuildKit, followed by `docker save` piped into `ctr images import` on the same node.
Docker and the node both have the base image beforehand, and neither side looks for workloads to restart. In each round,
the sides take turns to build a new project, to build it after an edit of one line, and to build it unchanged.

The exit status is 1 if a median misses a target. It needs root, KUBUS_TEST_PROGRAMS, and `docker-buildx` on the PATH.
"""

import argparse
import contextlib
import gzip
import hashlib
import io
import json
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from kubus.containerd.paths import containerd_paths
from kubus.node.images.manifests import native_platform
from tests.support import programs
from tests.support.cluster import Cluster
from tests.support.docker_daemon import DockerDaemon
from tests.tools.bench.figures import SHORT_ROUNDS, Figures, medians, sized


class Project(NamedTuple):
    base_mb: int
    base_layers: int
    files: int


PROJECTS = {
    "small": Project(base_mb=4, base_layers=1, files=20),
    "large-base": Project(base_mb=sized(1000, smoke=20), base_layers=5, files=20),
    "many-files": Project(base_mb=4, base_layers=1, files=sized(20_000, smoke=200)),
}
TARGET_RATIOS = {"first": 1.0, "edit": 0.5}  # of the peer's time
UNCHANGED_TO_FIND_RATIO = 3.0  # for many files, beyond the time of an unchanged build with one file
BASE_FILE_BYTES = 100_000
IGNORED = ".git\n.venv\n**/__pycache__\n**/*.pyc\n*.log\ndist\n"


def write_base(project: Project, name: str, path: Path) -> None:
    """Write a Docker archive with compressed layers, as a registry has them."""
    diff_ids = []
    with tarfile.open(path, "w") as archive:
        for layer in range(project.base_layers):
            with tarfile.open(fileobj=(content := io.BytesIO()), mode="w") as files:
                for number in range(project.base_mb * 1_000_000 // project.base_layers // BASE_FILE_BYTES):
                    data = random.randbytes(BASE_FILE_BYTES // 10).ljust(BASE_FILE_BYTES, b"\0")
                    add_file(files, f"usr/lib/{layer}/{number // 50}/{number}", data)
            diff_ids.append(f"sha256:{hashlib.sha256(content.getbuffer()).hexdigest()}")
            add_file(archive, str(layer), gzip.compress(content.getbuffer(), 1))
        rootfs = {"type": "layers", "diff_ids": diff_ids}
        config = {"os": "linux", "architecture": native_platform().partition("/")[2], "rootfs": rootfs}
        add_file(archive, "config", json.dumps(config).encode())
        manifest = {"Config": "config", "RepoTags": [name], "Layers": list(map(str, range(project.base_layers)))}
        add_file(archive, "manifest.json", json.dumps([manifest]).encode())


def add_file(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    archive.addfile(member, io.BytesIO(content))


def write_project(folder: Path, base: str, count: int) -> list[Path]:
    """Every project has other content, so that no side finds a layer of an earlier build."""
    files = [folder / f"package{number // 400}/module{number // 20}/file{number}.py" for number in range(count)]
    for path in files:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(random.randbytes(random.randrange(100, 2000)).hex("\n", 30))
    (folder / ".dockerignore").write_text(IGNORED)
    (folder / "Dockerfile").write_text(f'FROM {base}\nWORKDIR /app\nCOPY . .\nCMD ["python", "main.py"]\n')
    return files


class Comparison:
    def __init__(self, cluster: Cluster, docker: DockerDaemon, directory: Path) -> None:
        self._cluster, self._directory = cluster, directory
        self._environment = docker.environment(cluster.environment())
        socket = containerd_paths(cluster.data_dir, "w1").socket
        self._scripts = {
            "kubus": shlex.join(cluster.command("image", "build", ".", "kubus-built:1", "--no-restart")),
            "peer": "docker buildx build --tag peer-built:1 . && docker save peer-built:1"
            f" | ctr --address {socket} --namespace k8s.io images import -",
        }

    def seconds(self, script: str, folder: Path) -> float:
        """Neither side waits for the unwritten data of the other."""
        subprocess.run(["sync", "--file-system", folder], check=True)
        begun_s = time.monotonic()
        done = subprocess.run(["sh", "-c", script], cwd=folder, env=self._environment, capture_output=True, text=True)
        assert done.returncode == 0, done
        return time.monotonic() - begun_s

    def figures(self, name: str, rounds: int) -> Figures:
        base, sides = f"{name}:1", list(self._scripts.items())
        write_base(PROJECTS[name], base, archive := self._directory / "base.tar")
        self._cluster.kubus("image", "import", str(archive))
        self.seconds(f"docker load --input {archive}", self._directory)
        for _ in range(rounds):
            for side, script in sides:
                with tempfile.TemporaryDirectory(dir=self._directory) as directory:
                    files = write_project(folder := Path(directory), base, PROJECTS[name].files)
                    yield f"{side}.first", self.seconds(script, folder)
                    with random.choice(files).open("a") as file:
                        file.write("one more line\n")
                    yield f"{side}.edit", self.seconds(script, folder)
                    yield f"{side}.unchanged", self.seconds(script, folder)
                    yield "find", self.seconds("find -ls >/dev/null", folder)
            sides.reverse()
            with tempfile.TemporaryDirectory(dir=self._directory) as directory:
                write_project(folder := Path(directory), base, 1)
                self.seconds(self._scripts["kubus"], folder)
                yield "start", self.seconds(self._scripts["kubus"], folder)


def report(name: str, seconds: dict[str, float]) -> bool:
    """Print the medians of a project, and return whether they meet the targets."""
    ratios = {build: seconds[f"kubus.{build}"] / seconds[f"peer.{build}"] for build in (*TARGET_RATIOS, "unchanged")}
    for build, ratio in ratios.items():
        print(f"{name}, {build}: {seconds[f'kubus.{build}']:.2f} s, peer {seconds[f'peer.{build}']:.2f} s, {ratio:.2f}")
    limit_s = UNCHANGED_TO_FIND_RATIO * seconds["find"] + seconds["start"]
    print(
        f"{name}: `find -ls` {seconds['find']:.3f} s, unchanged build of one file {seconds['start']:.2f} s", flush=True
    )
    is_quick_unchanged = name != "many-files" or seconds["kubus.unchanged"] <= limit_s
    return is_quick_unchanged and all(ratios[build] <= target for build, target in TARGET_RATIOS.items())


def main(projects: list[str], rounds: int, *, containerd_store: bool) -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cluster is detached, and would keep running
    programs.select()
    buildx = shutil.which("docker-buildx") or sys.exit("docker-buildx is not on the PATH")
    with contextlib.ExitStack() as stack:
        directory, cluster = stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")), Cluster(real=True)
        stack.callback(cluster.forget)
        stack.callback(cluster.purge)
        cluster.up()
        assert cluster.network is not None
        docker = DockerDaemon(cluster.network, has_bridge=False)
        docker.extra_settings = {"features": {"containerd-snapshotter": containerd_store}}
        stack.callback(docker.remove)
        docker.start()
        (plugins := docker.directory / "client/cli-plugins").mkdir(parents=True)
        (plugins / "docker-buildx").symlink_to(buildx)
        comparison = Comparison(cluster, docker, Path(directory))
        results = [report(name, medians(comparison.figures(name, rounds))) for name in projects or PROJECTS]
    return int(not all(results))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("projects", nargs="*", choices=PROJECTS)
    parser.add_argument("--rounds", type=int, default=SHORT_ROUNDS)
    parser.add_argument("--containerd-store", action="store_true", help="use Docker 29's default image store")
    sys.exit(main(**vars(parser.parse_args())))
