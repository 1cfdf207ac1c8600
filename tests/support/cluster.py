"""A cluster of real processes for Kubus' own tests, which extends `kubus.harness` with queries for tests."""

import functools
from pathlib import Path
from typing import Any

import yaml

import kubus
from kubus.api.machine import state_inventory
from kubus.harness import network
from kubus.harness.launched_cluster import STARTUP_TIMEOUT_S, CommandFailedError, LaunchedCluster
from tests.support import installed, kubectl_get
from tests.support.pages import ROOT

__all__ = [
    "NODE_ADDRESS",
    "REAL_CONFIG",
    "SIMULATED_CONFIG",
    "STARTUP_TIMEOUT_S",
    "WORKLOAD_RUN_LIMIT_S",
    "Cluster",
    "CommandFailedError",
]

NODE_ADDRESS = network.LOOPBACK_ADDRESS
# A chaos run of one second watches the datastore's workload for over 30 s. Any workload may get 90 s to recover, and
# 90 s for the final read. The limit lets the command end by itself, and report why it had to wait.
WORKLOAD_RUN_LIMIT_S = 300.0
# kubectl spends a quarter of its short life collecting garbage. Only kubectl gets this setting, never containerd.
LAZY_GO_COLLECTOR = ("env", "GOGC=off", "GOMEMLIMIT=512MiB")


class Cluster(LaunchedCluster):
    """Runs the installed Kubus, outside the checkout. For `wheel`, see `tests.support.installed.command`."""

    working_directory = installed.WORKING_DIRECTORY

    def __init__(self, *, real: bool, config: str | None = None, wheel: bool = False):
        self.wheel = wheel
        text = config or (REAL_CONFIG if real else SIMULATED_CONFIG)
        super().__init__(lambda address: text, network.plain if real else None)

    def command(self, *words: str) -> list[str]:
        return installed.command(*words, wheel=self.wheel)

    def environment(self) -> dict[str, str]:
        cache = {"KUBUS_IMAGE_CACHE": str(self.image_cache)} if self.real else {}
        return super().environment() | {"PATH": installed.search_path(wheel=self.wheel), **cache}

    @functools.cached_property
    def image_cache(self) -> Path:
        return installed.temporary_directory()

    def inside(self, command: list[str]) -> list[str]:
        return super().inside([*LAZY_GO_COLLECTOR, *command] if command[:1] == ["kubectl"] else command)

    def up(self, *more: str) -> str:
        return super().up(*(["--install-missing"] if self.real else []), *more)

    def apply(self, manifest: str) -> str:
        return self.kubectl("apply", "-f", "-", stdin=manifest)

    def get(self, *words: str) -> dict[str, Any]:
        """Return the output of `kubectl get -o json`, without starting kubectl where possible."""
        try:
            return kubectl_get.get(self, *words)
        except kubectl_get.Unknown:
            return super().get(*words)

    def status(self) -> dict[str, Any]:
        """Return the status of this machine's supervisor and actors. Fail unless all actors are serving."""
        with kubus.connect(self.data_dir) as running:
            found = running.call("supervisor", "status")
        resting = [actor["name"] for actor in found["actors"] if actor["health"] != "serving"]
        assert resting == [], f"not serving: {', '.join(resting)}"
        return found

    def settle(self) -> None:
        """Wait until a simulated cluster has finished its work."""
        with kubus.connect(self.data_dir) as running:
            running.settle()

    def actor(self, name: str) -> dict[str, Any]:
        return next(actor for actor in self.status()["actors"] if actor["name"] == name)


REAL_CONFIG = f"""
name: e2e
apiserver: {{bind: {NODE_ADDRESS}}}
nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
  w1:
    roles: [kubelet, proxy]
    runtime: containerd
    kubelet: {{lease_renew_s: 2}}
controllers:
  node_monitor_period_s: 1
  node_monitor_grace_period_s: 8
"""

# With Kubernetes' own backoff, a container that crashes starts again after 10 s, 20 s and more.
RESTARTING_CONFIG = REAL_CONFIG.replace("lease_renew_s: 2", "lease_renew_s: 2, max_container_restart_period_s: 1")

SIMULATED_CONFIG = """
name: e2e-simulated
apiserver:
  port: 0
nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
  w1:
    roles: [kubelet]
    runtime: simulated
    count: 3
    kubelet: {lease_renew_s: 2}
controllers:
  node_monitor_period_s: 1
  node_monitor_grace_period_s: 8
  horizontal_pod_autoscaler_sync_period_s: 1
"""


def simulated_ha_config(name: str) -> str:
    """Return the built-in high-availability config with free ports and a simulated worker."""
    config = yaml.safe_load((ROOT / "configs" / "ha.yaml").read_text())
    config["apiserver"]["port"] = config["balancer"]["port"] = 0
    del config["nodes"]["w2"]
    config["nodes"]["w1"] = {"roles": ["kubelet", "balancer"], "runtime": "simulated"}
    return yaml.safe_dump(config | {"name": name})


def undeclared_paths(data_dir: Path, below: str = "") -> list[str]:
    """Return the paths in a data directory that `state_inventory` does not declare."""
    return [path for path, entry in state_inventory.scan(data_dir, below) if entry is state_inventory.UNDECLARED]
