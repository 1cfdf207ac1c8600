"""What `kubus logs` prints on a terminal, and how `kubus call` describes methods."""

import json

import click
import pytest

from kubus.cli.debugging.logs import format_entry
from kubus.cluster.client.method_calls import describe_method, role_methods

ENTRY = {"actor": "state@m1", "event": "failed", "level": "error", "timestamp": "2026-01-02T03:04:05.678901Z"}
HEAD = "2026-01-02 03:04:05.678 error   failed"


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        (json.dumps(ENTRY | {"key": "a/b", "why": "two words", "n": [1]}), f'{HEAD} key=a/b why="two words" n=[1]'),
        (
            json.dumps(ENTRY | {"exception": "Traceback\n  x\n", "n": 1}),
            f"{HEAD} n=1\n  exception:\n    Traceback\n      x",
        ),
        (json.dumps(ENTRY | {"\x07": "\x1b]0;title\x9b"}), HEAD + r" \x07=\x1b]0;title\x9b"),
        ("plain \x1b[2J text", r"plain \x1b[2J text"),
        ('{"msg": "of another program"}', '{"msg": "of another program"}'),
        ("[1]", "[1]"),
    ],
)
def test_a_log_entry_is_readable_and_cannot_control_the_terminal(line, shown):
    assert click.unstyle(format_entry(line)) == shown


def test_a_method_is_described_with_its_nested_and_tagged_records():
    method = describe_method(role_methods("state")["state.txn"])
    assert method.signature.startswith("(txn: Txn")
    assert any(record.startswith('Put(type: "put", key: bytes, value: bytes') for record in method.records)
