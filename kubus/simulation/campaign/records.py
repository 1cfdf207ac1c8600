"""The input and the result of a seeded run."""

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.meta import Object
from kubus.verdict import Evidence, Verdict, decide

INVALID_INPUT = "invalid-input"  # in place of an invariant, if one of the user's manifests or checks is invalid
CHECK_TIMEOUT_S = 60.0  # covers a failover, and the backoff after the longest fault


class RunOptions(msgspec.Struct, frozen=True):
    config: ClusterConfig
    duration_s: float
    fault_kinds: list[str]
    manifests: list[tuple[str, int | None, Object]] = []  # file, line and object
    kept_faults: list[int] | None = None  # the numbers of the planned faults to inject; None for all
    shrinks: bool = True
    has_trace: bool = False
    actors: list[str] = []  # the full names of the selected custom actors
    checks: list[str] = []  # each as MODULE:FUNCTION
    check_timeout_s: float = CHECK_TIMEOUT_S
    is_liveness: bool = False  # whether the faults are permanent
    odd_seed_config: ClusterConfig | None = None  # replaces `config` in every second seed
    changes_members: bool = False  # whether an administrator adds and removes members of the datastore
    is_recovery: bool = False  # whether the datastore is restored, reset or replaced


class RunResult(msgspec.Struct, frozen=True):
    seed: int
    verdict: Verdict
    invariant: str = ""  # the name of the one that is broken; empty unless the run has failed
    fault_numbers: list[int] = []
    begun_numbers: list[int] = []
    faults: list[str] = []  # descriptions of those that had begun
    trace_hash: str = ""
    virtual_s: float = 0.0
    total_virtual_s: float = 0.0  # with the repetitions that have shrunk a failure
    cpu_s: float = 0.0  # likewise
    trace: list[str] = []


def aborted_run(seed: int, invariant: str, reason: str) -> RunResult:
    return RunResult(seed, decide(Evidence("the simulation", (), ()), failures=[reason]), invariant)
