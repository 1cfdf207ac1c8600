"""Compares exec and attach in Kubus with kube-apiserver in front of the kubelet of Kubernetes."""

import asyncio
import json
import re
import ssl

import pytest

from tests.judges.differential import intended
from tests.judges.differential.node import kubelets, streams
from tests.judges.differential.node.kubelets import REFERENCE_NODE, Nodes
from tests.judges.differential.node.streams import Case, Target
from tests.judges.differential.reference import Reference, entered
from tests.support.polling import eventually
from tests.support.report import excuse

pytestmark = pytest.mark.long

PODS = "/api/v1/namespaces/default/pods"
# Kubus' API server reaches the first two Pods, and kube-apiserver the last.
NODE_BY_POD = {"kubus": "node-kubus", "external": REFERENCE_NODE, "reference": REFERENCE_NODE}
# The differences that remain. tests/judges/results/known_differences.csv describes them.
KNOWN = re.compile(
    r"SPDY/3.1 offer= .* code is 101, not 400|websocket offer=v[23]\.channel\.k8s\.io .* code is 101, not 403"
    r"|websocket offer=v5\S+ requested=(|tty|stderr,tty) .* code is 400, not 101"
    r"|kubus attach .*unconnected\): (ended is|status is '(Success)?', not '(Success)?')"
)
MAX_RETRIED_CASES = 10  # an attach races with the container's output, and a resize with the start of a command


def build_pod(nodes: Nodes, name: str) -> dict:
    spec = {"nodeName": NODE_BY_POD[name], "containers": streams.CONTAINERS, "terminationGracePeriodSeconds": 0}
    spec["volumes"] = [{"name": "records", "hostPath": {"path": str(nodes.directory / name), "type": "FileOrCreate"}}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


@pytest.fixture(scope="module")
def nodes():
    with kubelets.started() as running:
        for name in NODE_BY_POD:
            eventually(lambda name=name: running.api.json("POST", PODS, build_pod(running, name)), "the Pod")
        running.cluster.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=120s")
        yield running


@pytest.fixture(scope="module")
def targets(nodes):
    """kube-apiserver gets copies of the Node and the Pod, which are all that it needs to find the kubelet."""
    client = nodes.cluster.data_dir / "pki/apiserver-kubelet-client"
    flags = [f"--kubelet-client-certificate={client}.crt", f"--kubelet-client-key={client}.key"]
    flags += ["--kubelet-preferred-address-types=InternalIP", "--disable-admission-plugins=ServiceAccount"]
    with Reference(namespace=nodes.api.namespace, flags={"kube-apiserver": flags}) as reference:
        node = nodes.api.json("GET", f"/api/v1/nodes/{REFERENCE_NODE}") | {"metadata": {"name": REFERENCE_NODE}}
        create = ("kubectl", f"--kubeconfig={reference.kubeconfig}", "create", "--validate=false", "-f-")
        nodes.cluster.run(*create, stdin=json.dumps(node) + json.dumps(build_pod(nodes, "reference")))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        token = {"Authorization": f"Bearer {reference.token}"}
        yield [
            Target(("127.0.0.1", reference.port), tls, "reference", nodes.directory / "reference", token),
            *(Target(nodes.api.address, nodes.api.tls, name, nodes.directory / name) for name in ("kubus", "external")),
        ]


async def observe(targets: list[Target], cases: list[Case]) -> list[dict[Case, dict]]:
    """SPDY passes to an external kubelet unread, so the opened streams make no difference there."""
    relayed = [case for case in cases if case.transport != streams.SPDY or case.requested == case.opened]
    return await asyncio.gather(*(streams.run(each, relayed if each.pod == "external" else cases) for each in targets))


def differences(nodes: Nodes, targets: list[Target], cases: list[Case]) -> dict[Case, list[str]]:
    with entered(nodes.api.namespace):
        reference, *others = asyncio.run(observe(targets, cases))
    found: dict[Case, list[str]] = {}
    for target, outcomes in zip(targets[1:], others, strict=True):
        for case, own in outcomes.items():
            expected = reference[case]
            for key in own | expected if own["code"] == expected["code"] else ["code"]:
                line = f"streams: {target.pod} {case}: {key} is {own.get(key)!r}, not {expected.get(key)!r}"
                if own.get(key) != expected.get(key) and not (KNOWN.search(line) or intended.match("node", line)):
                    found.setdefault(case, []).append(line)
    return found


@pytest.mark.parametrize("verb", ["exec", "attach"])
def test_an_ordinary_session_is_observed(nodes, targets, verb):
    """Without this, a broken client or script would make all sides agree."""
    names = ("stdin", "stdout", "stderr")
    cases = [
        Case(verb, "pipes", transport, streams.V4, names, names) for transport in (streams.SPDY, streams.WEBSOCKET)
    ]
    with entered(nodes.api.namespace):
        outcomes = [outcome for side in asyncio.run(observe(targets, cases)) for outcome in side.values()]
    seen = [(each["stdout"], each["stderr"], "received" in each["container"]) for each in outcomes]
    assert seen == [("OUT", "ERR", True)] * 6


@pytest.mark.timeout(600)
@pytest.mark.parametrize("verb", ["exec", "attach"])
def test_streams_agree(nodes, targets, verb):
    found = differences(nodes, targets, [case for case in streams.all_cases() if case.verb == verb])
    if 0 < len(found) <= MAX_RETRIED_CASES:
        excuse("retried sessions", [lines[0] for lines in found.values()], limit=MAX_RETRIED_CASES)
        found = differences(nodes, targets, list(found))
    assert not found, "\n".join(line for lines in found.values() for line in lines)
