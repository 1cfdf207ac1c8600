"""Tests for the kubelet's Prometheus metrics."""

from pathlib import Path

from prometheus_client import CollectorRegistry
from prometheus_client.parser import text_string_to_metric_families

from kubus.actors.kubelet.stats.counters import NodeCounters, container_type
from kubus.actors.kubelet.stats.metrics import MetricsHandlers
from tests.actors.kubelet.node.world import World, scenario
from tests.actors.kubelet.sample_pods import container, pod


def scraped(world: World, path: str = "/metrics") -> dict[tuple[str, ...], float]:
    """Return the samples by name and the values of their labels."""
    assert world.node is not None
    reply = MetricsHandlers((CollectorRegistry(),), {"w1": world.node.metrics}).handlers_by_path()[path]("w1", "")
    assert (reply.status, reply.content_type.split(";")[0]) == (200, "text/plain")
    families = text_string_to_metric_families(reply.body.decode())
    return {(sample.name, *sample.labels.values()): sample.value for family in families for sample in family.samples}


def test_running_and_started_pods_are_counted(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        before = scraped(world)
        assert before["kubelet_node_name", "w1"] == 1
        assert before["kubelet_running_pods",] == before["kubelet_running_containers", "running"] == 0
        world.create(container("a"), container("b"), initContainers=[container("first")])
        await world.until(lambda: world.ready())
        now = scraped(world)
        assert (now["kubelet_running_pods",], now["kubelet_running_containers", "running"]) == (1, 2)
        assert now["kubelet_running_containers", "exited"] == 1
        assert now["kubelet_started_pods_total",] == 1
        assert now["kubelet_started_pods_errors_total",] == 0
        assert now["kubelet_started_containers_total", "container"] == 2
        assert now["kubelet_started_containers_total", "init_container"] == 1
        assert now["kubelet_pod_start_duration_seconds_count",] == 1
        assert now["kubelet_pod_start_duration_seconds_bucket", "0.5"] == 1
        world.api.request_deletion("p", 5)
        await world.until(lambda: world.api.pod("p") is None)
        after = scraped(world)
        assert after["kubelet_running_pods",] == after["kubelet_running_containers", "running"] == 0
        assert after["kubelet_started_pods_total",] == 1
        assert scraped(world, "/metrics/probes") == {}

    scenario(tmp_path, play)


def test_adopted_pod_is_not_counted_as_started(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create()
        await world.until(lambda: world.ready())
        await world.kill()
        await world.start()
        await world.until(lambda: scraped(world)["kubelet_running_pods",] == 1)
        now = scraped(world)
        assert now["kubelet_started_pods_total",] == now["kubelet_pod_start_duration_seconds_count",] == 0

    scenario(tmp_path, play)


def test_a_start_that_fails_is_counted_by_its_reason(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(rules={"start-error": "no such file"})
        failed = ("kubelet_started_containers_errors_total", "RunContainerError", "container")
        await world.until(lambda: scraped(world).get(failed, 0) == 2)
        # As in Kubernetes, the first failure moves the Pod to the Running phase, which counts as its only start.
        assert world.status()["phase"] == "Running"
        assert scraped(world)["kubelet_pod_start_duration_seconds_count",] == 1

    scenario(tmp_path, play)


def test_container_type_label_matches_the_pod_spec() -> None:
    made = pod(container("c"), initContainers=[container("i")], ephemeralContainers=[container("e")])
    kinds = {name: container_type(made, name) for name in "cie"}
    assert kinds == {"c": "container", "i": "init_container", "e": "ephemeral_container"}


def test_a_start_of_an_hour_and_more_is_counted() -> None:
    counts = NodeCounters()
    for seconds in (0.5, 0.6, 4000):
        counts.pod_starts.observe(seconds)
    assert (counts.pod_starts.buckets[:2], counts.pod_starts.buckets[-1]) == ([1, 1], 1)
    assert counts.pod_starts.total == 4001.1


def test_each_exit_is_counted_once_by_its_code_and_reason(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.create(container("a"), container("b"), rules={"exit-code": "139"}, restartPolicy="Never")
        world.create(name="init", initContainers=[container("first")])
        await world.until(lambda: world.status().get("phase") == "Failed" and world.ready("init"))
        world.api.request_deletion("p", 5)
        await world.until(lambda: world.api.pod("p") is None)
        exits = {key[1:]: n for key, n in scraped(world).items() if key[0] == "kubelet_terminated_containers_total"}
        assert exits == {("container", "139", "Error"): 2, ("init_container", "0", "Completed"): 1}

    scenario(tmp_path, play)


def test_starts_of_pods_with_a_user_namespace_are_counted(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        fails = {"rules": {"start-error": "no such file"}, "restartPolicy": "Never"}
        world.create(name="works", hostUsers=False)
        world.create(container("a"), container("b"), name="fails", hostUsers=False, **fails)
        world.create(name="plain", **fails)
        await world.until(lambda: all(world.status(name).get("phase") == "Failed" for name in ("fails", "plain")))
        now = scraped(world)
        assert now["kubelet_started_user_namespaced_pods_total",] == 2
        assert now["kubelet_started_user_namespaced_pods_errors_total",] == 1

    scenario(tmp_path, play)
