"""Pods on two machines reach each other by IP address, Service, DNS name and node port.

The machines share a link, or are connected through a router with dual-stack addresses.
"""

import json
import os
import re
import subprocess

import pytest

from kubus.api.addresses import Address
from tests.containers.e2e.machine_pods import PODS
from tests.containers.faults.machines import Machines
from tests.support.polling import eventually

CONFIG = """
name: two-machines
apiserver: {port: 6443}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager, kubelet, proxy], address: 10.77.0.1, taints: []}
  w1: {roles: [kubelet, proxy], address: 10.77.0.2}
"""
DUAL_STACK = "network: {pod_cidr: '10.244.0.0/16,fd00:10:244::/56', service_cidr: '10.96.0.0/16,fd00:10:96::/112'}\n"

POLICIES = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: from-m1}
spec: {podSelector: {matchLabels: {node: w1}}, ingress: [{from: [{podSelector: {matchLabels: {node: m1}}}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: from-nobody}
spec: {podSelector: {matchLabels: {node: m1}}}
"""

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]


@pytest.fixture(params=[False, True], ids=["one-link", "routed"])
def machines(request):
    found = Machines(CONFIG + (DUAL_STACK if request.param else ""), ("m1", "w1"), is_routed=request.param)
    try:
        found.up()
        yield found
    finally:
        found.purge()
        look = ["sh", "-c", "ip route; ip -6 route; ip address"]
        left = [subprocess.check_output(machine.inside(look), text=True) for machine in found.machines.values()]
        found.forget()
    assert not re.findall(r"10\.244\.|10\.96\.|fd00:10:", "".join(left))


def kubectl(machines: Machines, *words: str, text: str = "") -> str:
    master = machines["m1"]
    environment = os.environ | {"KUBECONFIG": str(master.data_dir / "kubeconfig")}
    done = subprocess.run(
        master.inside(["kubectl", *words]), input=text, capture_output=True, text=True, env=environment, timeout=60
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_pods_of_two_machines_reach_each_other(machines):
    kubectl(machines, "apply", "-f", "-", text="".join(PODS.format(node=node) for node in ("m1", "w1")))
    kubectl(machines, "wait", "pod", "-l", "app=web", "--for=condition=Ready", "--timeout=55s")
    pods = {pod["metadata"]["name"]: pod for pod in json.loads(kubectl(machines, "get", "pods", "-o", "json"))["items"]}
    found = json.loads(kubectl(machines, "get", "services", "-o", "json"))["items"]
    services = {service["metadata"]["name"]: service["spec"] for service in found}

    def fetched(source: str, url: str) -> str:
        return kubectl(machines, "exec", f"on-{source}", "--", "wget", "-T", "5", "-qO-", url).strip()

    def check(source: str, target: str) -> None:
        own, other = machines[source].address, machines[target].address
        service, ips = services[f"at-{target}"], [ip["ip"] for ip in pods[f"on-{target}"]["status"]["podIPs"]]
        assert len(ips) == len(service["clusterIPs"]) == (2 if machines.is_routed else 1)
        port = service["ports"][0]["nodePort"]
        urls = {
            "name of the Service": f"http://at-{target}",
            "node port, at the pod's node": f"http://{other}:{port}",
            "node port, at the other node": f"http://{own}:{port}",
            **{f"address {ip}": f"http://{Address(ip, 8080)}" for ip in ips},
            **{f"address {ip} of the Service": f"http://{Address(ip, 80)}" for ip in service["clusterIPs"]},
        }
        for way, url in urls.items():
            eventually(lambda url=url: fetched(source, url) == target, f"{source} reaches {target} by {way}", 20)

    check("m1", "w1")
    check("w1", "m1")

    # What a machine that stopped has left is not in its own way.
    machines["w1"].down()
    machines["w1"].wait_up(machines["w1"].start())
    check("w1", "m1")

    # A policy knows the other machine's pods by their addresses.
    kubectl(machines, "apply", "-f", "-", text=POLICIES)

    def is_closed() -> bool:
        command = "wget -T 2 -qO- http://at-m1 || echo nothing"
        return kubectl(machines, "exec", "on-w1", "--", "sh", "-c", command).strip() == "nothing"

    eventually(is_closed, "nobody reaches m1", 20)
    assert fetched("m1", "http://at-w1") == "w1"
