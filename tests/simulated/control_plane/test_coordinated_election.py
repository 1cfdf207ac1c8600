"""Coordinated leader election, with candidates that behave as those of client-go do."""

import pytest

from kubus.actors.controller_manager import leader_election
from kubus.api.config import ControllerConfig
from kubus.api.meta import parse_time, rfc3339_micro
from kubus.runtime import cluster_time
from tests.judges.conformance.access import Refused
from tests.support.in_process import inspect_actor, spaces_of

BETA, LEASES = "coordination.k8s.io/v1beta1", "coordination.k8s.io/v1/leases"
CANDIDATES = f"{BETA}/leasecandidates"
OLDEST, CUSTOM = "OldestEmulationVersion", "a.example/custom"


class Election:
    """The election for the Lease default/lock."""

    def __init__(self, start_cluster, has_gate=True, has_api=True):
        self.cluster = start_cluster(
            nodes=1,
            feature_gates={"CoordinatedLeaderElection": has_gate},
            runtime_config={BETA: has_api},
            controllers=ControllerConfig(use_service_account_credentials=True),
        )
        self.space, _ = spaces_of(self.cluster)
        self.alive = set()

    def renewal(self):
        async def now():
            return rfc3339_micro(cluster_time.wall())

        return {"renewTime": self.cluster.run(now())}

    def join(self, name, binary, emulation="", strategy=OLDEST):
        spec = {"leaseName": "lock", "binaryVersion": binary, "emulationVersion": emulation or binary}
        spec |= {"strategy": strategy, **self.renewal()}
        self.space.create(CANDIDATES, {"metadata": {"name": name}, "spec": spec})
        self.alive.add(name)

    def lease(self):
        return next((lease["spec"] for lease in self.space.list(LEASES)), {})

    def run(self, seconds):
        """Let the living candidates answer pings and renew their Lease. Return the holder and the preferred one."""
        for _ in range(seconds):
            self.cluster.advance(1)
            for candidate in self.space.list(CANDIDATES):
                name, spec = candidate["metadata"]["name"], candidate["spec"]
                if name in self.alive and spec.get("pingTime", "") > spec["renewTime"]:
                    self.space.patch(CANDIDATES, name, {"spec": self.renewal()})
            lease = self.lease()
            if lease.get("holderIdentity") in self.alive and "preferredHolder" not in lease:
                self.space.patch(LEASES, "lock", {"spec": self.renewal()})
        return self.lease().get("holderIdentity"), self.lease().get("preferredHolder")


@pytest.fixture
def election(start_cluster):
    return Election(start_cluster)


def test_older_candidate_takes_over_once_the_lease_has_expired(election):
    election.join("new", "1.35.0")
    assert election.run(10) == ("new", None)
    election.join("old", "1.34.0")
    assert election.run(3) == ("new", "old")
    last_renewal_s = parse_time(election.lease()["renewTime"])
    while election.run(1) == ("new", "old"):
        assert parse_time(election.renewal()["renewTime"]) < last_renewal_s + 10
    assert parse_time(election.lease()["renewTime"]) >= last_renewal_s + 5
    assert election.run(10) == ("old", None)


def test_silent_candidate_is_passed_over_and_then_deleted(election):
    election.join("old", "1.34.0")
    election.join("new", "1.35.0")
    assert election.run(2) == ("old", None)
    election.alive.remove("old")
    assert election.run(15) == ("new", None)
    settled = election.space.list(CANDIDATES)
    election.run(20)
    assert election.space.list(CANDIDATES) == settled
    election.space.patch(LEASES, "lock", {"spec": {"leaseDurationSeconds": 3600}})
    for _ in range(2):
        election.cluster.advance(leader_election.IDLE_PING_S)
        assert election.run(2) == ("new", None)
    assert [each["metadata"]["name"] for each in election.space.list(CANDIDATES)] == ["new"]


def test_holder_continues_if_the_preferred_candidate_leaves(election):
    election.join("new", "1.35.0")
    election.run(2)
    election.join("old", "1.34.0")
    assert election.run(1) == ("new", "old")
    election.space.delete(CANDIDATES, "old")
    assert election.run(10) == ("new", None)


def test_newest_candidates_choose_the_strategy_unless_they_disagree(election):
    election.cluster.stop_actor("controller-manager@m1")
    election.join("a", "1.35.0", strategy=CUSTOM)
    election.join("b", "1.35.0")
    election.cluster.start_actor("controller-manager@m1")
    election.run(30)
    assert election.lease() == {}
    assert {event["reason"] for event in election.space.list("events")} >= {"ConflictingStrategies"}
    election.join("c", "1.36.0", strategy=CUSTOM)
    assert election.run(10) == (None, None)
    assert election.lease()["strategy"] == CUSTOM


@pytest.mark.parametrize(
    ("winner", "loser"),
    [
        (("1.35.0", "1.9.0", 2), ("1.10.0", "1.10.0", 1)),
        (("1.35.0-rc.1", "1.34.0", 2), ("1.35.0", "1.34.0", 1)),
        (("1.35.0", "1.34.0", 1), ("1.35.0", "1.34.0", 2)),
        (("1.35.0", "1.35.0", 2), ("1.34.0", "", 1)),
    ],
)
def test_rank_is_emulation_version_then_binary_version_then_age(winner, loser):
    def candidate(name, binary, emulation, created_s):
        spec = {"binaryVersion": binary, "emulationVersion": emulation, "strategy": OLDEST}
        metadata = {"name": name, "creationTimestamp": rfc3339_micro(created_s)}
        return {"metadata": metadata, "spec": spec | {"renewTime": rfc3339_micro(10)}}

    create, _ = leader_election.reconcile("a/lock", None, [candidate("a", *loser), candidate("b", *winner)], 11)
    assert create.obj["spec"]["holderIdentity"] == "b"


def test_election_fields_of_a_lease_are_validated(election):
    for spec, message in (
        ({"strategy": "Newest"}, 'spec.strategy.strategy: Unsupported value: "Newest"'),
        ({"strategy": "a/b/c"}, "spec.strategy.strategy: Invalid value"),
        ({"preferredHolder": "a"}, "spec.preferredHolder: Forbidden"),
    ):
        with pytest.raises(Refused, match=message):
            election.space.create(LEASES, {"metadata": {"name": "lock"}, "spec": spec})


@pytest.mark.parametrize("has_gate", [False, True])
def test_controller_needs_both_the_gate_and_the_api(start_cluster, has_gate):
    election = Election(start_cluster, has_gate=has_gate, has_api=not has_gate)
    if not has_gate:
        election.join("a", "1.35.0")
        assert election.run(10) == (None, None)
    state = inspect_actor(election.cluster, "controller-manager@m1")
    assert "leader-election" not in state["controllers"]
    assert not has_gate or not any("leasecandidates" in name for name in state["caches"])


def test_a_deleted_candidate_leaves_no_timer_for_its_lease(election):
    """The key is the Lease's name, and not that of the deleted object."""

    def waiting():
        runner = election.cluster.actors["controller-manager@m1"]._runner
        return {slot.key for controller in runner._controllers for slot in controller.queue._timers}

    election.join("a", "1.34.0")
    election.run(10)
    assert "default/lock" in waiting()
    election.space.delete(CANDIDATES, "a")
    election.cluster.advance(0.2)
    assert "default/lock" not in waiting()
