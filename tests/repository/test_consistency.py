"""The checks of the datastore's guarantees accept valid histories and detect injected faults."""

from tests.kubus.chaos.histories import read, write
from tests.support.consistency import Change, check_registers, check_revisions, check_watch


def test_a_stale_read_is_caught_among_other_keys():
    history = [write(1, 0, 1), write(2, 2, 3), read(1, 4, 9, key="other"), write(1, 0, 9, key="other")]
    assert check_registers(history) == []
    (violation,) = check_registers([*history, read(1, 4, 5)])
    assert "1 of 2 registers is not linearizable: a read of k was stale by 1 s" in violation


def test_a_watch_that_skips_repeats_or_invents_is_caught():
    answered = [Change(2, "a", 1), Change(3, "b", 1), Change(5, "a", 2)]
    seen = [Change(2, "a", 1), Change(3, "b", 1), Change(4, "c", 9), Change(5, "a", 2)]
    assert check_watch(seen, answered, 2, 5) == []
    assert check_watch(seen[1:], answered, 3, 5) == []
    assert check_watch(seen[:2] + seen[3:], answered, 2, 5) == ["revision 4 is missing"]
    assert check_watch([seen[0], *seen[2:]], answered, 2, 5)[0] == "revision 3 was written and is missing"
    assert check_watch([seen[0], *seen], answered, 2, 5)
    assert check_watch([seen[0], seen[2], seen[1], seen[3]], answered, 2, 5)
    assert check_watch([*seen[:3], Change(5, "a", 7)], answered, 2, 5)


def test_decreasing_revisions_are_caught():
    assert check_revisions([(0, 1, 5), (2, 3, 5), (2.5, 4, 6), (0, 9, 4)]) == []
    assert check_revisions([(0, 1, 5), (2, 3, 4)]) == ["revision 4 was answered after 5 had been"]
