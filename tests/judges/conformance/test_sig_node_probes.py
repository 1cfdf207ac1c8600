"""sig-node: probes of every kind; a container is restarted exactly when its liveness probe fails."""

import sys
from datetime import datetime

import pytest

from tests.judges.conformance.pods import (
    Space,
    condition_of,
    container,
    pod,
    restarts,
    status_of,
    stoppable,
    with_volumes,
)

pytestmark = [pytest.mark.real, pytest.mark.timeout(120)]

PROBED = 4  # times that a probe is seen before its verdict is looked at
OFTEN = {"periodSeconds": 1, "timeoutSeconds": 5}
WEB = """
    echo ok > /tmp/healthz; httpd -p 8080 -h /tmp
    seen=0
    while sleep 0.2; do  # how many connections the kernel has accepted
        now=$(grep ^Tcp: /proc/net/snmp | tail -n 1 | cut -d' ' -f7)
        while [ $seen -lt $now ]; do echo probed; seen=$((seen + 1)); done
    done"""
WEB_THAT_FAILS = "httpd -f -p 8080 -h /tmp"  # has no /healthz
ECHO = "echo probed > /proc/1/fd/1; "  # writes to the log of the probed container

# Speaks the health protocol of gRPC: whichever method is called, the answer is SERVING.
GRPC_SERVER = """
import concurrent.futures, grpc, os, signal
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
class Health(grpc.GenericRpcHandler):
    def service(self, call):
        print("probed", call.method, flush=True)
        return grpc.unary_unary_rpc_method_handler(lambda request, context: bytes([8, 1]))
server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), handlers=[Health()])
server.add_insecure_port("0.0.0.0:5000")
server.start()
server.wait_for_termination()
"""


def probed(command: str, kind: str = "livenessProbe", **probe) -> dict:
    made = container(stoppable(command), **{kind: OFTEN | probe})
    return pod(made, restartPolicy="Always", terminationGracePeriodSeconds=0)


def speaking_grpc(port: int) -> dict:
    """A Pod that runs a gRPC health server with the host's Python. The probe starts once the server listens."""
    probes = {
        "startupProbe": OFTEN | {"grpc": {"port": 5000}, "failureThreshold": 60},
        "livenessProbe": OFTEN | {"grpc": {"port": port}, "failureThreshold": 1},
    }
    made, volumes = with_volumes(
        container(["chroot", "/host", sys.executable, "-c", GRPC_SERVER], **probes),
        {"/host": {"hostPath": {"path": "/"}}},
    )
    return pod(made, volumes=volumes, restartPolicy="Always")


NEVER_RESTARTED = {
    "Pod liveness probe, using http endpoint, failure": probed(WEB, httpGet={"path": "/healthz", "port": 8080}),
    "Pod liveness probe, using grpc call, success": speaking_grpc(5000),
    "Pod liveness probe, using local file, no restart": probed(
        "echo ok > /tmp/health; sleep 1000000", exec={"command": ["sh", "-c", ECHO + "cat /tmp/health"]}
    ),
    "Pod liveness probe, using tcp socket, no restart": probed(WEB, tcpSocket={"port": 8080}),
    "Pod readiness probe, failure": probed(
        "sleep 1000000", "readinessProbe", exec={"command": ["sh", "-c", ECHO + "false"]}
    ),
}
BECOMES_UNHEALTHY = {  # when the test deletes /tmp/healthz
    "Pod liveness probe, using http endpoint, restart": probed(WEB, httpGet={"path": "/healthz", "port": 8080}),
    "Pod liveness probe, using local file, restart": probed(
        "echo ok > /tmp/healthz; sleep 1000000", exec={"command": ["sh", "-c", ECHO + "cat /tmp/healthz"]}
    ),
}
RESTARTED = "Pod liveness probe, using grpc call, failure"
DELAYED, INITIAL_DELAY_S = "Pod readiness probe, with initial delay", 10


@pytest.fixture(scope="module")
def started(space: Space) -> dict[str, str]:
    pods = NEVER_RESTARTED | BECOMES_UNHEALTHY | {RESTARTED: speaking_grpc(2333)}
    pods[DELAYED] = probed(WEB, "readinessProbe", tcpSocket={"port": 8080}, initialDelaySeconds=INITIAL_DELAY_S)
    return {name: space.start(made) for name, made in pods.items()}


@pytest.mark.parametrize("behaviour", NEVER_RESTARTED)
def test_a_container_that_is_not_restarted(behaviour: str, space: Space, started: dict[str, str]):
    name = started[behaviour]
    space.read_until(name, lambda text: text.count("probed") >= PROBED, f"it was probed {PROBED} times")
    is_ready = behaviour != "Pod readiness probe, failure"
    found = space.ready(name) if is_ready else space.when(name, lambda found: status_of(found)["started"], "it runs")
    assert restarts(found) == 0
    assert (status_of(found)["ready"], condition_of(found, "Ready")) == (is_ready, str(is_ready))


@pytest.mark.parametrize("behaviour", [RESTARTED])
def test_a_container_whose_liveness_probe_fails_is_restarted(behaviour: str, space: Space, started: dict[str, str]):
    space.when(started[behaviour], lambda found: restarts(found) >= 1, "it was restarted")


@pytest.mark.parametrize("behaviour", BECOMES_UNHEALTHY)
def test_container_is_restarted_once_it_becomes_unhealthy(behaviour: str, space: Space, started: dict[str, str]):
    name = started[behaviour]
    space.read_until(name, lambda text: text.count("probed") >= PROBED, f"it was probed {PROBED} times")
    assert restarts(space.ready(name)) == 0
    space.api.cluster.kubectl("-n", space.name, "exec", name, "--", "rm", "/tmp/healthz")
    space.when(name, lambda found: restarts(found) == 1, "it was restarted")


def test_pod_liveness_probe_using_http_endpoint_multiple_restarts_slow(space: Space):
    """Pod liveness probe, using http endpoint, multiple restarts (slow)"""
    probe = {"httpGet": {"path": "/healthz", "port": 8080}, "failureThreshold": 1, "initialDelaySeconds": 1}
    name = space.start(probed(WEB_THAT_FAILS, **probe))
    seen = [0]

    def grows(found: dict) -> bool:
        seen.append(restarts(found))
        return seen[-1] >= 5

    space.when(name, grows, "it was restarted five times", 120)
    assert seen == sorted(seen)


def test_pod_is_ready_only_after_the_initial_delay(space: Space, started: dict[str, str]):
    """Pod readiness probe, with initial delay"""
    found = space.ready(started[DELAYED], 60)
    (ready_at,) = (item["lastTransitionTime"] for item in found["status"]["conditions"] if item["type"] == "Ready")
    started_at = status_of(found)["state"]["running"]["startedAt"]
    assert (datetime.fromisoformat(ready_at) - datetime.fromisoformat(started_at)).total_seconds() >= INITIAL_DELAY_S
    assert restarts(found) == 0
