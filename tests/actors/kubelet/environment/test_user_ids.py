"""Tests for the allocation of UID ranges to Pods with user namespaces."""

import shutil
from pathlib import Path

import pytest

from kubus.actors.kubelet.environment import user_ids
from kubus.actors.kubelet.environment.user_ids import UID_RANGE_SIZE, NoFreeIdRangeError, UidRangeAllocator
from kubus.actors.kubelet.node.paths import KubeletPaths


def test_each_pod_gets_a_stable_exclusive_id_range(tmp_path: Path) -> None:
    places = KubeletPaths(tmp_path)
    ids = UidRangeAllocator(places, "a")
    given = [ids.first_host_uid(f"u{number}") for number in range(5)]
    assert len(set(given)) == 5
    assert all(first % UID_RANGE_SIZE == 0 and UID_RANGE_SIZE <= first < 2**32 - UID_RANGE_SIZE for first in given)
    later = UidRangeAllocator(places, "a")
    assert [later.first_host_uid(f"u{number}") for number in range(5)] == given
    shutil.rmtree(places.pod("u2"))
    assert later.first_host_uid("new") == given[2]
    assert UidRangeAllocator(places, "b").first_host_uid("other") not in given


def test_exhausted_id_ranges_raise_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_ids, "UID_RANGE_COUNT", 3)
    monkeypatch.setattr(user_ids, "RANGES_PER_NODE_OFFSET", 1)
    ids = UidRangeAllocator(KubeletPaths(tmp_path), "a")
    assert {ids.first_host_uid("u1"), ids.first_host_uid("u2")} == {UID_RANGE_SIZE, 2 * UID_RANGE_SIZE}
    with pytest.raises(NoFreeIdRangeError):
        ids.first_host_uid("u3")
