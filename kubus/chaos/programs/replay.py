"""Derives the options of a replay from the timeline of an earlier run."""

import dataclasses
import os
import warnings
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Literal, NamedTuple

import msgspec

from kubus.chaos.checks.observations import Observations
from kubus.chaos.faults import WAIVERS, InvalidFaultsError
from kubus.chaos.observing.probe import PROBE_TIMEOUT_S, InvalidProbeError, is_function, is_url
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.recording.timeline import Timeline
from kubus.chaos.web.traffic import Traffic
from kubus.chaos.workload.datastore import DATASTORE
from kubus.chaos.workload.definition import Workload
from kubus.chaos.workload.members import Leader
from kubus.runtime.user_files.files import UserFileError, read_text
from kubus.verdict import Evidence, decide

UNSET_FAULT_OPTIONS = (0, 30.0, None, None, ())  # the defaults of `Cluster.chaos`
RECORDING_WARNING = "the replay of a recording repeats its steps, but not the code between them"
MAX_TIMELINE_BYTES = 2**30  # a history of about four million operations


class Replay(NamedTuple):
    options: dict[str, Any]  # fields of `ChaosOptions`
    omitted_probe: str  # a recorded shell command that does not run, so the replay cannot pass
    warnings: Sequence[str] = ()


class _Summary(msgspec.Struct):
    """The verdict in a timeline of release 0.6.0 or earlier, which has no `result`."""

    outcome: Literal["held", "broken", "unproved"]
    reasons: tuple[str, ...]  # of a pass, its evidence


class _SummarizedTimeline(msgspec.Struct):
    verdict: _Summary | None = None


def read_timeline(path: Path) -> Timeline:
    """Raises InvalidFaultsError."""
    try:
        text = read_text(path, MAX_TIMELINE_BYTES, allow_pipe=True)
        recorded: Timeline = msgspec.json.decode(text, type=Timeline)
        if recorded.result is None and (old := msgspec.json.decode(text, type=_SummarizedTimeline).verdict):
            reasons = {old.outcome: old.reasons}
            evidence = Evidence("the cluster", reasons.get("held", ()), tuple(map(str, recorded.steps)) or None)
            recorded.result = decide(evidence, failures=reasons.get("broken", ()), doubts=reasons.get("unproved", ()))
    except UserFileError as error:
        raise InvalidFaultsError(str(error)) from None
    except (OSError, RecursionError, msgspec.MsgspecError) as error:
        raise InvalidFaultsError(f"{path} is not a valid timeline: {error}") from None
    return recorded


def plan_replay(
    recorded: Observations,
    *,
    may_run_command: bool = False,
    probe: str | Callable[[], object] = "",
    gap_s: float | None = None,
    probe_timeout_s: float | None = None,
    workload: Workload | None = None,
    leader: Leader = "",
    recovery_timeout_s: float | None = None,
    traffic: Traffic | None = None,
) -> Replay:
    """Keep every recorded option that the arguments do not replace.

    A timeline may come from a bug report, so its shell command runs only with `may_run_command`. Its URL is safe to
    use, because a probe URL can only name this machine or the cluster. A timeline has no other code, so this
    raises InvalidFaultsError or InvalidProbeError unless a workload or a probe function is given again.
    """
    recorded_probe = recorded.probe or recorded.omitted_probe
    if not probe and is_function(recorded_probe):
        raise InvalidProbeError("the recorded probe was a function; pass a probe to the replay")
    if not probe and (may_run_command or is_url(recorded_probe)):
        probe = recorded_probe
    options: dict[str, Any] = {
        "seed": recorded.seed,
        "duration_s": recorded.duration_s,
        "steps": recorded.steps,
        "actors": recorded.actors,
        "probe": probe,
        "gap_s": recorded.gap_s if gap_s is None else gap_s,
        "probe_timeout_s": probe_timeout_s or recorded.probe_timeout_s or PROBE_TIMEOUT_S,
        "leader": leader or recorded.leader,
        "workload": workload,
        "traffic": _replayed_traffic(recorded.traffic.traffic, traffic) if recorded.traffic else traffic,
        "skipped": tuple(recorded.skipped),
        "no_power_loss": recorded.no_power_loss,
        "watched_pods": recorded.pods,
        "recovery_timeout_s": recovery_timeout_s or recorded.given_recovery_timeout_s,
    }
    if (record := recorded.workload) and not record.selector:
        options["workload"] = workload or DATASTORE
    elif record and (workload is None or workload is DATASTORE):
        raise InvalidFaultsError("the recorded run had a workload; pass the same one to the replay")
    elif record and workload:
        waive = [*(name for name in recorded.waived if name in WAIVERS), *workload.waive]
        options["workload"] = dataclasses.replace(workload, members=workload.members or record.selector, waive=waive)
        options["namespace"] = record.namespace
    differences = [RECORDING_WARNING] if recorded.is_scripted else []
    if recorded.traffic and traffic:
        given = {name.lower() for name in traffic.headers}
        if missing := [name for name in recorded.traffic.traffic.headers if name.lower() not in given]:
            differences.append(f"the replay's requests lack these headers of the recorded ones: {', '.join(missing)}")
    return Replay(options, "" if probe else recorded_probe, differences)


def _replayed_traffic(recorded: Traffic, given: Traffic | None) -> Traffic:
    """Raise InvalidFaultsError instead of replaying with requests that lack a part of the recorded ones."""
    if given is None and not (recorded.headers or recorded.body):
        return recorded
    if given is None:
        parts = {"URL": True, "method": recorded.method != "GET", "headers": recorded.headers, "body": recorded.body}
        needed = ", ".join(part for part, is_needed in parts.items() if is_needed)
        raise InvalidFaultsError(f"a timeline has no values of headers and no body; pass these to the replay: {needed}")
    if (given.method == "GET" and recorded.method != "GET") or (recorded.body and not given.body):
        with_body = " and a body" if recorded.body else ""
        raise InvalidFaultsError(f"the recorded requests had the method {recorded.method}{with_body}; pass the same")
    return given


def replay_options(
    source: Timeline | str | os.PathLike[str], given: ChaosOptions, gap_s: float | None, probe_timeout_s: float | None
) -> ChaosOptions:
    """Return the options for `Cluster.chaos(replay=...)`. The command in a file never runs. Raises ValueError."""
    if (given.seed, given.duration_s, given.faults, given.steps, given.actors) != UNSET_FAULT_OPTIONS:
        raise InvalidFaultsError(
            "a replay keeps its faults, so you cannot set seed, duration_s, faults, steps or actors"
        )
    replay = plan_replay(
        source if isinstance(source, Timeline) else read_timeline(Path(source)),
        may_run_command=isinstance(source, Timeline),
        probe=given.probe,
        gap_s=gap_s,
        probe_timeout_s=probe_timeout_s,
        workload=given.workload,
        leader=given.leader,
        traffic=given.traffic,
        recovery_timeout_s=given.recovery_timeout_s,
    )
    if replay.omitted_probe:
        raise InvalidProbeError(f"the recorded probe was the command {replay.omitted_probe!r}; pass it to the replay")
    for warning in replay.warnings:
        warnings.warn(warning, stacklevel=2)
    options = msgspec.structs.replace(given, **replay.options)
    if given.namespace not in ("default", options.namespace):
        raise InvalidFaultsError(f"namespace has no effect, because the recorded run used {options.namespace!r}")
    return options
