"""Checks the simulation of the administrator: it must find each fault that changes of membership once had.

The commit in a docstring is the one that fixed the fault.
"""

import asyncio
import math

import pytest

from kubus.actors.state import errors
from kubus.actors.state.group.membership import MembershipService
from kubus.cluster.control_plane import members
from kubus.simulation.campaign.configs import WHOLE_CLUSTER_PERIOD
from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.seeds import membership_options

SEEDS = [seed for seed in range(2000) if seed % WHOLE_CLUSTER_PERIOD]  # those that run only the datastore


def wrap(monkeypatch, owner, name):
    """Replace a function by the decorated one, which gets the original as its first argument."""
    original = getattr(owner, name)
    return lambda wrong: monkeypatch.setattr(owner, name, lambda *args, **keywords: wrong(original, *args, **keywords))


def report_the_rejection_of_a_retry(monkeypatch):
    """eeccb09b: a removal that the next leader committed was reported as "member not found"."""

    @wrap(monkeypatch, members, "call_leader")
    def _(call_leader, *arguments, is_done=None, **keywords):
        return call_leader(*arguments, is_done=is_done and (lambda names: False), **keywords)


def confirm_an_uncommitted_promotion(monkeypatch):
    """eeccb09b: a repeated addition succeeded while the promotion could still be reverted."""

    @wrap(monkeypatch, MembershipService, "add")
    async def _(add, self, request, context):
        if not request.as_learner and request.name in self._members.voters:
            return self._build_members_reply()
        return await add(self, request, context)


def miss_a_member_whose_removal_is_uncommitted(monkeypatch):
    """eeccb09b: a repeated removal was told "member not found" while the first could still be reverted."""

    @wrap(monkeypatch, MembershipService, "remove")
    async def _(remove, self, request, context):
        if request.name not in self._members:
            raise errors.member_not_found(request.name)
        return await remove(self, request, context)


def promote_a_learner_that_was_removed_meanwhile(monkeypatch):
    """eeccb09b: a promotion was judged before it had waited for its turn."""

    async def wait(self, learner):
        await self._wait_for_quorum(lambda voters: voters | {learner}, f"with {learner} as a voter")

    monkeypatch.setattr(MembershipService, "_wait_for_quorum_with", wait)


def judge_two_removals_by_the_same_voters(monkeypatch):
    """eeccb09b: a removal was judged before it had waited for its turn."""

    @wrap(monkeypatch, MembershipService, "_commit_membership_change")
    async def _(commit, self, change):
        if change.__qualname__.startswith("MembershipService.remove"):
            await asyncio.sleep(0.02)  # a simultaneous removal is judged meanwhile
        await commit(self, change)


def count_a_member_that_has_just_failed(monkeypatch):
    """28b5e1a2: it still appears active."""
    monkeypatch.setattr(MembershipService, "_stored_index", lambda self, name: math.inf)


def promote_without_a_quorum(monkeypatch):
    """28b5e1a2: only removals were checked."""

    @wrap(monkeypatch, MembershipService, "_wait_for_quorum")
    def _(wait, self, new_voters, change):
        return wait(self, new_voters, change) if change.startswith("without") else self._wait_for_committed_membership()


def hand_over_before_a_removal_is_rejected(monkeypatch):
    """28b5e1a2: a removal that was rejected had already changed the leader."""

    @wrap(monkeypatch, MembershipService, "remove")
    async def _(remove, self, request, context):
        if request.name == self._node.name and (successors := self._node.leadership_candidates()):
            await self._transfer_leadership(successors[0])
        return await remove(self, request, context)


def conceal_that_a_change_may_take_effect(monkeypatch):
    """28b5e1a2: the command said only that there is no leader."""

    @wrap(monkeypatch, members, "call_leader")
    async def _(call_leader, *arguments, **keywords):
        try:
            return await call_leader(*arguments, **keywords)
        except members.NoLeaderError as error:
            raise members.NoLeaderError(str(error)) from error


def hand_over_to_a_voter_that_has_just_failed(monkeypatch):
    """24198eb7: the removal of the leader was then rejected."""

    @wrap(monkeypatch, MembershipService, "_wait_for_quorum")
    async def _(wait, self, new_voters, change):
        await wait(self, new_voters, change)
        return self._members.voters


# Each with the invariant that it breaks, and the seeds that are tried first because they have found it before.
FAULTS = [
    (report_the_rejection_of_a_retry, "answer-is-true", [6, 12]),
    (confirm_an_uncommitted_promotion, "answer-is-true", [287, 703]),
    (miss_a_member_whose_removal_is_uncommitted, "answer-is-true", [14, 16]),
    (promote_a_learner_that_was_removed_meanwhile, "change-is-requested", [47]),
    (judge_two_removals_by_the_same_voters, "change-keeps-quorum", [507]),
    (count_a_member_that_has_just_failed, "change-keeps-quorum", [34]),
    (promote_without_a_quorum, "change-keeps-quorum", [154]),
    (hand_over_before_a_removal_is_rejected, "refusal-changes-nothing", [636, 944]),
    (conceal_that_a_change_may_take_effect, "answer-is-true", [586, 1361]),
    (hand_over_to_a_voter_that_has_just_failed, "safe-removal-succeeds", [757, 1861]),
]


@pytest.mark.parametrize(("plant", "invariant", "first_seeds"), FAULTS, ids=[each[0].__name__ for each in FAULTS])
@pytest.mark.sweep
@pytest.mark.timeout(1800)
def test_a_planted_fault_is_caught(plant, invariant, first_seeds):
    """If this test becomes slow, the first seeds have changed their course. Replace them by the one that it prints."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        plant(monkeypatch)
        results = (run_seed(membership_options(), seed) for seed in (*first_seeds, *SEEDS))
        failure = next((result for result in results if result.invariant == invariant), None)
    assert failure is not None, f"no seed noticed: {plant.__name__}"
    print(f"seed {failure.seed}: {failure.verdict}")
    assert run_seed(membership_options(), failure.seed).verdict, f"seed {failure.seed} also fails without the fault"
