"""Tests for component health checks through control sockets and leader Leases."""

from pathlib import Path

from kubus.actors.apiserver.monitoring.components import BusComponentHealthChecker
from kubus.actors.state.messages import StatusReply
from kubus.api.meta import rfc3339_micro
from kubus.bus import Directory, Unavailable
from kubus.runtime.messages import Health
from tests.actors.apiserver.api_harness import with_api

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
ACTORS = ("state@m1", "state@m2", "scheduler@m1", "controller-manager@m1")


class Answers:
    """A fake bus client with a response or an exception for each socket."""

    def __init__(self, **answers) -> None:
        self.answers = answers

    async def request(self, endpoint, request, *, timeout_s):
        name = Path(endpoint.removeprefix("ipc://")).name.partition("@")[0].replace("-", "_")
        answer = self.answers.get(f"{name}_{'m2' if '@m2' in endpoint else 'm1'}", self.answers.get(name))
        if isinstance(answer, Exception):
            raise answer
        return answer


def member(leader: str = "state@m1", alarms: tuple[str, ...] = ()) -> StatusReply:
    return StatusReply("state@m1", leader, 1, 0, 0, 0, 2, list(alarms))


def health_checker(api, tmp_path, actors=ACTORS, **answers) -> BusComponentHealthChecker:
    responses = {"state": member(), "scheduler": Health("serving"), "controller_manager": Health("serving")} | answers
    return BusComponentHealthChecker(
        Answers(**responses), Directory(tmp_path, actors), "apiserver@m1", api.state, api.cache, api.clock
    )


async def hold_lease(api, name: str, age_s: float, holder: str = "scheduler@m2") -> None:
    spec = {"holderIdentity": holder, "leaseDurationSeconds": 15, "renewTime": rfc3339_micro(api.clock.wall() - age_s)}
    await api.must("POST", LEASES, {"metadata": {"name": name}, "spec": spec})
    await api.server.barrier.wait_until_fresh()


def test_all_healthy_components_are_reported_so(tmp_path):
    @with_api()
    async def run(api):
        names = ["controller-manager", "etcd-0", "etcd-1", "scheduler"]
        assert await health_checker(api, tmp_path).checks() == [(name, "") for name in names]

    run()


def test_unhealthy_components_report_their_errors(tmp_path):
    @with_api()
    async def run(api):
        found = dict(
            await health_checker(
                api, tmp_path,
                state_m1=member(leader=""), state_m2=member(alarms=("NOSPACE",)),
                scheduler=Unavailable("gone"), controller_manager=Health("stopping"),
            ).checks()
        )  # fmt: skip
        assert found == {
            "controller-manager": "controller-manager@m1 is stopping",
            "etcd-0": "state@m1 has no leader",
            "etcd-1": "state@m2: alarms: NOSPACE",
            "scheduler": "scheduler@m1: gone",
        }

    run()


def test_leader_on_another_node_counts_as_healthy(tmp_path):
    @with_api()
    async def run(api):
        await hold_lease(api, "kube-scheduler", age_s=1)
        await hold_lease(api, "kube-controller-manager", age_s=60)
        found = dict(await health_checker(api, tmp_path, actors=("state@m1",)).checks())
        assert found["scheduler"] == ""
        assert "expired" in found["controller-manager"]
        assert dict(await health_checker(api, tmp_path, scheduler=Unavailable("gone")).checks())["scheduler"] == ""

    run()


def test_unresponsive_component_is_unhealthy_despite_its_own_lease(tmp_path):
    @with_api()
    async def run(api):
        await hold_lease(api, "kube-scheduler", age_s=1, holder="scheduler@m1")
        assert dict(await health_checker(api, tmp_path, scheduler=Unavailable("gone")).checks())["scheduler"] != ""

    run()


def test_external_etcd_is_reported_as_one_component(tmp_path):
    @with_api()
    async def run(api):
        assert ("etcd-0", "") in await health_checker(api, tmp_path, actors=()).checks()

    run()
