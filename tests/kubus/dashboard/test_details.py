"""Tests of the errors, logs and changes that the side panel shows."""

import asyncio
import json
from pathlib import Path
from unittest import mock

import pytest

from kubus.bus import Directory
from kubus.cluster.history.changes import FieldChange, changed_fields
from kubus.cluster.history.reader import UnknownResourceError
from kubus.dashboard import details
from kubus.dashboard.actions import ActionHandler
from kubus.runtime.messages import Inspection


def read_changes(monkeypatch, error):
    monkeypatch.setattr(details, "recent_history", mock.AsyncMock(side_effect=error))
    return asyncio.run(details.DetailReader(mock.Mock(), mock.Mock(), mock.Mock(), Path()).recent_changes())


def test_unknown_resource_becomes_the_error_of_a_section(monkeypatch):
    assert read_changes(monkeypatch, UnknownResourceError("no such type")) == {"error": "no such type"}


@pytest.mark.parametrize("bug", [KeyError, IndexError])
def test_bug_is_not_hidden(monkeypatch, bug):
    with pytest.raises(bug):
        read_changes(monkeypatch, bug)


@pytest.mark.parametrize(
    ("output", "text"),
    [
        ("\x1b[1;38;5;196mERROR\x1b[0m [db]\té\n", "ERROR [db]\té\n"),
        ("\x1b[?25l\x1b[2Kdone\x1b(B\x07", "done"),
        ("\x1b]8;;https://a.example\x1b\\link\x1b]8;;\x07", "link"),
        ("\x1b]0;unfinished title\nnext \x1b[3", "\nnext "),
    ],
)
def test_terminal_codes_are_removed_from_a_containers_output(monkeypatch, output, text):
    container = {"name": "c", "restartCount": 0, "state": {"terminated": {"exitCode": 1, "message": output}}}
    spec = {"nodeName": "w1", "containers": [{"name": "c"}]}
    api = mock.AsyncMock()
    head = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": "default", "uid": "1"}}
    api.get.return_value = pod = head | {"spec": spec, "status": {"phase": "Failed", "containerStatuses": [container]}}
    own = {"involvedObject": head | {"uid": "1"}, "lastTimestamp": "1", "message": output}
    of_predecessor = {"involvedObject": head | {"uid": "0"}, "lastTimestamp": "2", "message": "another Pod's"}
    events = [own, of_predecessor]
    api.list.side_effect = lambda resource, *_, **__: head | {"items": events if resource == "events" else []}
    reader = mock.Mock(diagnose=lambda *target: details.Diagnostician(api).explain(pod))
    monkeypatch.setattr(details, "ObjectReader", lambda *connection: reader)
    api.call.side_effect = lambda method, path, *query, **options: output if path.endswith("/log") else {}
    monkeypatch.setattr(details, "object_history", mock.AsyncMock(return_value=details.History()))
    sections = asyncio.run(details.DetailReader(api, mock.Mock(), mock.Mock(), Path()).describe("pods", "default/a"))
    assert sections["log"]["items"][0]["text"] == text
    assert [event["message"] for event in sections["events"]["items"]] == [text]
    assert sections["findings"]["items"][0]["summary"].partition("status 1:")[2].split() == text.split()


def describe_actor(data_dir, log, state):
    if log is not None:
        (data_dir / "logs").mkdir(exist_ok=True)
        (data_dir / "logs" / "backup@m1.log").write_bytes(log)
    client = mock.Mock(request=mock.AsyncMock(return_value=Inspection(state)))
    reader = details.DetailReader(mock.Mock(), client, lambda: Directory(Path("/run"), []), data_dir)
    return asyncio.run(reader.describe_actor("backup@m1"))


def test_log_of_an_actor_has_structured_and_plain_lines(tmp_path):
    line = {"actor": "backup@m1", "timestamp": "2026-01-02T03:04:05Z", "level": "error", "event": "failed", "key": "a"}
    log = json.dumps(line).encode() + b'\n\x1b[31mprinted\xff\n[1]\n{"level": 1}\n'
    newest, *others, oldest = describe_actor(tmp_path, log, {})["log"]["items"]
    assert oldest == {"at": "2026-01-02T03:04:05Z", "level": "error", "event": "failed", "text": "key=a"}
    assert [each["text"] for each in (newest, *others)] == ['{"level": 1}', "[1]", "printed\N{REPLACEMENT CHARACTER}"]


def test_log_and_state_of_an_actor_are_bounded(tmp_path):
    state = {"raw": b"\0", "long": "x" * 9999, "small": {"a": None}, "large": {number: 1 for number in range(1000)}}
    sections = describe_actor(tmp_path, b"".join(b"line %d\n" % number for number in range(10_000)), state)
    assert [each["text"] for each in sections["log"]["items"]] == [f"line {n}" for n in range(9999, 9969, -1)]
    fields = {each["path"]: each["value"] for each in sections["state"]["items"]}
    assert len(fields) == details.MAX_STATE_FIELDS + 1 and len(fields["long"]) == details.MAX_VALUE_LENGTH + 1
    assert (fields["small"], fields["large.0"], fields["…"]) == ('{"a": null}', "1", "853 more")
    (only,) = describe_actor(tmp_path, b"x" * 100_000 + b"end\n", {})["log"]["items"]
    assert only["text"].endswith("end") and len(only["text"]) == details.MAX_LINE_LENGTH + len(" … ")


def test_missing_log_is_reported(tmp_path):
    assert describe_actor(tmp_path, None, {})["log"]["error"].endswith("backup@m1.log: No such file or directory")


def test_only_a_known_actor_is_described():
    collector = mock.Mock(has_actor={"backup@m1"}.__contains__)
    handler = ActionHandler(mock.Mock(), Path("/run"), Path(), collector, mock.Mock(), mock.Mock())
    answer = asyncio.run(handler.perform_action({"do": "describe", "resource": "actor", "of": "../other"}))
    assert answer["fault"] == "no actor on this machine is named '../other'"


def test_conditions_are_matched_by_type_if_their_types_are_distinct():
    def compare(old, new, by_type=True):
        old, new = ({"status": {"conditions": conditions}} for conditions in (old, new))
        return changed_fields(old, new, conditions_by_type=by_type)

    ready, unready, added = {"type": "Ready", "status": "True"}, {"type": "Ready", "status": "False"}, {"type": "New"}
    assert compare([ready], [added, unready]) == [
        FieldChange("status.conditions[Ready].status", "True", "False"),
        FieldChange("status.conditions[New]", None, added),
    ]
    by_index = [FieldChange("status.conditions[0].status", "True", "False")]
    assert compare([ready], [unready], by_type=False) == by_index
    for irregular in (ready, "text", {"type": []}):
        assert compare([ready, irregular], [unready, irregular]) == by_index
