"""Decides what the recorded HTTP traffic contributes to a verdict."""

import itertools
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from kubus.chaos.checks.observations import FAULT_INJECTED, Account, Observations
from kubus.chaos.checks.starvation import application_delays
from kubus.chaos.faults import Disrupt, PodFault
from kubus.chaos.web.advice import advise
from kubus.chaos.web.causes import Cause, Hazard, explain, was_killed
from kubus.chaos.web.records import TIMED_OUT, UNSENT, HttpRequest, PodLife, TrafficRecord
from kubus.chaos.web.traffic import MIN_RATE, Traffic
from kubus.verdict import counted

MAX_PAUSE_S = 1.0  # a longer gap between two requests could hide a Pod's whole outage
MAX_UNWATCHED_SHARE = 0.05  # of the time, in which the traffic was thinner than the lowest rate that a test may have
MAX_UNSENT_SHARE = 0.5  # beyond this, the service has not had the load that the user asked for
MAX_QUEUE_GROWTH_S = 0.2  # of the fastest response, between the halves of the baseline
LASTING_ERROR_PERCENT = 20  # beyond the allowed share; less can be chance in the short time after the faults
MAX_CROSSING_PERCENT = 1  # beyond the allowed share; a request crosses the close of an idle connection only by chance

Explained = Sequence[tuple[HttpRequest, Hazard | None]]


def why_unsteady(traffic: Traffic, sent: Sequence[HttpRequest]) -> str:
    """Return why a service that answers like this without faults cannot be tested, or ""."""
    if len(sent) < 2:
        return "the traffic generator cannot keep its schedule, because this machine is overloaded"
    if _exceeds(dropped := [each for each in sent if each.is_dropped], sent, traffic.max_error_percent):
        return (
            f"{traffic.url} fails {len(dropped)} of {len(sent)} requests without any fault ({_count_errors(dropped)})"
        )
    durations_s, half = [each.end_s - each.start_s for each in sent], len(sent) // 2
    if min(durations_s[half:]) - min(durations_s[:half]) > MAX_QUEUE_GROWTH_S:
        return f"{traffic.url} cannot keep up with {traffic.rate:g} requests a second; lower the rate"
    return ""


def account_for_traffic(timeline: Observations) -> Account:
    if (record := timeline.traffic) is None or record.settings is None:
        return Account()
    lag_s = max((step.lag_s for step in timeline.steps), default=0.0)
    explained = explain(record, lag_s)
    excused = [(each, hazard) for each, hazard in explained if hazard and hazard.cause is Cause.SLOW_CLUSTER]
    dropped = [(each, hazard) for each, hazard in explained if not hazard or hazard.cause is not Cause.SLOW_CLUSTER]
    sent, allowed = [each for each in record.requests if each.error != UNSENT], record.traffic.max_error_percent
    failed, doubts = Account(), list(_doubts(record))
    if _exceeds(dropped, sent, allowed):
        summary = f"{_name_steps(timeline, dropped)} dropped {len(dropped):,} of {len(sent):,} requests"
        if allowed:
            summary += f" ({allowed:g} % are allowed)"
        summary += f", with an endpoint lag of {lag_s:g} s"
        failed = Account(failures=(summary + _describe_causes(dropped, record, lag_s),))
        late = [request for request, hazard in dropped if _has_missed_deadline(request, hazard)]
        if not _exceeds([pair for pair in dropped if not _has_missed_deadline(*pair)], sent, allowed):
            period = min(each.start_s for each in late), max(each.end_s for each in late)
            failed = application_delays(timeline, failed.failures, period)
    elif _exceeds(explained, sent, allowed):
        causes = _describe_causes(excused, record, lag_s)
        doubts.append(f"{len(excused):,} requests went to Pods that had stopped{causes}")
    ambiguous = [each for each in sent if each.may_be_cut and not each.error]
    if ambiguous and _exceeds([*ambiguous, *dropped], sent, allowed + MAX_CROSSING_PERCENT) and not any(failed):
        doubts.append(
            f"{len(ambiguous):,} of {len(sent):,} requests were answered only when repeated, because the server closed "
            "a kept-alive connection as soon as it got them; clients that do not retry would fail"
        )
    last = [each for each in sent if record.settled_s is not None and each.start_s > record.settled_s]
    lasting = [each for each, hazard in explained if hazard is None and each in last]
    if not any(failed) and _exceeds(lasting, last, allowed + LASTING_ERROR_PERCENT):
        text = f"{len(lasting)} of {len(last)} requests still failed at the end ({_count_errors(lasting)})"
        failed = application_delays(timeline, [text])
    if not any(failed) and 0 < len(_deleted_pods(record)) == _count_idle_deleted_pods(record):
        doubts.append("no deleted Pod had answered a request, so no shutdown was tested")
    answered = [each.end_s - each.start_s for each in sent if not each.error]
    work = f"answered {len(answered):,} of {len(sent):,} requests (slowest {max(answered, default=0):.2f} s)"
    notes = () if failed.failures else tuple(_notes(record, lag_s))
    return Account((work,) if answered else (), doubts=tuple(doubts), notes=notes).plus(failed)


def _has_missed_deadline(request: HttpRequest, hazard: Hazard | None) -> bool:
    """Return whether a limit of the client, of a proxy, of a readiness probe or of a shutdown has dropped a request."""
    is_late = hazard is not None and hazard.cause in (Cause.READINESS_LOST, Cause.GRACE_TOO_SHORT)
    return is_late or request.error in (TIMED_OUT, "status 504")


def _exceeds(part: Sequence[object], whole: Sequence[object], percent: float) -> bool:
    return 100 * len(part) > percent * len(whole)


def _doubts(record: TrafficRecord) -> Iterator[str]:
    if record.problem:
        yield record.problem
    requests = record.requests
    starts_s = [each.start_s for each in requests if each.error != UNSENT]
    if not starts_s:
        yield "no request was sent"
        return
    times_s = [requests[0].start_s, *starts_s, requests[-1].start_s]
    pauses_s = [later - earlier for earlier, later in itertools.pairwise(times_s)]
    unwatched_s = sum(max(0.0, pause_s - 1 / MIN_RATE) for pause_s in pauses_s)
    unsent = len(requests) - len(starts_s)
    if unsent and (
        max(pauses_s) > MAX_PAUSE_S
        or min(unwatched_s, unsent / record.traffic.rate) > MAX_UNWATCHED_SHARE * (times_s[-1] - times_s[0])
        or unsent > MAX_UNSENT_SHARE * len(requests)
        or _exceeds(_possibly_dropped(requests), requests, record.traffic.max_error_percent)
    ):
        yield (
            f"the traffic generator missed {unsent:,} requests and paused for up to {max(pauses_s):.1f} s, "
            "because this machine is overloaded"
        )


def _possibly_dropped(requests: Sequence[HttpRequest]) -> list[HttpRequest]:
    """Return the dropped requests, and those that were skipped around the same time and could have failed too."""
    seconds = {round(each.start_s) + offset for each in requests if each.is_dropped for offset in (-1, 0, 1)}
    return [each for each in requests if each.error and round(each.start_s) in seconds]


def _notes(record: TrafficRecord, lag_s: float) -> Iterator[str]:
    """Yield what weakens a pass."""
    if not lag_s:
        yield "there was no endpoint lag"
    yield from _notes_on_pods(record)
    answered = [each for each in record.requests if not each.error]
    if redirected := sum(each.is_redirected for each in answered):
        share = "all" if redirected == len(answered) else f"{redirected:,} of {len(answered):,}"
        yield f"{share} answers were redirects, which are not followed"
    if record.frontend:
        yield f"the requests went through Service {record.frontend}, which can hide errors"
    if retried := sum(each.is_retried and not each.may_be_cut for each in record.requests):
        yield f"repeated {counted(retried, 'request')} because the server had closed an idle connection"
    if ambiguous := sum(each.may_be_cut for each in record.requests):
        yield f"repeated {counted(ambiguous, 'request')} that the server may have read and cut off, as browsers do"
    if unsent := sum(each.error == UNSENT for each in record.requests):
        yield f"the generator skipped {counted(unsent, 'request')}"


def _notes_on_pods(record: TrafficRecord) -> Iterator[str]:
    killed = Counter(stop.container for pod in record.pods for stop in pod.stops if was_killed(stop))
    for container, count in killed.items():
        yield (
            f"in {counted(count, 'Pod')}, the container {container} did not exit on SIGTERM (or its stop signal) "
            "and was killed, which can cut off slower requests"
        )
    if not (deleted := _deleted_pods(record)):
        yield "no Pod was deleted"
    if idle := _count_idle_deleted_pods(record):
        yield f"{idle} of {counted(len(deleted), 'deleted Pod')} had answered no request"
    peers = Counter(each.peer for each in record.requests if each.peer and not each.error)
    foreign = peers.total() - sum(peers[ip] for ip in {ip for pod in record.pods for ip in pod.ips})
    if record.is_direct and foreign:
        yield f"other Pods of the Service answered {counted(foreign, 'request')}"


def _deleted_pods(record: TrafficRecord) -> list[PodLife]:
    return [pod for pod in record.pods if pod.deleted_s is not None and pod.deleted_s >= 0]


def _count_idle_deleted_pods(record: TrafficRecord) -> int:
    """A proxy or a frontend hides which Pod has answered."""
    peers = {each.peer for each in record.requests if each.peer and not each.error}
    return sum(peers.isdisjoint(pod.ips) for pod in _deleted_pods(record)) if record.is_direct and peers else 0


def _name_steps(timeline: Observations, dropped: Explained) -> str:
    """Return the steps that had last begun when the causes arose, as the subject of a sentence."""
    begun = [
        (event.at_s, timeline.steps[event.step].fault) for event in timeline.events if event.what == FAULT_INJECTED
    ]
    names: dict[str, None] = {}
    for at_s in sorted({hazard.origin_s if hazard else request.end_s for request, hazard in dropped}):
        match next((fault for began_s, fault in reversed(begun) if began_s <= at_s), None):
            case PodFault(effect=Disrupt(kind=kind)) if kind != "lag":
                names[f"the {kind}"] = None
            case _:
                return "the service"
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def _describe_causes(dropped: Explained, record: TrafficRecord, lag_s: float) -> str:
    """Return a paragraph for each cause, with the evidence of the Pod that has dropped the most, and the commands."""
    by_cause: defaultdict[Cause | None, list[tuple[HttpRequest, Hazard | None]]] = defaultdict(list)
    for request, hazard in dropped:
        by_cause[hazard.cause if hazard else None].append((request, hazard))
    text, advice = "", advise(record, lag_s, [each for each in Cause if each in by_cause])
    for cause in [each for each in (*Cause, None) if each in by_cause]:
        requests = [request for request, _ in by_cause[cause]]
        ((worst, _),) = Counter(hazard for _, hazard in by_cause[cause]).most_common(1)
        text += f"\n  {_count_errors(requests)}: "
        if worst is None:
            text += f"No start or stop of a Pod explains these, from {requests[0].start_s:.1f} s"
            text += f" to {requests[-1].end_s:.1f} s."
        else:
            text += f"{worst.evidence}\n    {advice.remedies[worst.cause]}"
    text += "".join(f"\n  {each}" for each in advice.precautions)
    if advice.commands:
        text += "\n    ".join(["\n  To change the Kubernetes objects, run:", *advice.commands])
    return text


def _count_errors(requests: Sequence[HttpRequest]) -> str:
    counts = Counter(each.error for each in requests).most_common()
    return ", ".join(f"{count:,} {'with ' if error.startswith('status') else ''}{error}" for error, count in counts)
