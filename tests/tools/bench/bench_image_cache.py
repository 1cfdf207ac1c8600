"""Image pulls in this checkout and in the last release: python -m tests.tools.bench.bench_image_cache

Three nodes start a Pod whose image has one layer of 100 MB, which unpacks to 2,000 files and 200 MB. The registry sends
25 MB/s in total. Each round begins with an empty cache, and measures a first and a next cluster of both. It needs root.
"""

import contextlib
import gzip
import hashlib
import json
import os
import subprocess
import tempfile
import threading
import time
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

from kubus.node.images import archive
from kubus.node.images.manifests import native_platform
from kubus.node.machine import find_busybox
from tests.actors.kubelet.containerd.node import own_network
from tests.actors.kubelet.containerd.registry import blobs_of
from tests.support import installed
from tests.tools.bench import bench_requests
from tests.tools.bench.bench_paired import in_turns
from tests.tools.bench.bench_requests import Programs
from tests.tools.bench.figures import Figures, sized

ADDRESS, PORT = "192.0.2.1", 5099
FILES, BYTES_PER_S, CHUNK_BYTES = sized(2000, smoke=20), 25e6, 1_000_000
CONFIG = f"""
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {{roles: [kubelet, proxy, dns], runtime: containerd}}
registries:
  {ADDRESS}:{PORT}: {{plain_http: true}}
"""
DAEMON_SET = f"""
apiVersion: apps/v1
kind: DaemonSet
metadata: {{name: app}}
spec:
  selector: {{matchLabels: {{app: app}}}}
  template:
    metadata: {{labels: {{app: app}}}}
    spec:
      containers: [{{name: app, image: "{ADDRESS}:{PORT}/app:1", command: [/busybox, sleep, "600"]}}]
"""


class Sample(NamedTuple):
    ready_s: float
    megabytes: float


def build_blobs() -> dict[str, bytes]:
    files = {f"file{number}": archive.LayerEntry(os.urandom(50_000) + bytes(50_000)) for number in range(FILES)}
    tar = archive.build_tar({"busybox": archive.LayerEntry(Path(find_busybox()).read_bytes(), mode=0o755), **files})
    content, architecture = gzip.compress(tar, 1), native_platform().partition("/")[2]
    diff_id, digest = (f"sha256:{hashlib.sha256(each).hexdigest()}" for each in (tar, content))
    config = {"os": "linux", "architecture": architecture, "rootfs": {"type": "layers", "diff_ids": [diff_id]}}
    layer = archive.Blob(f"{archive.LAYER_MEDIA_TYPE}+gzip", digest, len(content))
    metadata = archive.metadata_files("app:1", architecture, json.dumps(config).encode(), [layer])
    return blobs_of(archive.build_tar(metadata)) | {digest: content}


class SlowRegistry(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__((ADDRESS, PORT), Handler)
        self.blobs, self.link, self.sent_bytes = build_blobs(), threading.Lock(), 0


class Handler(BaseHTTPRequestHandler):
    server: SlowRegistry

    def do_GET(self) -> None:
        blobs = self.server.blobs
        digest = blobs["manifest"].decode() if "/manifests/" in self.path else self.path.rpartition("/")[2]
        self.send_response_only(200)
        self.send_header("Content-Type", archive.MANIFEST_MEDIA_TYPE)
        self.send_header("Content-Length", str(len(blobs[digest])))
        self.send_header("Docker-Content-Digest", digest)
        self.end_headers()
        for start in range(0, len(blobs[digest]) if self.command == "GET" else 0, CHUNK_BYTES):
            chunk = blobs[digest][start : start + CHUNK_BYTES]
            with self.server.link:
                time.sleep(len(chunk) / BYTES_PER_S)
                self.server.sent_bytes += len(chunk)
            self.wfile.write(chunk)

    do_HEAD = do_GET


def measure(kubus: Path, registry: SlowRegistry, directory: Path) -> Sample:
    paths = {"KUBUS_DATA_DIR": "data", "KUBECONFIG": "data/kubeconfig", "KUBUS_IMAGE_CACHE": "cache"}
    variables = os.environ | {name: str(directory / path) for name, path in paths.items()}
    variables |= {"PATH": installed.search_path(), "NO_PROXY": "*"}

    def run(*words: str | Path, stdin: str = "") -> None:
        done = subprocess.run(words, input=stdin, cwd=directory, env=variables, text=True, capture_output=True)
        assert done.returncode == 0, done

    (directory / "cluster.yaml").write_text(CONFIG)
    try:
        run(kubus, "up", "--detach", "--config=cluster.yaml", "--nodes=3")
        before_bytes, begun_s = registry.sent_bytes, time.monotonic()
        run("kubectl", "apply", "--filename=-", stdin=DAEMON_SET)
        run("kubectl", "rollout", "status", "daemonset/app", "--timeout=100s")
        return Sample(time.monotonic() - begun_s, (registry.sent_bytes - before_bytes) / 1e6)
    finally:
        run(kubus, "down", "--purge", "--yes")


def pulls(programs: Programs) -> Figures:
    with own_network(), contextlib.ExitStack() as stack:
        subprocess.run(["ip", "address", "add", ADDRESS, "dev", "lo"], check=True)
        registry = stack.enter_context(SlowRegistry())
        threading.Thread(target=registry.serve_forever).start()
        stack.callback(registry.shutdown)
        yield from in_turns(partial(first_and_next_cluster, registry), programs)


def first_and_next_cluster(registry: SlowRegistry, kubus: Path) -> Figures:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as home:
        os.chmod(home, 0o755)  # the control plane runs as another user
        for cluster in ("first", "next"):
            sample = measure(kubus, registry, Path(home))
            yield f"{cluster}_s", sample.ready_s
            yield f"{cluster}_mb", sample.megabytes


def figures() -> Figures:
    return bench_requests.figures({"pulls": pulls})


if __name__ == "__main__":
    bench_requests.main({"pulls": pulls})
