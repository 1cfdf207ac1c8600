"""A leader's write that is delayed until its term has ended is refused, wherever it has waited."""

import asyncio
import math

import pytest
from msgspec.structs import replace

from kubus.actors.apiserver.request.bus_requests import BusRequestHandler
from kubus.actors.apiserver.storage.client import BusStateClient
from kubus.api.client.client_servers import Servers
from kubus.api.config import ControllerConfig
from kubus.api.messages import ApiRequest
from tests.judges.conformance.pods import container, pod

LEASES = "leases.coordination.k8s.io"
ROLES = ("scheduler", "controller-manager")
SHORT_LEASE = ControllerConfig(lease_duration_s=2, renew_deadline_s=1.5, retry_period_s=0.25)
PODS_PREFIX = "/registry/pods/default/"


class Delay:
    """Holds the next write of a Pod by the leader of `role`, at one of the places on its way."""

    def __init__(self, monkeypatch, place):
        self.role, self.on_held = "", lambda: None
        self.is_held = self.is_released = False
        getattr(self, place)(monkeypatch)

    async def hold_if(self, matches):
        if matches and self.role and not self.is_held:
            self.is_held = True
            self.on_held()
            await asyncio.sleep(0.001)
            while not self.is_released:
                await asyncio.sleep(0.001)

    def is_leader_write(self, request):
        suffix = "/binding" if self.role == "scheduler" else "/pods"
        return isinstance(request, ApiRequest) and request.verb == "POST" and request.path.endswith(suffix)

    def client(self, monkeypatch):
        send = Servers.request

        async def request(servers, request, timeout_s, **options):
            await self.hold_if(self.is_leader_write(request))
            return await send(servers, request, timeout_s, **options)

        monkeypatch.setattr(Servers, "request", request)

    def link(self, monkeypatch):
        receive = BusRequestHandler.handle_request

        async def handle_request(handler, request, context):
            await self.hold_if(self.is_leader_write(request))
            return await receive(handler, request, context)

        monkeypatch.setattr(BusRequestHandler, "handle_request", handle_request)

    def api_server(self, monkeypatch):
        send = BusStateClient.txn

        async def txn(state, txn):
            write = txn.success[0]
            is_bound = b'"nodeName"' in getattr(write, "value", b"")
            await self.hold_if(write.key.startswith(PODS_PREFIX.encode()) and is_bound == (self.role == "scheduler"))
            return await send(state, txn)

        monkeypatch.setattr(BusStateClient, "txn", txn)


def start(start_cluster, masters=3, times=SHORT_LEASE):
    return start_cluster(nodes=1, control_plane_nodes=masters, controllers=times)


def cause_write(cluster, role, delay):
    """Make the leader decide a write that no later leader repeats, and return when that write is held."""
    delay.role = role
    if role == "scheduler":
        cluster.run(cluster.api.create("pods", pod(container(None), name="p"), "default"))
    else:
        template = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "c", "image": "app"}]}}
        spec = {"selector": {"app": "a"}, "template": template}
        cluster.run(cluster.api.create("replicationcontrollers", {"metadata": {"name": "a"}, "spec": spec}, "default"))
    cluster.world.run_until(lambda: delay.is_held, 5)
    assert delay.is_held
    if role == "scheduler":
        cluster.run(cluster.api.patch("nodes", "w1", {"spec": {"unschedulable": True}}))
    else:
        cluster.run(cluster.api.patch("replicationcontrollers", "a", {"spec": {"replicas": 0}}, "default"))


def has_written(cluster, role):
    pods = [change.new for change in cluster.feed.changes if change.key.startswith(PODS_PREFIX) and change.new]
    return any(role != "scheduler" or each["spec"].get("nodeName") for each in pods)


def lease_of(cluster, role):
    return cluster.run(cluster.api.get(LEASES, f"kube-{role}", "kube-system"))


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("place", ["client", "link", "api_server"])
def test_a_write_that_is_delayed_until_the_successor_has_begun_is_refused(start_cluster, monkeypatch, place, role):
    delay, cluster = Delay(monkeypatch, place), start(start_cluster)
    (leader,) = cluster.leaders(role)
    process = cluster.actors[leader]
    delay.on_held = lambda: cluster.pause(leader)
    cause_write(cluster, role, delay)
    cluster.world.run_until(lambda: set(cluster.leaders(role)) - {leader}, 3)
    (successor,) = cluster.leaders(role)
    assert successor != leader
    delay.is_released = True
    cluster.advance(0.1)
    cluster.resume(leader)
    cluster.settle()
    assert not has_written(cluster, role)
    assert cluster.leaders(role) == [successor] and cluster.actors[leader] is process
    noise = [line.event for line in cluster.world.log if line.process == leader and line.level != "info"]
    assert noise == ["lost leadership"]


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("place", ["client", "link", "api_server"])
def test_a_write_that_is_delayed_across_renewals_is_committed(start_cluster, monkeypatch, place, role):
    delay, cluster = Delay(monkeypatch, place), start(start_cluster)
    before = lease_of(cluster, role)["spec"]
    cause_write(cluster, role, delay)
    cluster.advance(3)
    delay.is_released = True
    cluster.settle()
    after = lease_of(cluster, role)["spec"]
    assert has_written(cluster, role)
    assert after["acquireTime"] == before["acquireTime"] and after["renewTime"] > before["renewTime"]


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("ending", ["restart", "deletion", "release"])
def test_a_write_of_an_earlier_term_with_the_same_identity_is_refused(start_cluster, monkeypatch, ending, role):
    delay, cluster = Delay(monkeypatch, "api_server"), start(start_cluster, masters=1)
    cause_write(cluster, role, delay)
    if ending == "restart":
        cluster.kill(f"{role}@m1")
    elif ending == "deletion":
        cluster.run(cluster.api.delete(LEASES, f"kube-{role}", "kube-system"))
    else:
        cluster.run(cluster.api.patch(LEASES, f"kube-{role}", {"spec": {"holderIdentity": ""}}, "kube-system"))
    cluster.advance(2)
    assert cluster.leaders(role) == [f"{role}@m1"]
    delay.is_released = True
    cluster.settle()
    assert not has_written(cluster, role)
    assert cluster.leaders(role) == [f"{role}@m1"]


@pytest.mark.parametrize("role", ROLES)
def test_a_refusal_ends_the_term_before_the_next_renewal(start_cluster, monkeypatch, role):
    times = ControllerConfig(lease_duration_s=150, renew_deadline_s=100, retry_period_s=60)
    delay, cluster = Delay(monkeypatch, "api_server"), start(start_cluster, masters=1, times=times)
    cause_write(cluster, role, delay)
    cluster.run(cluster.api.patch(LEASES, f"kube-{role}", {"spec": {"holderIdentity": "other"}}, "kube-system"))
    cluster.advance(0.1)
    assert cluster.leaders(role)
    delay.is_released = True
    cluster.advance(0.1)
    assert not cluster.leaders(role) and not has_written(cluster, role)


def test_a_renewal_changes_only_the_renew_time(start_cluster):
    cluster = start(start_cluster, masters=1)
    before = lease_of(cluster, "scheduler")
    cluster.advance(2)
    after = lease_of(cluster, "scheduler")
    for lease in before, after:
        del lease["metadata"]["resourceVersion"]
    assert after["spec"].pop("renewTime") > before["spec"].pop("renewTime")
    assert after == before and "managedFields" not in after["metadata"]


@pytest.mark.parametrize("duration_s", [0.6, 1.9])
def test_a_fractional_lease_outlasts_the_renewal_deadline(start_cluster, duration_s):
    times = replace(SHORT_LEASE, lease_duration_s=duration_s, renew_deadline_s=duration_s - 0.1, retry_period_s=0.1)
    cluster = start(start_cluster, times=times)
    assert lease_of(cluster, "scheduler")["spec"]["leaseDurationSeconds"] == math.ceil(duration_s)
    (leader,) = cluster.leaders("scheduler")
    cluster.pause(leader)
    cluster.world.run_until(lambda: set(cluster.leaders("scheduler")) - {leader}, 3)
    (successor,) = cluster.leaders("scheduler")
    assert successor != leader
