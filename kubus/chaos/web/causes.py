"""Explains dropped requests from what was recorded, without knowledge of any server.

A `Hazard` is an interval in which a Pod was seen in a state that drops requests in a certain way. A hazard is named as
a cause only if a request has failed in that way at that time, and not on a connection to another Pod.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from functools import partial
from typing import NamedTuple

from kubus.actors.kubelet.lifecycles.messages import ContainerStop
from kubus.chaos.web.records import CUT, REFUSED, RESET, TIMED_OUT, UNREACHABLE, HttpRequest, PodLife, TrafficRecord

SLACK_S = 1.0  # the proxy, the kubelet and the recording learn of a change at different times
ROUTING_DELAY_S = 2.5  # a cluster that needs longer than this to remove an endpoint is overloaded
KILLED_EXIT_CODE = 137
GATEWAY_STATUSES = ("status 502", "status 503", "status 504")
GATEWAY_ERRORS = (*GATEWAY_STATUSES, TIMED_OUT)  # a proxy has not reached a Pod


class Cause(Enum):
    """Of several that fit a request equally well, the first is named."""

    ALL_EVICTED = auto()
    ALL_REPLACED = auto()
    READINESS_LOST = auto()
    STOPPED_EARLY = auto()
    READY_BEFORE_LISTENING = auto()
    SLOW_CLUSTER = auto()
    BACKEND_STOPPED_FIRST = auto()
    SIGNAL_IGNORED = auto()
    CONNECTIONS_OPEN = auto()
    GRACE_TOO_SHORT = auto()
    CUT_AT_SIGNAL = auto()
    READY_BEFORE_WORKING = auto()


class Symptom(Enum):
    UNCONNECTED = auto()  # a request that began in the interval found no server
    REJECTED = auto()  # a new connection in the interval reached the Pod, which failed it
    ABORTED = auto()  # a request failed in the interval while the Pod had it


class Hazard(NamedTuple):
    cause: Cause
    symptom: Symptom
    start_s: float
    end_s: float
    pod: str
    origin_s: float  # the change that has led to it
    evidence: str
    sent_after_s: float = -math.inf  # it explains no request that began earlier
    errors: tuple[str, ...] = ()  # if set, it explains only these

    def admits(self, request: HttpRequest) -> bool:
        return request.start_s > self.sent_after_s and (not self.errors or request.error in self.errors)


def shutdown_time_s(record: TrafficRecord) -> float:
    """Return how long a graceful server needs after its signal: for a request in progress, and for one more."""
    return 2 * (record.usual_s + SLACK_S)


def was_killed(stop: ContainerStop) -> bool:
    """Return whether a container was still running at the end of its grace period."""
    return stop.exit_code == KILLED_EXIT_CODE and (stop.exited_s or 0) >= stop.signalled_s + stop.grace_s


def explain(record: TrafficRecord, lag_s: float) -> list[tuple[HttpRequest, Hazard | None]]:
    """Return each dropped request with its cause, if the record shows one."""
    hazards = [*_outages(record.pods), *_warm_ups(record)]
    for pod in record.pods:
        hazards += [*(_start_hazards(pod) if record.is_port_confirmed else ()), *_stop_hazards(pod, record, lag_s)]
    hazards.sort(key=lambda hazard: hazard.cause.value)
    names = {ip: pod.name for pod in record.pods for ip in pod.ips}
    dropped = [each for each in record.requests if each.is_dropped]
    explained = [(each, _find_hazard(each, names.get(each.peer, ""), hazards, record)) for each in dropped]
    # A status that mostly occurs outside of hazards falls into one only by chance.
    inside = Counter(each.error for each, hazard in explained if hazard)
    outside = Counter(each.error for each, hazard in explained if not hazard and each.error.startswith("status"))
    return [(each, hazard if inside[each.error] > outside[each.error] else None) for each, hazard in explained]


def _find_hazard(request: HttpRequest, pod: str, hazards: Sequence[Hazard], record: TrafficRecord) -> Hazard | None:
    def distance_s(hazard: Hazard) -> float:
        at_s = request.end_s if hazard.symptom is Symptom.ABORTED else request.start_s
        if hazard.symptom is Symptom.ABORTED and request.error == TIMED_OUT and pod:  # the Pod vanished silently
            at_s = max(request.start_s, min(at_s, hazard.end_s))
        if hazard.symptom is Symptom.UNCONNECTED and request.error == RESET:  # it may have waited in the backlog
            at_s = min(request.end_s, max(at_s, hazard.start_s))
        return max(hazard.start_s - at_s, at_s - hazard.end_s, 0.0)

    for symptom in _symptoms(request, is_direct=bool(pod), has_frontend=bool(record.frontend)):
        fitting = [
            each for each in hazards if each.symptom is symptom and pod in ("", each.pod) and each.admits(request)
        ]
        if fitting and distance_s(nearest := min(fitting, key=distance_s)) <= SLACK_S:
            return nearest
    return None


def _symptoms(request: HttpRequest, *, is_direct: bool, has_frontend: bool) -> tuple[Symptom, ...]:
    """Return what a failure can mean, the likeliest first. `is_direct` says that its connection led to a known Pod."""
    if request.error in (REFUSED, UNREACHABLE):
        return (Symptom.UNCONNECTED,)
    if has_frontend:  # it can turn any failure of a Pod into any other
        return Symptom.UNCONNECTED, Symptom.ABORTED, Symptom.REJECTED
    if request.error == RESET:
        return Symptom.UNCONNECTED, Symptom.REJECTED, Symptom.ABORTED
    if not is_direct and request.error in GATEWAY_ERRORS:
        return Symptom.UNCONNECTED, Symptom.ABORTED, Symptom.REJECTED
    if request.error == CUT or request.is_reused:
        return Symptom.ABORTED, Symptom.REJECTED
    return Symptom.REJECTED, Symptom.ABORTED


def _outages(pods: Sequence[PodLife]) -> Iterator[Hazard]:
    """Yield the intervals that began when the last ready Pod was deleted, or lost its readiness."""
    periods = [(begin_s, end_s, pod) for pod in pods for begin_s, end_s in pod.ready_periods]
    for _, start_s, pod in periods:
        if start_s < math.inf and not any(ready_s <= start_s < until_s for ready_s, until_s, _ in periods):
            end_s = min((ready_s for ready_s, _, _ in periods if ready_s > start_s), default=math.inf)
            if unready := [each.name for each in pods if each.has_lost_readiness_at(start_s)]:
                cause, reason = Cause.READINESS_LOST, f"{', '.join(unready)} had stopped being ready"
            else:
                cause, verb = (Cause.ALL_EVICTED, "evicted") if pod.is_evicted else (Cause.ALL_REPLACED, "deleted")
                reason = f"all were {verb} before a replacement was ready"
            length = f"for {end_s - start_s:.1f} s" if end_s < math.inf else "any more"
            evidence = f"No Pod was ready {length}, because {reason}."
            yield Hazard(cause, Symptom.UNCONNECTED, start_s, end_s, "", start_s, evidence)


def _start_hazards(pod: PodLife) -> Iterator[Hazard]:
    if not pod.is_new or (ready_s := pod.ready_s) is None:
        return
    if pod.starting_s is not None and pod.starting_s > ready_s:
        end_s = pod.listening_s or pod.starting_s
        evidence = f"{pod.name} was ready and got traffic for {end_s - ready_s:.2f} s before it listened."
        yield Hazard(Cause.READY_BEFORE_LISTENING, Symptom.UNCONNECTED, ready_s, end_s, pod.name, ready_s, evidence)


def _warm_ups(record: TrafficRecord) -> list[Hazard]:
    """Return the intervals in which new Pods failed their first requests, if one of them was seen to get over that."""
    hazards, has_recovered = [], False
    dropped = [each for each in record.requests if each.is_dropped]
    for pod in record.pods:
        if not pod.is_new or (ready_s := pod.ready_s) is None:
            continue
        until_s = min((stop.signalled_s for stop in pod.stops), default=record.settled_s or math.inf)
        own = [each for each in dropped if each.peer in pod.ips and (not pod.stops or each.end_s < until_s)]
        if own and own[0].start_s - max(ready_s, pod.listening_s or 0) < SLACK_S:
            end_s = max(own[-1].start_s, ready_s)
            has_recovered |= end_s + SLACK_S < min(until_s, pod.unlisted_s or math.inf)
            text = f"{pod.name} listened, but failed requests in its first {end_s - ready_s:.1f} s of readiness."
            hazards.append(
                Hazard(Cause.READY_BEFORE_WORKING, Symptom.REJECTED, ready_s, end_s, pod.name, ready_s, text)
            )
    return hazards if has_recovered else []


def _stop_hazards(pod: PodLife, record: TrafficRecord, lag_s: float) -> Iterator[Hazard]:
    assert record.settings is not None
    stop = next((each for each in reversed(pod.stops) if each.container == record.settings.container), None)
    if stop is None or (deleted_s := pod.deleted_s) is None:
        return
    closed_s, unlisted_s = pod.closed_s or stop.exited_s or math.inf, max(pod.unlisted_s or deleted_s, deleted_s)
    hazard = partial(_stop_hazard, pod)
    if min(closed_s, stop.signalled_s) - deleted_s > lag_s + ROUTING_DELAY_S:
        if closed_s < unlisted_s + SLACK_S:
            text = f"was still an endpoint {unlisted_s - deleted_s:.1f} s after its deletion, with a lag of {lag_s:g} s"
            yield hazard(Cause.SLOW_CLUSTER, Symptom.UNCONNECTED, closed_s, unlisted_s, text)
    else:
        if closed_s < unlisted_s + SLACK_S:
            delay_s, more_s = closed_s - stop.signalled_s, unlisted_s - closed_s
            text = f"stopped listening {abs(delay_s):.2f} s {'before' if delay_s < 0 else 'after'} {_signal(stop)}, "
            text += f"and got traffic for {more_s:.1f} s more" if more_s >= 0.05 else "just as its traffic ended"
            yield hazard(Cause.STOPPED_EARLY, Symptom.UNCONNECTED, closed_s, max(closed_s, unlisted_s), text)
        if (more_s := unlisted_s - stop.signalled_s) > 0:
            text = f"failed new requests after {_signal(stop)}, and got traffic for {more_s:.1f} s more"
            yield hazard(Cause.STOPPED_EARLY, Symptom.REJECTED, stop.signalled_s, unlisted_s, text)
    yield from _backend_hazards(pod, stop, record)
    if stop.exited_s is not None:
        yield from _exit_hazards(pod, stop, record, closed_s)


def _backend_hazards(pod: PodLife, proxy: ContainerStop, record: TrafficRecord) -> Iterator[Hazard]:
    """Yield the intervals in which the server still worked, but a container that it may pass requests to did not."""
    hazard = partial(_stop_hazard, pod, Cause.BACKEND_STOPPED_FIRST, Symptom.ABORTED)
    end_s = min(proxy.exited_s or math.inf, proxy.signalled_s + shutdown_time_s(record))
    for other in pod.stops:
        if other.container != proxy.container and other.signalled_s < end_s:
            text = f"still served requests in {proxy.container} "
            text += f"after its container {other.container} had got {_signal(other)}"
            # From the proxy's own signal on, other errors can be its own.
            yield hazard(other.signalled_s, end_s, text)._replace(errors=GATEWAY_STATUSES)
            if other.signalled_s < proxy.signalled_s - SLACK_S:
                yield hazard(other.signalled_s, proxy.signalled_s - SLACK_S / 2, text)


def _exit_hazards(pod: PodLife, stop: ContainerStop, record: TrafficRecord, closed_s: float) -> Iterator[Hazard]:
    """Yield the ways in which a server can have ended with requests in progress."""
    assert stop.exited_s is not None
    signal, exited_s, killed_s = _signal(stop), stop.exited_s, stop.signalled_s + stop.grace_s

    def hazard(cause: Cause, start_s: float, end_s: float, evidence: str) -> Hazard:
        return _stop_hazard(pod, cause, Symptom.ABORTED, start_s, end_s, evidence)

    ending = f"at the end of its grace period, {stop.grace_s:.0f} s after {signal}"
    if was_killed(stop) and closed_s >= killed_s and stop.grace_s > record.usual_s + ROUTING_DELAY_S:
        yield hazard(Cause.SIGNAL_IGNORED, stop.signalled_s, exited_s, f"still listened when it was killed, {ending}")
    elif was_killed(stop):
        yield hazard(Cause.GRACE_TOO_SHORT, killed_s, exited_s, f"was killed with requests in progress, {ending}")
    # By then, each connection has had a response with which the server could have closed it.
    if (drained_s := max(closed_s, stop.signalled_s) + record.usual_s + SLACK_S) < exited_s:
        text = "stopped listening, but kept its connections open, and took new requests on them until it "
        text += f"{'was killed' if was_killed(stop) else 'exited'}, {exited_s - stop.signalled_s:.0f} s after {signal}"
        yield hazard(Cause.CONNECTIONS_OPEN, drained_s, exited_s, text)._replace(sent_after_s=drained_s)
    text = f"failed requests after {signal}, and exited {exited_s - stop.signalled_s:.1f} s after it"
    yield hazard(Cause.CUT_AT_SIGNAL, stop.signalled_s, min(exited_s, killed_s - SLACK_S), text)


def _stop_hazard(pod: PodLife, cause: Cause, symptom: Symptom, start_s: float, end_s: float, evidence: str) -> Hazard:
    assert pod.deleted_s is not None
    return Hazard(cause, symptom, start_s, end_s, pod.name, pod.deleted_s, f"{pod.name} {evidence}.")


def _signal(stop: ContainerStop) -> str:
    return stop.signal or "SIGTERM (or its image's STOPSIGNAL)"
