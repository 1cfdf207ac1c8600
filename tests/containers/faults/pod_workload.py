"""Pods for the tests of Pod faults, and their own view of the network and of each other."""

import math
import re
from collections.abc import Iterator
from contextlib import contextmanager

import kubus
from tests.support.cluster import Cluster
from tests.support.polling import eventually

SERVER = "mkdir /tmp/www; head -c 100000 /dev/urandom >/tmp/www/big; echo ok >/tmp/www/index.html; httpd -h /tmp/www"
TICKER = "while :; do echo >>/tmp/ticks; sleep 0.1; done"
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: APP, labels: {app: APP}}
spec:
  selector: {matchLabels: {app: APP}}
  template:
    metadata: {labels: {app: APP}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: kubus.local/toolbox:latest
        command: [sh, -c, 'trap exit TERM; SERVER; nc -ll -p 7 -e cat & TICKER']
        resources: {limits: {memory: 100Mi}}
        volumeMounts: [{name: tmp, mountPath: /tmp}]
      volumes: [{name: tmp, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: APP, labels: {app: APP}}
spec: {selector: {app: APP}, ports: [{name: http, port: 80}, {name: echo, port: 7}]}
""".replace("SERVER", SERVER).replace("TICKER", TICKER)
APPS = ("web", "db", "other")


class Workload:
    """One Pod for each of APPS, with an HTTP server, an echo server and a Service."""

    def __init__(self, cluster: Cluster, connection: kubus.Cluster) -> None:
        self.cluster, self.connection = cluster, connection

    def pod(self, app: str) -> dict:
        pods = self.connection.objects("pods", "default", label_selector=f"app={app}")
        (pod,) = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
        return pod

    def ip(self, app: str) -> str:
        return self.pod(app)["status"]["podIP"]

    def service_ip(self, app: str) -> str:
        return self.connection.get("services", app)["spec"]["clusterIP"]

    def shell(self, app: str, script: str) -> str:
        return self.cluster.kubectl("exec", self.pod(app)["metadata"]["name"], "--", "sh", "-c", script).strip()

    def reachable(self, app: str, *addresses: str, limit_s: float = 1) -> list[bool]:
        attempts = [
            f"timeout {limit_s} wget -qO- http://{address} >/dev/null && echo ={address}= &" for address in addresses
        ]
        output = self.shell(app, f"{' '.join(attempts)} wait")
        return [f"={address}=" in output for address in addresses]

    def lost_percent(self, app: str, address: str, count: int = 200) -> int:
        output = self.shell(app, f"ping -q -c {count} -i 0.005 -W 1 {address} || true")
        return int(re.findall(r"(\d+)% packet loss", output)[0])

    def round_trip_ms(self, app: str, address: str, size: int = 56) -> float:
        """Return the shortest of some round trips, or infinity."""
        output = self.shell(app, f"ping -q -c 3 -i 0.05 -s {size} -W 2 {address} || true")
        return min(map(float, re.findall(r"min/avg/max = ([\d.]+)", output)), default=math.inf)

    def ticks(self, app: str) -> int:
        """Return how often the container's loop has run, which also works while it is frozen."""
        uid = self.pod(app)["metadata"]["uid"]
        (path,) = self.cluster.data_dir.glob(f"nodes/*/pods/{uid}/volumes/*/tmp/ticks")
        return path.stat().st_size

    def wait_until_connected(self) -> None:
        addresses = [self.service_ip(app) for app in APPS]
        eventually(lambda: all(self.reachable("web", *addresses, limit_s=5)), "the Services are reachable", 60)


@contextmanager
def deployed(cluster: Cluster) -> Iterator[Workload]:
    cluster.apply("---".join(DEPLOYMENT.replace("APP", app) for app in APPS))
    try:
        with kubus.connect(cluster.data_dir) as connection:
            workload = Workload(cluster, connection)
            eventually(
                lambda: all(workload.pod(app)["status"]["phase"] == "Running" for app in APPS),
                "Pods run",
                90,
                retry_on=(ValueError,),
            )
            workload.wait_until_connected()
            yield workload
    finally:
        cluster.kubectl("delete", "deployments,services,pods", "-l", f"app in ({','.join(APPS)})")
