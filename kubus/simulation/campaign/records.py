"""The input and the result of a seeded run."""

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.meta import Object

INVALID_INPUT = "invalid-input"  # in place of an invariant, if the API server refuses one of the user's manifests


class RunOptions(msgspec.Struct, frozen=True):
    config: ClusterConfig
    duration_s: float
    fault_kinds: list[str]
    manifests: list[tuple[str, int | None, Object]] = []  # file, line and object
    kept_faults: list[int] | None = None  # the numbers of the planned faults to inject; None for all
    shrinks: bool = True
    has_trace: bool = False


class RunResult(msgspec.Struct, frozen=True):
    seed: int
    invariant: str = ""  # the name of the one that is broken; empty if the run has passed
    detail: str = ""
    fault_numbers: list[int] = []
    faults: list[str] = []  # descriptions of those that had begun
    trace_hash: str = ""
    virtual_s: float = 0.0
    cpu_s: float = 0.0
    trace: list[str] = []
