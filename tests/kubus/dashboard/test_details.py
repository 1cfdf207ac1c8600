"""Tests of the errors, logs and changes that the side panel shows."""

import asyncio
from unittest import mock

import pytest

from kubus.cluster.history.changes import FieldChange, changed_fields
from kubus.cluster.history.reader import UnknownResourceError
from kubus.dashboard import details


def read_changes(monkeypatch, error):
    monkeypatch.setattr(details, "recent_history", mock.AsyncMock(side_effect=error))
    return asyncio.run(details.DetailReader(mock.Mock(), mock.Mock(), mock.Mock()).recent_changes())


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
    api.get.return_value = {"metadata": {}, "spec": spec, "status": {"containerStatuses": [container]}}
    api.list.return_value = {"items": [{"involvedObject": {"kind": "Pod"}, "lastTimestamp": "1", "message": output}]}
    api.call.return_value = output
    monkeypatch.setattr(details, "object_history", mock.AsyncMock(return_value=details.History()))
    sections = asyncio.run(details.DetailReader(api, mock.Mock(), mock.Mock()).describe("pods", "default/a"))
    assert sections["log"]["items"][0]["text"] == text
    assert [sections[name]["items"][0]["message"] for name in ("events", "findings")] == [text, text]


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
