"""Makes the kubelet leak something of every measure for each Pod."""

import os
import subprocess
from pathlib import Path

VARIABLE = "KUBUS_TEST_PLANTS_LEAKS"
MODULE = "kubus.actors.kubelet.actor"


def plant(module):
    from prometheus_client import Gauge

    from kubus.actors.kubelet.pods.pod_workers.pod_worker import PodWorker
    from kubus.containerd.paths import containerd_paths

    start_actor, create_worker = module.KubeletActor.start, PodWorker.__init__

    async def start(actor):
        gauge, actor.planted = Gauge("planted", "", ["pod"], registry=actor.metrics), []
        hierarchy = next(path for path in map(Path, ("/sys/fs/cgroup/pids", "/sys/fs/cgroup")) if path.exists())
        cgroup = hierarchy / containerd_paths(actor.setup.data_dir, "w1").cgroup.lstrip("/")

        def create_leaking_worker(*arguments, **options):
            create_worker(*arguments, **options)
            name = f"planted-{len(actor.planted)}"
            actor.planted.append([os.urandom(4096) for _ in range(100)])
            gauge.labels(name).set(1)
            (cgroup / name).mkdir(parents=True)
            directory = actor.setup.data_dir / "nodes" / "w1" / "planted" / name
            directory.mkdir(parents=True)
            subprocess.run(["mount", "-t", "tmpfs", name, directory], check=True)
            os.write(os.open(directory.with_suffix(".data"), os.O_CREAT | os.O_WRONLY), bytes(16 << 10))

        PodWorker.__init__ = create_leaking_worker
        await start_actor(actor)

    module.KubeletActor.start = start
