"""A network namespace that stands for another host, and a Pod that is published in every way."""

import contextlib
import subprocess
from collections.abc import Iterator

MACHINE_ADDRESS = "198.51.100.1"  # on the link to the other host
WEB_PORTS = (7000, 7001, 30080)  # the host port, the load balancer's port and the node port
WEB = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: a
    image: kubus.local/toolbox
    command: [httpd, -f, -h, /www]
    ports: [{containerPort: 80, hostPort: 7000}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 7001, targetPort: 80, nodePort: 30080}]}
"""
# Prints the addresses that accept a connection.
CONNECT = """
import socket, sys
for address in sys.argv[1:]:
    client, (host, port) = socket.socket(), address.split(":")
    client.settimeout(0.5)
    if client.connect_ex((host, int(port))) == 0:
        print(address)
"""


@contextlib.contextmanager
def other_host(namespace: str) -> Iterator[list[str]]:
    """Yield the prefix of a command on a host whose default route leads through the network namespace `namespace`."""
    other = f"{namespace}-other"
    subprocess.run(["ip", "netns", "add", other], check=True)
    try:
        for where, line in (
            (namespace, f"link add to-other type veth peer name eth0 netns {other}"),
            (namespace, f"address add {MACHINE_ADDRESS}/24 dev to-other"),
            (namespace, "link set to-other up"),
            (other, "address add 198.51.100.2/24 dev eth0"),
            (other, "link set eth0 up"),
            (other, f"route add default via {MACHINE_ADDRESS}"),
        ):
            subprocess.run(["ip", "-n", where, *line.split()], check=True)
        yield ["ip", "netns", "exec", other]
    finally:
        subprocess.run(["ip", "netns", "del", other], check=True)
