"""What a verdict needs to know about one strike of a fault. The evidence says the same in words, only for people."""

from collections.abc import Collection

import msgspec

from kubus.actors.kubelet.faults.messages import PodFacts


class StrikeFacts(msgspec.Struct, frozen=True, omit_defaults=True):
    """Timelines store this. The first four fields gather the `PodFacts` of all struck Pods."""

    spared_volumes: tuple[str, ...] = ()
    volumes_hiding_renames: tuple[str, ...] = ()
    write_back_s: float | None = None  # the shortest of their machines
    killed_at: str = ""
    was_stopping: bool = False  # when it was killed at that change
    was_only_deleted: bool = False  # a Pod was meant to crash, but its kubelet takes no faults
    slow_pod: str = ""  # as NAMESPACE/NAME, if it had not stopped after `grace_s`
    grace_s: int = 0
    watch_problem: str = ""  # why the kubelet could not watch the Pod's files


NO_FACTS = StrikeFacts()


def gather_facts(pods: Collection[PodFacts]) -> StrikeFacts:
    return StrikeFacts(
        spared_volumes=tuple(sorted({name for pod in pods for name in pod.spared_volumes})),
        volumes_hiding_renames=tuple(sorted({name for pod in pods for name in pod.volumes_hiding_renames})),
        write_back_s=min((pod.write_back_s for pod in pods if pod.write_back_s is not None), default=None),
        killed_at=next((pod.killed_at for pod in pods if pod.killed_at), ""),
    )


def describe_aimed_crash(facts: StrikeFacts) -> str:
    text = f"killed as it {facts.killed_at}"
    return f"{text} in its shutdown" if facts.was_stopping else text


def describe_slow_stop(facts: StrikeFacts) -> str:
    return f"{facts.slow_pod} had not stopped after a grace period of {facts.grace_s} s"


def describe_watch_problem(facts: StrikeFacts) -> str:
    return f"the kubelet could not watch the Pod's files: {facts.watch_problem}"
