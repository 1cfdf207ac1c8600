"""Derives the options of a replay from the timeline of an earlier run."""

from typing import Any, NamedTuple

from kubus.chaos.observations import Observations
from kubus.chaos.probe import PROBE_TIMEOUT_S, is_url


class Replay(NamedTuple):
    options: dict[str, Any]  # the arguments of `Cluster.chaos`
    omitted_probe: str  # a recorded shell command that does not run, so the replay cannot pass


def plan_replay(
    recorded: Observations,
    *,
    may_run_command: bool = False,
    probe: str = "",
    gap_s: float | None = None,
    probe_timeout_s: float | None = None,
) -> Replay:
    """Keep every recorded option that the arguments do not replace.

    A timeline may come from a bug report, so its shell command runs only with `may_run_command`. Its URL is safe to
    use, because a probe URL can only name this machine or the cluster.
    """
    recorded_probe = recorded.probe or recorded.omitted_probe
    if not probe and (may_run_command or is_url(recorded_probe)):
        probe = recorded_probe
    options = {
        "seed": recorded.seed,
        "duration_s": recorded.duration_s,
        "steps": recorded.steps,
        "actors": recorded.actors,
        "probe": probe,
        "gap_s": recorded.gap_s if gap_s is None else gap_s,
        "probe_timeout_s": probe_timeout_s or recorded.probe_timeout_s or PROBE_TIMEOUT_S,
    }
    return Replay(options, "" if probe else recorded_probe)
