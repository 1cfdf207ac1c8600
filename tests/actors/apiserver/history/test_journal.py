"""The size limits of the history files, their recovery from damage, and the search in them."""

import random
from pathlib import Path

from kubus.actors.apiserver.history import journal
from kubus.actors.apiserver.history.journal import Journal
from kubus.api.messages import HistoryRecord, HistoryRequest

LIMIT_BYTES = 1 << 20
QUIET = b"/registry/configmaps/default/quiet"


def record(key: bytes, revision: int, size: int = 1000) -> HistoryRecord:
    return HistoryRecord(key, revision, 0, 1.0, "configmaps", False, b"x" * size)


def revisions(directory: Path, **request) -> list[int]:
    return [one.revision for one in journal.search(directory, HistoryRequest(**request))[0]]


def disk_bytes(directory: Path) -> int:
    return sum(path.stat().st_size for path in directory.iterdir())


def test_noisy_objects_and_many_pods_do_not_displace_other_objects(tmp_path):
    files = Journal(tmp_path, LIMIT_BYTES)
    files.append([record(QUIET, 1)])
    for start in range(2, 9002, 30):
        files.append([record(b"/registry/configmaps/default/noisy", start + one) for one in range(14)])
        files.append([record(b"/registry/pods/default/%d" % (start + one), start + one) for one in range(14, 29)])
        files.append([record(b"/registry/configmaps/default/large", start + 29, 40_000)])
        assert disk_bytes(tmp_path) <= LIMIT_BYTES
    assert revisions(tmp_path, key=QUIET) == [1]
    assert revisions(tmp_path, key=b"/registry/configmaps/default/noisy", limit=1) == [8985]
    assert revisions(tmp_path, key=b"/registry/pods/default/16") == []


def test_limit_holds_after_it_is_lowered_and_for_an_object_that_exceeds_it(tmp_path):
    Journal(tmp_path, 8 * LIMIT_BYTES).append([record(b"/registry/a/%d" % one, one) for one in range(1, 3000)])
    Journal(tmp_path, LIMIT_BYTES).append([record(QUIET, 3000, 2 * LIMIT_BYTES)])
    assert disk_bytes(tmp_path) <= LIMIT_BYTES
    (found,), _ = journal.search(tmp_path, HistoryRequest(QUIET))
    assert (found.body, found.omitted) == (b"", "the object is too large for the history")


def test_damaged_and_incomplete_frames_are_skipped(tmp_path):
    files = Journal(tmp_path, LIMIT_BYTES)
    for revision in (1, 2, 3):
        files.append([record(QUIET, revision)])
    (path,) = tmp_path.iterdir()
    content = bytearray(path.read_bytes())
    content[500] ^= 1
    path.write_bytes(content[:-10])
    Journal(tmp_path, LIMIT_BYTES).append([record(QUIET, 4)])
    assert revisions(tmp_path) == [4, 2]
    assert {path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {0o600}


def test_frame_in_an_unknown_format_is_skipped_and_removed(tmp_path):
    Journal(tmp_path, LIMIT_BYTES).append([record(QUIET, 1), HistoryRecord(QUIET, 2, "other", 1.0, "", False, b"")])
    Journal(tmp_path, LIMIT_BYTES).append([record(QUIET, 3)])
    assert revisions(tmp_path) == [3]
    journal.rewrite(tmp_path, lambda one: one)
    assert revisions(tmp_path) == [3] and not any(b"other" in path.read_bytes() for path in tmp_path.iterdir())


def test_search_agrees_with_a_filter_of_all_records(tmp_path):
    rng, files = random.Random(1), Journal(tmp_path, 4 * LIMIT_BYTES)
    keys = [b"/registry/%b/default/%d" % (kind, one) for kind in (b"pods", b"secrets") for one in range(12)]
    written = [record(rng.choice(keys), revision) for revision in range(1, 1000)]
    for start in range(0, len(written), 20):
        files.append(rng.sample(batch := written[start : start + 20], len(batch)))
    for _ in range(100):
        key, before, limit = rng.choice([b"", rng.choice(keys)]), rng.randrange(1000), rng.randint(1, 60)
        wanted = rng.sample(range(1, 1000), rng.choice([0, 50]))
        expected = [
            one
            for one in reversed(written)
            if key in (b"", one.key) and one.revision < (before or 1000) and (not wanted or one.revision in wanted)
        ]
        found = journal.search(tmp_path, HistoryRequest(key, wanted, before, limit))
        assert found == (expected[:limit], len(expected) > limit)
