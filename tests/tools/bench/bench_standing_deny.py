"""Checks a deny-all policy while Pods start: python -m tests.tools.bench.bench_standing_deny [PODS]

Needs root. On two workers, 1,000 Pods start and immediately send UDP and TCP traffic to a listening Pod. A policy
denies all traffic for most of them, so none of theirs may arrive. The others are a control group, whose traffic must
arrive. Both groups reuse the same addresses.
"""

import json
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.tools.bench.bench_network import CONFIG, network_of

PODS = 1_000
AT_ONCE, FREE = 50, 5  # pods of a round that are denied everything, and that are not
UDP_PORT, TCP_PORT = 69, 7000
LIMIT_S = 120  # for a round, on a busy machine

SPACES = """
apiVersion: v1
kind: Namespace
metadata: {name: denied}
---
apiVersion: v1
kind: Namespace
metadata: {name: free}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny, namespace: denied}
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}
---
apiVersion: v1
kind: Pod
metadata: {name: listener}
spec:
  nodeName: w1
  terminationGracePeriodSeconds: 0
  containers: [{name: c, image: kubus.local/toolbox, command: [sleep, "86400"]}]
"""
# Prints how it was reached, and by whom, for everything that comes.
LISTENER = f"""
import os, socket, threading
datagrams = socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(("", {UDP_PORT}))
connections = socket.create_server(("", {TCP_PORT}), backlog=1000)
def say(way, who):
    os.write(1, way + b" " + who + os.linesep.encode())  # at once: threads may say something at the same time
def accept():
    while True:
        connection, (address, _) = connections.accept()
        with connection, connection.makefile("rb") as said:
            say(b"tcp", said.readline().strip() or address.encode())
threading.Thread(target=accept, daemon=True).start()
while True:
    say(b"udp", datagrams.recv(1000)[2:].split(bytes(1))[0])
"""
# tftp's first datagram has the name of the file, which is the pod's here, and is sent anew after 50 ms and later.
SENDER = """
for i in 1 2 3 4 5; do
  timeout 1 tftp -g -l /dev/null -r $HOSTNAME {ip} {udp} &
  echo $HOSTNAME | nc -w 1 {ip} {tcp} &
  usleep 20000
done >/dev/null 2>&1
wait
"""

Object = dict[str, Any]


def pod(space: str, number: int, ip: str) -> Object:
    command = SENDER.format(ip=ip, udp=UDP_PORT, tcp=TCP_PORT)
    spec = {
        "nodeName": ("w1", "w2")[number % 2],
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "c", "image": "kubus.local/toolbox", "command": ["sh", "-c", command]}],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"{space}-{number}", "namespace": space},
        "spec": spec,
    }


def run_round(cluster: Cluster, pods: list[Object]) -> None:
    """Start pods, and remove them when all have sent what they had."""
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
    for space in {each["metadata"]["namespace"] for each in pods}:
        has_ended = ("--for=jsonpath={.status.phase}=Succeeded", f"--timeout={LIMIT_S}s")
        cluster.kubectl("-n", space, "wait", "pod", "--all", *has_ended, limit_s=LIMIT_S)
        cluster.kubectl("-n", space, "delete", "pod", "--all", limit_s=LIMIT_S)


def enforces(cluster: Cluster, node: str) -> bool:
    state = json.loads(cluster.kubus("call", f"proxy@{node}", "control.inspect").stdout)["state"]
    return state["synced"] and state["network_policies"] == 1


@contextmanager
def listening(cluster: Cluster) -> Iterator[Counter[tuple[str, str]]]:
    """Listen in the receiving Pod during the block, and count the senders of each namespace by protocol."""
    command = ["nsenter", f"--net={network_of(cluster, 'listener')}", sys.executable, "-c", LISTENER]
    received = Counter[tuple[str, str]]()
    with tempfile.TemporaryFile("w+") as output:
        with subprocess.Popen(command, stdout=output) as listener:
            try:
                yield received
            finally:
                listener.kill()
        output.seek(0)
        received.update((way, pod.partition("-")[0]) for way, pod in {tuple(line.split()) for line in output})


def measure(cluster: Cluster, count: int) -> bool:
    """Print the counts of senders, and return whether they match the policy."""
    cluster.apply(SPACES)
    cluster.kubectl("wait", "pod/listener", "--for=condition=Ready", "--timeout=60s")
    eventually(lambda: all(enforces(cluster, node) for node in ("w1", "w2")), "the policy is enforced")
    ip, begin, started = cluster.get("pod", "listener")["status"]["podIP"], time.perf_counter(), Counter[str]()
    with listening(cluster) as received:
        for first in range(0, count, AT_ONCE):
            numbers = {"denied": range(first, min(first + AT_ONCE, count)), "free": range(first, first + FREE)}
            run_round(cluster, [pod(space, number, ip) for space, found in numbers.items() for number in found])
            started.update({space: len(found) for space, found in numbers.items()})
    for space, pods in started.items():
        print(f"{pods} pods, {space}: heard by UDP {received['udp', space]}, by TCP {received['tcp', space]}")
    print(f"{started.total() / (time.perf_counter() - begin):.1f} pods/s, their ends included")
    return received == {(way, "free"): started["free"] for way in ("udp", "tcp")}


def main(count: int) -> int:
    cluster = Cluster(real=True, config=CONFIG)
    try:
        cluster.up()
        return 0 if measure(cluster, count) else 1
    finally:
        cluster.purge()
        cluster.forget()


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if len(sys.argv) > 1 else PODS))
