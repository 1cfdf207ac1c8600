"""Which images `kubus image prune` removes."""

import json
import os
from pathlib import Path

import pytest

from kubus.images.prune_plan import Selection, decide, needed_references
from kubus.images.stale_builds import clear_builds_directory, scratch_directory
from kubus.node.images.image_names import full_name_of, full_repository_of
from kubus.node.images.pull_records import PullRecords
from kubus.node.records import Image

NAMES = {
    "a": ["site:9"],
    "b": ["site:8", "base:1"],
    "c": ["site:7", "site:6"],
    "d": [],
    "e": ["site:pulled"],
    "f": ["kubus.local/toolbox"],
}
IMAGES = [Image(f"sha256:{key * 64}", list(map(full_name_of, names)), (), 1) for key, names in NAMES.items()]
IMPORTS = ["kubus.local/toolbox", "base:1", "site:9", "site:8", "site:7", "site:6"]
ORDER = {full_name_of(name): order for order, name in enumerate(IMPORTS)}
TEMPLATE = {"template": {"spec": {"containers": [{"image": "site:1"}]}}}


def removed(repositories: str, keep: int, needed: str = "", order: dict[str, int] = ORDER) -> list[str]:
    """Return the keys of the removed images, with a dash for one that only loses names."""
    selection = Selection(list(map(full_repository_of, repositories.split())), keep)
    plan = decide(
        "w1",
        IMAGES,
        order,
        {IMAGES[3].id: full_repository_of("site")},
        dict.fromkeys(needed.split(), "needed"),
        selection,
    )
    return sorted(each.image.id[-1] + ("-" if each.has_other_names else "") for each in plan if not each.reason_to_keep)


@pytest.mark.parametrize(
    ("repositories", "keep", "needed", "expected"),
    [
        ("", 0, "", "a b c d"),
        ("", 1, "", "a d"),
        ("site", 1, "", "a b- d"),
        ("site", 2, "", "a d"),
        ("site", 3, "", "d"),
        ("base", 0, "", "b-"),
        ("", 0, "index.docker.io/site:9 site:7", "b d"),
        ("", 0, f"sha256:{'d' * 64} {'a' * 12}", "b c"),
    ],
)
def test_only_old_unneeded_imports_are_removed(repositories: str, keep: int, needed: str, expected: str):
    assert removed(repositories, keep, needed) == expected.split()


def test_images_of_unknown_order_stay_together():
    assert removed("site", 1, order=dict.fromkeys(ORDER, 0)) == ["d"]


@pytest.mark.parametrize(
    ("kind", "owner", "fields", "is_history"),
    [
        ("Pod", "", {"spec": {"containers": [], "initContainers": [{"image": "site:1"}]}}, False),
        ("Pod", "", {"spec": {"containers": [], "volumes": [{"image": {"reference": "site:1"}}]}}, False),
        ("CronJob", "", {"spec": {"jobTemplate": {"spec": TEMPLATE}}}, False),
        ("PodTemplate", "", TEMPLATE, False),
        ("ReplicaSet", "", {"spec": {"replicas": 0, **TEMPLATE}}, False),
        ("ReplicaSet", "Deployment", {"spec": {"replicas": 1, **TEMPLATE}}, False),
        ("ReplicaSet", "Deployment", {"spec": {"replicas": 0, **TEMPLATE}}, True),
        ("ControllerRevision", "DaemonSet", {"data": {"spec": TEMPLATE}}, True),
    ],
)
def test_workloads_and_their_history_need_images(kind: str, owner: str, fields: dict, is_history: bool):
    owners = [{"kind": owner, "name": "site", "controller": True}] if owner else []
    metadata = {"namespace": "shop", "name": "site", "ownerReferences": owners}
    objects = [{"kind": kind, "metadata": metadata, **fields}, {"kind": "ControllerRevision", "metadata": metadata}]
    assert list(needed_references(objects, ignore_history=False)) == ["site:1"]
    assert ("site:1" in needed_references(objects, ignore_history=True)) != is_history


def test_the_last_import_is_the_newest_although_the_clock_went_back(tmp_path: Path):
    records = PullRecords(tmp_path)
    records.record_imported_images(["site:old"])
    (path,) = tmp_path.glob("loaded/*")
    path.write_text(json.dumps({"image": "site:old"}))  # as release 0.8.0 wrote it
    os.utime(path, (2**32, 2**32))
    for name in ("site:a", "site:b", "site:a"):
        records.record_imported_images([name])
    order = records.import_order()
    assert [name.rpartition(":")[2] for name in sorted(order, key=order.get)] == ["old", "b", "a"]


def test_the_cache_is_not_deleted_under_a_build(tmp_path: Path):
    with scratch_directory(tmp_path) as scratch:
        scratch.with_name("layers").mkdir()
        (scratch.with_name("layers") / "layer").write_text("12345")
        with pytest.raises(BlockingIOError):
            clear_builds_directory(tmp_path, dry_run=False)
    assert [clear_builds_directory(tmp_path, dry_run=dry_run) for dry_run in (True, False, True)] == [5, 5, 0]
