"""Tests of decoding in several threads."""

import subprocess
import sys

import pytest

# The nested types make msgspec run Python code, and so release the GIL, while it analyzes the outer type.
FIRST_USE = """
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import msgspec

from kubus.bus import record

sys.setswitchinterval(1e-6)
barrier = threading.Barrier(4)


def decode(kind):
    barrier.wait()
    return record.decode(msgspec.msgpack.encode([[]] * 20), kind).field19


with ThreadPoolExecutor(4) as threads:
    for _ in range(50):
        fields = [(f"field{number}", list[msgspec.defstruct("Inner", [("value", "int")])]) for number in range(20)]
        outer = msgspec.defstruct("Outer", fields, bases=(record.Record,))
        assert list(threads.map(decode, [outer] * 4)) == [[]] * 4
"""


@pytest.mark.processes
def test_threads_can_decode_a_type_for_the_first_time_together():
    done = subprocess.run([sys.executable, "-c", FIRST_USE], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
