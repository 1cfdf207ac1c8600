"""In the default cluster, a LoadBalancer Service is reachable at the node's address."""

import pytest

from kubus.api.machine.network import loopback_label
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.pages import ROOT
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(60)]

PORT = 18091
SERVED = f"""
apiVersion: v1
kind: Pod
metadata: {{name: balanced, labels: {{app: balanced}}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: it
      image: kubus.local/toolbox
      command: [sh, -c, "echo here > /www/index.html; exec httpd -f -p 80 -h /www"]
---
apiVersion: v1
kind: Service
metadata: {{name: balanced}}
spec:
  type: LoadBalancer
  allocateLoadBalancerNodePorts: false
  selector: {{app: balanced}}
  ports: [{{port: {PORT}, targetPort: 80}}]
"""


def test_load_balancer_is_reachable_at_its_address(real_cluster: Cluster):
    def answer(*where: str) -> str:
        return real_cluster.run(*where, "wget", "-qO-", f"http://{NODE_ADDRESS}:{PORT}/", status=None).stdout

    real_cluster.apply(SERVED)
    try:
        words = ("service/balanced", "--for=jsonpath={.status.loadBalancer.ingress[0].ip}=" + NODE_ADDRESS)
        real_cluster.kubectl("wait", *words, "--timeout=20s")
        eventually(lambda: answer("timeout", "2", "busybox") == "here\n", "the machine reaches it")
        assert answer("kubectl", "exec", "balanced", "--") == "here\n"
        real_cluster.kubectl("patch", "service/balanced", "--patch", '{"spec": {"type": "ClusterIP"}}')
        eventually(lambda: answer("timeout", "2", "busybox") == "", "it is no longer there")
    finally:
        real_cluster.kubectl("delete", "pod/balanced", "service/balanced")


@pytest.mark.timeout(240)
def test_later_services_and_an_ingress_on_port_80_get_their_own_addresses():
    """The machine has only 127.0.0.1 and another cluster's address. The first Service is the last in the alphabet."""

    def wait_for_page(address: str, text: str) -> None:
        curl = ("curl", "-s", "--noproxy", "*", "-m", "2", f"http://{address}/")
        eventually(lambda: cluster.run(*curl, status=None).stdout.strip() == text, f"{address} serves {text}", 60)

    def address_of(*words: str) -> str:
        return eventually(lambda: cluster.get(*words)["status"]["loadBalancer"]["ingress"][0]["ip"], "an address", 60)

    need_real()
    cluster = Cluster(real=True, config=(ROOT / "configs" / "single.yaml").read_text())
    try:
        cluster.run("ip", "address", "flush", "to", NODE_ADDRESS)
        cluster.run("ip", "address", "add", "10.97.0.10/32", "dev", "lo", "label", loopback_label("0123abcd"))
        cluster.up()
        assert "10.97.0.10" not in cluster.kubectl("get", "nodes", "-ojsonpath={..addresses}")
        for name in ("zebra", "ant"):
            cluster.apply(SERVED.replace("balanced", name).replace("here", name).replace(str(PORT), "80"))
            wait_for_page(address_of("service", name), name)
        cluster.kubectl("create", "ingress", "site", "--default-backend=ant:80")
        wait_for_page(address_of("ingress", "site"), "ant")
        selector = "--field-selector=reason=PortInUse"
        eventually(lambda: address_of("ingress", "site") in cluster.kubectl("get", "events", selector), "an Event")
        for address in (address_of("service", "zebra"), "127.0.0.1"):
            wait_for_page(address, "zebra")
    finally:
        cluster.purge()
        cluster.forget()
