"""The cluster works while a minority of its masters has a fault, and stays calm if there is no better API server."""

import asyncio
import itertools
import math

import pytest

from kubus.actors.apiserver.storage.client import BusStateClient
from kubus.actors.state import messages as m
from kubus.api.client import ApiClient
from kubus.api.client.client_servers import endpoints_for
from kubus.api.messages import ApiRequest, ContactRequest
from kubus.bus import BusError, Refused, RemoteError
from kubus.bus.record import decode, encode
from kubus.client.api import QueueingApiClient
from kubus.cluster.up.readiness import ReadinessWaiter
from kubus.runtime.supervisor.events import HoldReleased
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.liveness.injector import inject_permanently
from kubus.simulation.liveness.plan import PermanentFault
from kubus.simulation.liveness.progress import ProgressCheck

pytestmark = pytest.mark.sweep

MEMBERS = ("state@m1", "state@m2", "state@m3")
FAULTS_OF_M2 = {
    "paused": PermanentFault("pause", "m2"),
    "split from the other masters": PermanentFault("partition", "m2", ("m1", "m3")),
    "mute": PermanentFault("partition", "m2", ("m1", "m3"), "to"),
    "split from the leader": PermanentFault("partition", "m2", ("m1",)),
    "without a datastore": PermanentFault("partition", "apiserver@m2", MEMBERS),
}
TARGET_S = 5


def config_of(masters: int) -> str:
    roles = "{roles: [state, apiserver, scheduler, controller-manager]}"
    lines = [f"  m{number}: {roles}" for number in range(1, masters + 1)]
    return "\n".join(["nodes:", *lines, "  w1: {roles: [kubelet], runtime: simulated}"])


def led_by_m1(cluster: InProcessCluster) -> InProcessCluster:
    (leader,) = cluster.leaders("state")
    if leader != "state@m1":
        cluster.run(cluster.bus.request(cluster.directory.work(leader), m.MoveLeaderRequest("state@m1")))
        cluster.advance(1)
    return cluster


@pytest.fixture
def cluster(start_cluster) -> InProcessCluster:
    return led_by_m1(start_cluster(config_of(3)))


def inject(cluster: InProcessCluster, *faults: PermanentFault) -> None:
    for fault in faults:
        inject_permanently(cluster, fault)
    cluster.advance(0.02)  # until each actor has applied it


def undo(cluster: InProcessCluster, *faults: PermanentFault) -> None:
    for machine, fault in itertools.product(cluster.machines.values(), faults):
        machine.supervisor.post(HoldReleased(str(fault)))


def client_at(cluster: InProcessCluster, master: str, *, is_pinned: bool = False) -> ApiClient:
    return ApiClient(cluster.bus, endpoints_for(cluster.directory, master)[: 1 if is_pinned else None])


def create(cluster: InProcessCluster, api: ApiClient, name: str) -> None:
    cluster.run(api.create("configmaps", {"metadata": {"name": name}}, "default"))


class Watch:
    """Records the ConfigMaps that a client sees, and how often its stream has ended."""

    def __init__(self, cluster: InProcessCluster, api: ApiClient) -> None:
        self.keys, self.ends = set(), 0
        self._task = cluster.client_process.spawn(self._run(api))
        cluster.world.run_until(lambda: bool(self.keys), 1)

    async def _run(self, api: ApiClient) -> None:
        while True:
            try:
                async for key, _, _ in api.source("configmaps", "default").watch("0"):
                    self.keys.add(key)
            except BusError:
                await asyncio.sleep(0.05)
            self.ends += 1


@pytest.mark.parametrize("fault", FAULTS_OF_M2)
def test_a_watch_at_the_faulty_master_delivers(cluster, fault):
    watch = Watch(cluster, client_at(cluster, "m2"))
    cluster.advance(2.05 - cluster.now_s % 2)  # the silence is noticed last if the Leases have just been renewed
    inject(cluster, FAULTS_OF_M2[fault])
    create(cluster, client_at(cluster, "m3"), "new")
    cluster.world.run_until(lambda: "default/new" in watch.keys, TARGET_S)
    assert "default/new" in watch.keys


@pytest.mark.parametrize("fault", FAULTS_OF_M2)
def test_no_request_fails_in_a_script_that_knows_of_no_fault(cluster, fault):
    async def explain(error):
        return error

    writer, reader = (QueueingApiClient(cluster.bus, endpoints_for(cluster.directory, "m2"), explain) for _ in "wr")
    create(cluster, writer, "before")
    cluster.run(reader.get("configmaps", "before", "default"))
    inject(cluster, FAULTS_OF_M2[fault])
    create(cluster, writer, "after")
    assert cluster.run(reader.get("configmaps", "after", "default"), limit_s=1)
    create(cluster, client_at(cluster, "m2"), "of-a-new-client")


def test_a_starting_machine_does_not_wait_for_a_server_that_is_cut_off(cluster):
    inject(cluster, FAULTS_OF_M2["split from the other masters"])
    cluster.advance(1)
    waiter = ReadinessWaiter(cluster.bus, endpoints_for(cluster.directory, "m2"), math.inf)
    cluster.run(waiter.wait_for_api(), limit_s=TARGET_S)
    cluster.run(waiter.wait_for_nodes(["w1"]), limit_s=TARGET_S)


@pytest.mark.parametrize("targets", [("m1",), ("state@m1",), ("state@m2",), ("apiserver@m2",), MEMBERS], ids="+".join)
def test_a_pause_of_three_seconds_and_its_election_cut_no_watch(cluster, targets):
    watches = [Watch(cluster, client_at(cluster, master)) for master in ("m1", "m2", "m3")]
    pauses = [PermanentFault("pause", target) for target in targets]
    inject(cluster, *pauses)
    cluster.advance(3)
    undo(cluster, *pauses)
    create(cluster, cluster.api, "new")
    cluster.advance(6)
    assert [(watch.ends, "default/new" in watch.keys) for watch in watches] == [(0, True)] * 3


def test_a_server_that_is_cut_off_ends_the_watch_of_a_client_that_cannot_check_it(cluster):
    watch = Watch(cluster, client_at(cluster, "m2", is_pinned=True))
    inject(cluster, FAULTS_OF_M2["split from the other masters"])
    cluster.advance(9)
    assert watch.ends == 1


def test_a_server_whose_checks_wait_behind_other_requests_keeps_its_watches(cluster, monkeypatch):
    async def slow_revision(self):
        await asyncio.sleep(20)

    watch, api = Watch(cluster, client_at(cluster, "m2")), client_at(cluster, "m2", is_pinned=True)
    state = cluster.actors["apiserver@m2"]._backend.state
    monkeypatch.setattr(state, "revision", slow_revision.__get__(state))
    cluster.machines["m2"].processes["apiserver@m2"].call_soon(state.activity.has_trouble.set)
    for number in range(16):
        create(cluster, api, f"load-{number}")
        cluster.advance(0.5)
    assert cluster.run(cluster.bus.request(cluster.directory.work("apiserver@m2"), ContactRequest())).silence_s > 0
    assert watch.ends == 0


def test_without_a_quorum_the_cache_serves_reads_and_clients_do_not_spin(cluster):
    watch = Watch(cluster, client_at(cluster, "m2"))
    pauses = [PermanentFault("pause", member) for member in MEMBERS[:2]]
    inject(cluster, *pauses)
    requests = cluster.bus.requests_sent
    cluster.advance(20)
    assert watch.ends <= 3 and cluster.bus.requests_sent - requests <= 2 * 20
    assert cluster.run(cluster.api.list("nodes", resource_version="0"), limit_s=0.1)["items"]
    undo(cluster, *pauses)
    cluster.run(ProgressCheck(cluster, ["m1", "m2", "m3"]).demand("recovered"), limit_s=TARGET_S)


def test_a_cluster_at_rest_does_not_check_its_contact(cluster, monkeypatch):
    cluster.advance(5)
    reads, read_revision = [], BusStateClient.revision

    def record_read(self):
        reads.append(asyncio.current_task().get_name())
        return read_revision(self)

    monkeypatch.setattr(BusStateClient, "revision", record_read)
    cluster.advance(15)
    assert reads == []


def test_a_server_uses_a_relay_only_while_it_cannot_reach_the_leader(cluster):
    def is_ready() -> bool:
        request = cluster.bus.request(cluster.directory.work("apiserver@m2"), ApiRequest("GET", "/readyz"))
        return cluster.run(request).status == 200

    api = client_at(cluster, "m2", is_pinned=True)
    responses_are_lost = PermanentFault("partition", "apiserver@m2", ("state@m1",), "from")
    create(cluster, api, "direct")
    inject(cluster, responses_are_lost)
    create(cluster, api, "relayed")  # it would already exist if the leader did not recognize the retry
    assert not is_ready()
    undo(cluster, responses_are_lost)
    cluster.advance(2)
    assert is_ready()


def test_a_member_relays_only_the_methods_of_api_servers_and_only_to_its_leader(cluster):
    def relay(leader, request):
        envelope = m.RelayRequest(leader, request.method, encode(request))
        return decode(cluster.run(bus.request(cluster.directory.work("state@m2"), envelope)).body, request.reply)

    bus = cluster.client_process.create_client("apiserver@m3")
    assert relay("state@m1", m.StatusRequest()).member == "state@m1"
    with pytest.raises(Refused, match="cannot be relayed"):
        relay("state@m1", m.MoveLeaderRequest("state@m3"))
    with pytest.raises(RemoteError, match="the leader is state@m1"):
        relay("state@m3", m.StatusRequest())


FULL_M5, HUNG_M5 = PermanentFault("disk-full", "state@m5"), PermanentFault("slow-disk", "state@m5", delay_s=600)
BARE_QUORUM = PermanentFault("partition", "state@m1", ("state@m2", "state@m3"))
STUCK_LEADERS = {
    "its quorum needs a full disk": (BARE_QUORUM, FULL_M5),
    "its quorum needs a hung disk": (BARE_QUORUM, HUNG_M5),
    "its first successor's disk is full too": (PermanentFault("disk-full", "state@m1"), FULL_M5),
}


def test_a_leader_that_commits_slowly_stays_if_no_successor_would_do_better(start_cluster):
    cluster = led_by_m1(start_cluster(config_of(5)))
    slow_disk = PermanentFault("slow-disk", "state@m5", delay_s=2)
    inject(cluster, PermanentFault("pause", "state@m2"), PermanentFault("pause", "state@m3"), slow_disk)
    create(cluster, cluster.api, "slowly")
    assert cluster.leaders("state") == ["state@m1"]


@pytest.mark.parametrize("case", STUCK_LEADERS)
def test_a_leader_that_cannot_commit_makes_way_for_the_healthy_majority(start_cluster, case):
    cluster = led_by_m1(start_cluster(config_of(5)))
    progress = ProgressCheck(cluster, ["m2", "m3", "m4"])
    inject(cluster, *STUCK_LEADERS[case])
    cluster.run(progress.demand("new"), limit_s=2 * TARGET_S)
    assert cluster.leaders("state") in (["state@m2"], ["state@m3"], ["state@m4"])
