"""Chooses the revision at which a datastore continues after a restore or after it has lost writes.

Clients may have seen later revisions, both in the original cluster and after an earlier restore or reset from the same
data. No record of those survives the loss of a machine, so the new revision comes from the clock, which advances faster
than any datastore writes. A watch that resumes from a skipped revision fails as expired, and its client relists.

`now_s` is always the machine's time. Cluster time would go back when a snapshot from before an advance is restored.
"""

from kubus.actors.state.group.group import Group
from kubus.actors.state.state_machine.commands import SkipRevisionsCommand

# Far above the rate of writes. Revisions stay below 2**53, which JSON numbers represent exactly, until the year 2255.
REVISIONS_PER_SECOND = 1_000_000
REVISION_BUMP = 1_000_000_000  # more than a member can have missed: eleven days at 1,000 writes per second


def first_unused_revision(saved_revision: int, now_s: float) -> int:
    by_clock = int(now_s * REVISIONS_PER_SECOND)
    if by_clock > max(saved_revision, REVISION_BUMP):
        return by_clock
    # The clock is wrong, or it was at an earlier restore. Two restores still get different revisions.
    return saved_revision + REVISION_BUMP + by_clock % REVISION_BUMP


def skip_after_restore(group: Group, now_s: float) -> SkipRevisionsCommand | None:
    """Return the command with which a leader moves separately restored members to the same new revision."""
    if group.restored_revision is None:
        return None
    return SkipRevisionsCommand(group.restored_revision, first_unused_revision(group.restored_revision, now_s))
