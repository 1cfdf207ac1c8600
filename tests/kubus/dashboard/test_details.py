"""Tests of the errors that the side panel shows."""

import asyncio
from unittest import mock

import pytest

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
