"""Read the tables of feature gates, ungated changes and APIs. The comment at the top of each file has its format."""

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

VERSIONS = ("1.32", "1.33", "1.34", "1.35", "1.36", "1.37", "1.38")


class Gate(NamedTuple):
    name: str
    support: str
    history: list[str]  # such as ["1.32:alpha", "1.33:beta+"]
    needs: list[str]
    fields: list[tuple[str, str]]  # targets and paths

    def stage(self, version: str) -> str:
        """Return the gate's stage in a version, or "" if the gate is newer."""
        return state_in(version, self.history).removesuffix("+")

    def default(self, version: str) -> bool:
        return state_in(version, self.history).endswith("+")

    def lacks_api(self, version: str) -> bool:
        """Return whether the gate needs an API that Kubus does not serve in a version, such as an alpha API."""
        states = [state_in(version, api.history) for api in read_apis() if api.gate == self.name]
        return bool(states) and not any(states)


class Api(NamedTuple):
    group_version: str
    resource: str
    gate: str
    history: list[str]
    needs_gate: bool = True  # otherwise, objects are stored without effect while the gate is off

    @property
    def config_keys(self) -> tuple[str, str]:
        """The keys of `runtime_config` that switch this API."""
        return self.group_version, f"{self.group_version}/{self.resource}"


def minor_of(version: str) -> int:
    return int(version.partition(".")[2])


def state_in(version: str, history: list[str]) -> str:
    """Return the state that a list of VERSION:STATE gives a version, or "" if the list begins later."""
    for entry in reversed(history):
        since, _, state = entry.partition(":")
        if minor_of(since) <= minor_of(version):
            return state
    return ""


def _rows(file_name: str) -> Iterator[list[str]]:
    for line in Path(__file__).with_name(file_name).read_text().splitlines():
        if line and not line.startswith("#"):
            yield line.split()


def read_gates() -> dict[str, Gate]:
    """Return the gates by name. The result is not cached, because a process needs only their values after its start."""
    gates: list[Gate] = []
    for first, *words in _rows("gates.txt"):
        if first == "needs":
            gates[-1].needs.extend(words)
        elif first == "drops":
            gates[-1].fields.extend((words[0], path) for path in words[1:])
        else:
            gates.append(Gate(first, words[0], words[1:], [], []))
    return {gate.name: gate for gate in gates}


def read_changes(version: str) -> dict[str, bool]:
    """Return whether a version has each ungated change."""
    return {name: minor_of(since) <= minor_of(version) for name, since, *_ in _rows("changes.txt")}


def read_apis() -> list[Api]:
    return [
        Api(group_version, resource, gate.strip("-?"), history, not gate.endswith(("-", "?")))
        for group_version, resources, gate, *history in _rows("apis.txt")
        for resource in resources.split(",")
    ]


def optional_apis(version: str) -> list[Api]:
    """Return the APIs that a version serves only if `runtime_config` enables them."""
    return [api for api in read_apis() if state_in(version, api.history) in ("off", "deprecated")]
