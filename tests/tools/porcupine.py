"""Compares the linearizability checker with Porcupine: python -m tests.tools.porcupine DIRECTORY

DIRECTORY is a checkout of github.com/anishathalye/porcupine. It has Jepsen's logs of etcd, and its tests state the
verdict for each. The exit status is 1 unless all verdicts agree.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace

from kubus.chaos.history.linearizability import find_counterexample
from kubus.chaos.history.operations import Kind, Operation, Status

EVENT = re.compile(r"(\d+)\s+:(invoke|ok|fail)\s+:(read|write|cas)\s+(.*)")
VERDICT = re.compile(r"checkJepsen\(t, (\d+), (true|false)\)")


def parse_log(text: str) -> Iterator[Operation]:
    """Yield the operations of a log, with the positions of their events as times."""
    running: dict[str, Operation] = {}
    for position, (process, event, kind, argument) in enumerate(EVENT.findall(text)):
        *_, expected, value = None, None, *map(int, re.findall(r"\d+", argument))
        if event == "invoke":
            assert process not in running
            running[process] = Operation(Kind(kind), "k", value, Status.UNKNOWN, position, position, expected=expected)
        elif event == "ok" or kind == "cas":
            call = running.pop(process)
            yield replace(call, value=value, status=Status.ACKNOWLEDGED, end_s=position, swapped=event == "ok")
        else:
            yield replace(running.pop(process), status=Status.FAILED, end_s=position)
    yield from running.values()


def main(directory: Path) -> int:
    verdicts = VERDICT.findall((directory / "porcupine_test.go").read_text())
    agreed = []
    for number, verdict in verdicts:
        log = directory / "test_data" / "jepsen" / f"etcd_{int(number):03}.log"
        is_linearizable = not find_counterexample(parse_log(log.read_text()))
        if is_linearizable == (verdict == "true"):
            agreed.append(is_linearizable)
        else:
            print(f"{log.name}: Porcupine's verdict is {verdict}")
    print(f"{len(agreed)} of {len(verdicts)} verdicts agree; {sum(agreed)} of those histories are linearizable")
    return int(not verdicts or len(agreed) < len(verdicts))


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])) if len(sys.argv) == 2 else __doc__)
