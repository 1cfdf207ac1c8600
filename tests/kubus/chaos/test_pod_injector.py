"""A kill of Pods, one of which has a kubelet that does not take the fault."""

from pathlib import Path
from unittest import mock

import pytest

from kubus import NoEffectError
from kubus.actors.kubelet.faults.messages import FaultStatus
from kubus.api.errors import not_found
from kubus.bus import BusError, Refused, Unavailable
from kubus.chaos.checks.observations import FAULT_VERIFIED, Event
from kubus.chaos.checks.verdict import account_for_steps
from kubus.chaos.faults import ONLY_DELETED
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.faults.pods import FaultProof
from tests.kubus.chaos.timelines import timeline
from tests.simulated.faults import virtual_time


def crash(nodes: list[str], error: BusError) -> FaultProof:
    """Each Pod has the name of its node. Only the kubelet of w1 answers."""

    async def request(endpoint: str, *_, **__) -> FaultStatus:
        if endpoint != "w1":
            raise error
        return FaultStatus("injection", "no container is running")

    api = mock.AsyncMock(**{"get.side_effect": not_found("secrets", "node")})
    pods = [{"metadata": {"namespace": "a", "name": node, "uid": node}, "spec": {"nodeName": node}} for node in nodes]
    injector = PodInjector(mock.Mock(request=request), api, {"w1": "w1", "w2": "w2"}, Path("run"))
    proof = virtual_time.run(injector.crash(pods))
    assert [call.args[1] for call in api.delete.await_args_list] == nodes
    return proof


@pytest.mark.parametrize(("node", "error"), [("upstream", Unavailable("no socket")), ("w2", Refused("no method"))])
def test_such_a_pod_is_deleted_and_the_verdict_says_so(node, error):
    assert crash([node], error) == ([f"a/{node}"], f"a/{node}: {ONLY_DELETED}")
    proof = crash(["w1", node], error)
    assert proof.evidence == f"a/{node}: {ONLY_DELETED}; a/w1: killed with SIGKILL, and deleted"
    account = account_for_steps(timeline(events=[Event(1.0, FAULT_VERIFIED, proof.evidence, 0, facts=proof.facts)]))
    assert account.notes == (f"a Pod was {ONLY_DELETED}",)


def test_a_kubelet_that_is_down_does_not_turn_a_crash_into_a_deletion():
    with pytest.raises(NoEffectError, match="no container was killed"):
        crash(["w2"], Unavailable("no socket"))
