"""What a test waits for on simulated nodes: the pytest plugin, advancing time, and the deterministic simulation."""

import re
import subprocess
import time

from kubus.simulation.cluster import InProcessCluster
from kubus.testing.cluster import Cluster
from tests.support import installed
from tests.tools.bench.bench_clean import seconds, use
from tests.tools.bench.bench_time import DAY_S, hourly_cron_job
from tests.tools.bench.figures import ROUNDS, Figures, sized

WORKERS, IDLE_S, FAULTS_S = sized((10, 60, 30), smoke=(2, 5, 2))


def figures() -> Figures:
    for _ in range(ROUNDS):
        begin_s = time.perf_counter()
        cluster = Cluster(real=False)
        try:
            yield "start_s", time.perf_counter() - begin_s
            use(cluster)
            yield "reset_s", seconds(cluster.clean)
            cluster.apply(hourly_cron_job())
            begin_s = time.perf_counter()
            cluster.advance_time(DAY_S)
            yield "day_s", time.perf_counter() - begin_s
        finally:
            cluster.end()


def simulation_figures() -> Figures:
    """Yield virtual seconds per second of CPU time."""
    with InProcessCluster(nodes=WORKERS, control_plane_nodes=3) as cluster:
        for _ in range(ROUNDS):
            begin_s = time.process_time()
            cluster.advance(IDLE_S)
            yield "idle", IDLE_S / (time.process_time() - begin_s)
    options = (f"--nodes={WORKERS}", f"--duration={FAULTS_S}", f"--seeds=0:{ROUNDS}", "--jobs=1")
    command = installed.command("chaos", "--simulate", *options)
    done = subprocess.run(command, cwd=installed.WORKING_DIRECTORY, capture_output=True, text=True)
    output = " ".join((done.stdout + done.stderr).split())
    assert done.returncode == 0, output
    ((virtual_s, cpu_s),) = re.findall(r"(\d+) s of virtual time took ([\d.]+) s of CPU time", output)
    yield "faults", float(virtual_s) / float(cpu_s)
