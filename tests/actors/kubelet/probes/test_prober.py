"""Tests for running probes, and for their Events and metrics."""

import asyncio
import socket
from collections.abc import Sequence
from typing import Any

import grpc
import grpc.aio
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from prometheus_client import CollectorRegistry, generate_latest

from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth
from kubus.actors.kubelet.probes.checks import ProbeResult, ProbeTarget, run_probe_handler
from kubus.actors.kubelet.probes.prober import Prober
from kubus.actors.kubelet.runtime.runtime import ExecTimeoutError, RuntimeRejectedError, RuntimeUnreachableError
from kubus.actors.kubelet.stats.metrics import ProbeMetrics
from kubus.api import features
from tests.actors.kubelet.sample_pods import container, instance, pod, runtime, sandbox
from tests.simulated.faults.virtual_time import VirtualClock, run

# The request of grpc.health.v1, as Google's own library writes it.
_FILE = descriptor_pb2.FileDescriptorProto(name="health_of_tests.proto", package="health_of_tests", syntax="proto3")
_MESSAGE = _FILE.message_type.add(name="HealthCheckRequest")
_MESSAGE.field.add(
    name="service",
    number=1,
    type=descriptor_pb2.FieldDescriptorProto.TYPE_STRING,
    label=descriptor_pb2.FieldDescriptorProto.LABEL_OPTIONAL,
)


def health_request(service: str) -> bytes:
    known = message_factory.GetMessages([_FILE], pool=descriptor_pool.DescriptorPool())
    message = known["health_of_tests.HealthCheckRequest"](service=service)
    return bytes(message.SerializeToString())


PASSED, FAILED = ProbeResult(True), ProbeResult(False, "sick")
NOBODY = ProbeResult(False, "containerd is unreachable", is_known=False)
EXEC = {"exec": {"command": ["true"]}, "periodSeconds": 1, "failureThreshold": 2}


def probed(outcomes: Sequence[ProbeResult], **probes: Any) -> tuple[ProbeHealth, list[str]]:
    """Return a container's health and the recorded Events after its probes return these outcomes."""
    events: list[str] = []

    async def main() -> ProbeHealth:
        answers, checked = iter(outcomes), asyncio.Event()

        async def check(*_: Any) -> ProbeResult:
            answer = next(answers, None)
            if answer is None:
                checked.set()
                await asyncio.Event().wait()
            assert answer is not None
            return answer

        clock = VirtualClock(asyncio.get_running_loop())
        prober = Prober(
            check, lambda uid: None, lambda pod, name, reason, text, _: events.append(f"{name}: {text}"), clock
        )
        web = container("web", **probes)
        made = pod(web)
        prober.sync_pod_probes(made, runtime(instance(web)))
        await checked.wait()
        health = prober.health_by_container(made["metadata"]["uid"])["web-0"]
        prober.forget(made["metadata"]["uid"])
        return health

    return run(main()), events


def test_results_are_counted_while_the_pod_exists() -> None:
    async def main() -> None:
        answers, done = iter([PASSED, FAILED, NOBODY, PASSED]), asyncio.Event()

        async def check(*_: Any) -> ProbeResult:
            answer = next(answers, None)
            if answer is None:
                done.set()
                await asyncio.Event().wait()
            assert answer is not None
            return answer

        prober = Prober(check, lambda uid: None, lambda *_: None, VirtualClock(asyncio.get_running_loop()))
        web = container("web", readinessProbe=EXEC)
        made = pod(web)
        uid, name = made["metadata"]["uid"], made["metadata"]["name"]
        assert "{" not in shown(prober)
        prober.sync_pod_probes(made, runtime(instance(web)))
        await done.wait()
        where = f'container="web",namespace="default",pod="{name}",pod_uid="{uid}",probe_type="Readiness"'
        lines = [line for line in shown(prober).splitlines() if line.startswith("prober_probe_total")]
        assert sorted(lines) == [
            f'prober_probe_total{{{where},result="failed"}} 1.0',
            f'prober_probe_total{{{where},result="successful"}} 2.0',
            f'prober_probe_total{{{where},result="unknown"}} 1.0',
        ]
        took = f'prober_probe_duration_seconds_count{{container="web",namespace="default",pod="{name}"'
        assert f'{took},probe_type="Readiness"}} 3.0' in shown(prober)
        prober.forget(uid)
        assert "{" not in shown(prober)

    run(main())


def shown(prober: Prober) -> str:
    registry = CollectorRegistry()
    registry.register(ProbeMetrics(prober))
    return generate_latest(registry).decode()


def test_probe_warning_emits_an_event() -> None:
    health, events = probed([ProbeResult(True, "Probe terminated redirects")], readinessProbe=EXEC)
    assert (health.ready, events) == (True, ["web: Readiness probe warning: Probe terminated redirects"])


def test_each_probe_failure_emits_an_event() -> None:
    health, events = probed([FAILED, PASSED, FAILED], livenessProbe=EXEC)
    assert (health.failed, events) == ("", ["web: Liveness probe failed: sick"] * 2)


@pytest.mark.parametrize("kind", ["livenessProbe", "readinessProbe"])
def test_unreachable_runtime_does_not_change_container_health(kind: str) -> None:
    health, events = probed([PASSED, NOBODY, NOBODY, NOBODY, FAILED, NOBODY], **{kind: EXEC})
    assert (health.failed, health.ready) == ("", True)
    word = kind.removesuffix("Probe").capitalize()
    assert events.count(f"web: {word} probe errored and resulted in unknown state: containerd is unreachable") == 4


@pytest.mark.parametrize(
    ("fault", "is_known"),
    [
        (RuntimeUnreachableError("away"), False),
        (ExecTimeoutError("slow"), True),
        (RuntimeRejectedError("no such command"), False),
    ],
)
def test_exec_probe_maps_runtime_errors_to_results(fault: Exception, is_known: bool) -> None:
    class Driver:
        async def exec_sync(self, *_: Any) -> Any:
            raise fault

    target = ProbeTarget("web-0", container("web"), ())
    outcome = asyncio.run(run_probe_handler(Driver(), target, {"exec": {"command": ["x"]}}, 1.0))  # type: ignore[arg-type]
    assert (outcome.passed, outcome.is_known) == (False, is_known)


class FakeCheck:
    """A fake check that records its calls, and returns scripted results or hangs."""

    def __init__(self, **answers: ProbeResult | None):
        self.answers = answers
        self.targets: list[ProbeTarget] = []

    async def check(self, target: ProbeTarget, handler: dict[str, Any], timeout_s: float) -> ProbeResult:
        self.targets.append(target)
        answer = self.answers[handler["exec"]["command"][0]]
        if answer is None:
            await asyncio.Event().wait()
        assert answer is not None
        return answer

    def prober(self, **how: Any) -> Prober:
        clock = VirtualClock(asyncio.get_running_loop())
        return Prober(self.check, lambda uid: None, lambda *_: None, clock, **how)


def exec_probe(name: str, **fields: Any) -> dict[str, Any]:
    return {"exec": {"command": [name]}, "periodSeconds": 1, **fields}


def test_slow_probe_does_not_overlap_with_its_next_run() -> None:
    async def main() -> None:
        fake = FakeCheck(hangs=None)
        web = container("web", livenessProbe=exec_probe("hangs", timeoutSeconds=3600))
        prober = fake.prober()
        prober.sync_pod_probes(pod(web), runtime(instance(web)))
        await asyncio.sleep(60)
        assert len(fake.targets) == 1
        prober.forget("u1")

    run(main())


def test_terminating_pod_runs_readiness_but_not_liveness_probes() -> None:
    async def main() -> None:
        fake = FakeCheck(lives=PASSED, ready=PASSED)
        web = container(
            "web", livenessProbe=exec_probe("lives"), readinessProbe=exec_probe("ready", failureThreshold=1)
        )
        prober = fake.prober()
        prober.sync_pod_probes(pod(web), runtime(instance(web)))
        await asyncio.sleep(3)
        assert prober.health_by_container("u1")["web-0"].ready
        prober.stop_liveness_and_startup("u1", runtime(instance(web)))
        fake.answers.update(lives=FAILED, ready=FAILED)
        await asyncio.sleep(60)
        health = prober.health_by_container("u1")["web-0"]
        assert (health.ready, health.failed) == (False, "")
        prober.stop_liveness_and_startup("u1", runtime(instance(web, "exited")))
        fake.targets.clear()
        await asyncio.sleep(60)
        assert fake.targets == []
        assert not prober.health_by_container("u1")["web-0"].ready
        prober.forget("u1")

    run(main())


def test_host_network_pod_is_probed_at_the_node_address() -> None:
    async def main() -> None:
        fake = FakeCheck(ready=PASSED)
        web = container("web", readinessProbe=exec_probe("ready"))
        prober = fake.prober(host_ips=("192.0.2.1",))
        prober.sync_pod_probes(pod(web, hostNetwork=True), runtime(instance(web), sandboxes=(sandbox(ips=()),)))
        await asyncio.sleep(2)
        assert {tuple(target.ips) for target in fake.targets} == {("192.0.2.1",)}
        prober.forget("u1")

    run(main())


@pytest.mark.parametrize("service", ["", "web", "s" * 127, "s" * 300])
def test_grpc_probe_sends_its_service_name_and_ignores_proxies(service: str, monkeypatch: pytest.MonkeyPatch) -> None:
    proxy = socket.socket()
    proxy.bind(("127.0.0.1", 0))  # and does not listen
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
    expected = health_request(service)

    class ProbeHealth(grpc.GenericRpcHandler):
        def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
            return grpc.unary_unary_rpc_method_handler(lambda request, _: b"\x08\x01" if request == expected else b"")

    async def main() -> ProbeResult:
        server = grpc.aio.server(handlers=[ProbeHealth()])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        try:
            target = ProbeTarget("web-0", container("web"), ("127.0.0.1",))
            return await run_probe_handler(None, target, {"grpc": {"port": port, "service": service}}, 5.0)  # type: ignore[arg-type]
        finally:
            await server.stop(None)

    with proxy:
        assert asyncio.run(main()) == PASSED


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (b"\x08\x02", 'service unhealthy (responded with "NOT_SERVING")'),
        (b"", 'service unhealthy (responded with "UNKNOWN")'),
        (None, "error: this server does not implement the grpc health protocol (grpc.health.v1.Health): "),
    ],
)
def test_unhealthy_grpc_server_fails_the_probe(answer: bytes | None, expected: str) -> None:
    class ProbeHealth(grpc.GenericRpcHandler):
        def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
            return None if answer is None else grpc.unary_unary_rpc_method_handler(lambda request, _: answer)

    async def main() -> ProbeResult:
        server = grpc.aio.server(handlers=[ProbeHealth()])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        try:
            target = ProbeTarget("web-0", container("web"), ("127.0.0.1",))
            return await run_probe_handler(None, target, {"grpc": {"port": port}}, 5.0)  # type: ignore[arg-type]
        finally:
            await server.stop(None)

    outcome = asyncio.run(main())
    assert not outcome.passed and outcome.message.startswith(expected)


@pytest.mark.parametrize(("version", "stays_ready"), [("1.34", False), ("1.35", True)])
def test_readiness_after_a_kubelet_restart(version: str, stays_ready: bool) -> None:
    async def main() -> None:
        clock = VirtualClock(asyncio.get_running_loop())
        prober = Prober(lambda *_: asyncio.Event().wait(), lambda uid: None, lambda *_: None, clock)
        web = container("web", readinessProbe=EXEC, startupProbe=EXEC)
        status = {"name": "web", "containerID": "containerd://web-0", "started": True, "ready": True}
        running = pod(web) | {"status": {"containerStatuses": [status]}}
        with features.using(features.FeatureSet(version)):
            prober.sync_pod_probes(running, runtime(instance(web)))
        health = prober.health_by_container(running["metadata"]["uid"])["web-0"]
        assert (health.started, health.ready) == (True, stays_ready)
        prober.forget(running["metadata"]["uid"])

    run(main())
