"""A Pod that sleeps, and a way to find its processes on the host."""

from pathlib import Path

from kubus.api.machine.network import instance_id
from tests.support.processes import command_of, processes_of

POD = """
apiVersion: v1
kind: Pod
metadata: {name: stays}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - {name: it, image: kubus.local/toolbox, command: [sleep, "100000"]}
"""


def sleepers(data_dir: Path) -> list[int]:
    """Return the PIDs of the Pod's process in the cluster with this data directory."""
    return [pid for pid in processes_of(instance_id(data_dir)) if command_of(pid) == "sleep 100000"]
