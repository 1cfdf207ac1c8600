"""Leader election with a Lease object, as in client-go.

Expiry uses the local monotonic clock, not the holder's clock. A Lease has expired when this process has not seen it
change for its duration. A leader that cannot renew stops working `renew_deadline_s` after its last renewal, which is
before its Lease expires. The safety of its writes does not depend on these times: each acquisition begins a *term*
with a new `acquireTime`, and the datastore refuses a write whose term the Lease no longer shows (see `term`).

Candidates watch the Lease and acquire it as soon as it is released. Only two parties may release it: a leader that
shuts down gracefully, and a supervisor that knows the leader is dead (`release_dead_holder`).
An unreachable leader may still be active, so its Lease must expire.

The only candidate *rests* while it has nothing to write: it renews just before its deadline. The deadline and the
duration stay the same, so a candidate that it does not know of is as safe, and takes over no later. A pause of the
API then carries it past its deadline sooner. Its writes wait, and its term continues if the renewal succeeds.
"""

import asyncio
import contextlib
import enum
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from kubus.api.addresses import nodes_of_role
from kubus.api.client import ApiClient
from kubus.api.client.api_client import current_term
from kubus.api.client.term import Term, TermScope
from kubus.api.config import ClusterConfig, ControllerConfig
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.integers import saturate_int32
from kubus.api.messages import LeaderTerm
from kubus.api.meta import Object, rfc3339_micro
from kubus.bus import BusError
from kubus.bus.periodic import until_next_period_s
from kubus.runtime import cluster_time
from kubus.runtime.clock import Clock, with_real_durations
from kubus.runtime.lister_watcher import ListWatchError, VersionExpiredError
from kubus.runtime.retry_log import RetryLog

LEASES = "leases.coordination.k8s.io"
RELEASE_S = 2.0  # timeout for releasing the Lease at shutdown; if that fails, the Lease expires
RENEWAL_MARGIN_S = 1.5  # between a resting leader's renewal and its deadline; a renewal takes milliseconds
RENEWALS_PER_GRACE_PERIOD = 4  # as for a Node, because the node lifecycle controller tells its own delays by them
TIME_STEP_S = 2e-6  # changes a time in the API despite rounding to microseconds


class NotLeader(Exception):
    """A write was blocked because this process is no longer the leader."""


class Step(enum.Enum):
    CREATE = "create"
    RENEW = "renew"
    TAKE = "take"
    WAIT = "wait"


@dataclass(frozen=True, slots=True)
class Observation:
    """A resourceVersion of the Lease and the monotonic time at which this process first saw it."""

    version: str
    seen_at: float


def decide(lease: Object | None, seen: Observation | None, identity: str, now: float) -> Step:
    """Return whether a leader election candidate should create, renew, take over or wait for the Lease it read."""
    if lease is None:
        return Step.CREATE
    spec = lease.get("spec") or {}
    holder = spec.get("holderIdentity") or ""
    if holder == identity:
        return Step.RENEW
    duration_s = spec.get("leaseDurationSeconds") or 0
    if not holder or (seen is not None and now - seen.seen_at > duration_s):
        return Step.TAKE
    return Step.WAIT


def rest_period_s(config: ClusterConfig, role: str) -> float:
    """Return the time between the renewals of a built-in leader that has nothing to write."""
    times = config.controllers
    if len(nodes_of_role(config, role)) > 1 or times.retry_period_s != ControllerConfig().retry_period_s:
        return times.retry_period_s
    for_nodes_s = times.node_monitor_grace_period_s / RENEWALS_PER_GRACE_PERIOD
    return max(times.retry_period_s, min(times.renew_deadline_s - RENEWAL_MARGIN_S, for_nodes_s))


class LeaderElector:
    """A leader election candidate. `run` calls `on_started` on gaining leadership and cancels it on losing
    leadership.
    """

    def __init__(
        self,
        api: ApiClient,
        name: str,
        identity: str,
        clock: Clock,
        log: Any,
        *,
        namespace: str = "kube-system",
        lease_duration_s: float = 15.0,
        renew_deadline_s: float = 10.0,
        retry_period_s: float = 2.0,
        rest_period_s: float = 0.0,
    ):
        if not retry_period_s < renew_deadline_s < lease_duration_s:
            raise ValueError("retry_period_s < renew_deadline_s < lease_duration_s must hold")
        self._api = api
        self._name = name
        self._namespace = namespace
        self._identity = identity
        self._clock = with_real_durations(clock)  # a leader keeps its Lease when cluster time is advanced
        self._log = log
        self._retries = RetryLog(log, "could not renew or acquire the leader Lease")
        self._duration_s = lease_duration_s
        self._deadline_s = renew_deadline_s
        self._retry_s = retry_period_s
        self._rest_s = rest_period_s
        self._wrote = asyncio.Event()  # since the last wait for a renewal began
        self._seen: Observation | None = None
        self._renewed_at: float | None = None
        self._lease: Object | None = None
        self._acquired_s = -math.inf  # the latest `acquireTime` that this process has sent
        self.term: Term | None = None  # the latest, which may have ended

    @property
    def is_leader(self) -> bool:
        return self.term is not None and self.term.is_active

    def _is_within_deadline(self) -> bool:
        renewed_at = self._renewed_at
        return renewed_at is not None and self._clock.monotonic() - renewed_at < self._deadline_s

    def fence(self) -> None:
        """Raise NotLeader unless the caller's term is active. Call this before work that has effects.

        It ends a rest, and is the only protection of an effect outside the datastore.
        """
        self._wrote.set()
        term = current_term() or self.term
        if term is None or not term.is_active:
            raise NotLeader(self._name)

    async def wait_for_overdue_renewal(self) -> None:
        """Wait until `fence` passes. Call this in `on_started`, which is cancelled if the renewal fails."""
        assert self.term is not None, "only the work of a term waits for its renewal"
        await self.term.wait_for_overdue_renewal()

    async def run(self, on_started: Callable[[], Awaitable[None]]) -> None:
        """Run `on_started` in each term of this process. Return only when `on_started` returns."""
        while True:
            if not await self._try_acquire_or_renew():
                await self._wait_for_retry()
                continue
            self._log.info("leads", lease=self._name)
            term = self.term
            assert term is not None, "an acquisition begins a term"
            with TermScope(term):
                work = term.work = asyncio.ensure_future(on_started())
            try:
                await self._renew_while_leading(term, work)
                if work.done() and not (term.has_ended and _is_interrupted(work)):
                    work.result()
                    return
                term.end()
            finally:
                await _cancel_and_wait(work, is_cancelled=term.has_ended)
                term.work = None  # its traceback would keep the caches of the term alive
            self._renewed_at = None
            self._log.warning("lost leadership", lease=self._name)

    async def _wait_for_retry(self) -> None:
        """Wait for the retry period and while the leader keeps renewing, or until the Lease is released."""
        try:
            async with asyncio.timeout(self._retry_s) as timeout:
                await self._follow_leader(timeout)
        except TimeoutError:
            return
        except (ApiError, BusError, ListWatchError, VersionExpiredError) as error:
            self._log.debug("cannot watch the leader Lease", lease=self._name, error=str(error))
            await asyncio.sleep(self._retry_s)

    async def _follow_leader(self, timeout: asyncio.Timeout) -> None:
        if self._lease is None:
            await asyncio.sleep(self._retry_s)
            return
        source = self._api.source(LEASES, self._namespace, field_selector=f"metadata.name={self._name}")
        async for key, found, _ in source.watch(self._lease["metadata"]["resourceVersion"]):
            if not key:
                continue
            if found is None or not self._is_held_by_other(found):
                return
            self._lease = found
            self._observe(found)
            timeout.reschedule(asyncio.get_running_loop().time() + 2 * self._retry_s)  # the next renewal is overdue

    def _is_held_by_other(self, lease: Object) -> bool:
        return (lease.get("spec") or {}).get("holderIdentity") not in (None, "", self._identity)

    async def release(self) -> None:
        """Release the Lease, so that other candidates do not have to wait for it to expire. End `run` first."""
        was_leader, self._renewed_at = self.is_leader, None
        if self.term is not None:
            self.term.end()
        if not was_leader or self._lease is None:
            return
        try:
            async with asyncio.timeout(RELEASE_S):
                with TermScope(None):  # this election may run in a term of another, which has ended
                    await self._api.update(LEASES, _released_lease(self._lease))
        except (ApiError, BusError, TimeoutError) as error:
            self._log.info("cannot release the leader Lease", lease=self._name, error=str(error))

    async def _renew_while_leading(self, term: Term, work: asyncio.Future[None]) -> None:
        while True:
            await self._wait_for_next_renewal(work)
            if work.done() or term.has_ended:
                return
            if not await self._try_acquire_or_renew() and (term.has_ended or not self._can_continue_term()):
                return

    async def _wait_for_next_renewal(self, work: asyncio.Future[None]) -> None:
        """Rest only after a renewal that succeeded promptly, and only until the next write."""
        now = self._clock.monotonic()
        age_s = now - (self._renewed_at or 0.0)
        may_rest = not self._wrote.is_set() and age_s < RENEWAL_MARGIN_S and self._retry_s < self._rest_s - age_s
        self._wrote.clear()
        writes: list[asyncio.Future[Any]] = [asyncio.ensure_future(self._wrote.wait())] if may_rest else []
        # Leaders renew at the same moments, so that their writes share wake-ups and syncs.
        since_s, period_s = (now - age_s, self._rest_s) if may_rest else (now, self._retry_s)
        delay_s = max(0.0, since_s + until_next_period_s(since_s, period_s) - now)
        try:
            with contextlib.suppress(TimeoutError):
                async with cluster_time.timeout(delay_s, cluster_time.Pace.HEARTBEAT):
                    await asyncio.wait((work, *writes), return_when=asyncio.FIRST_COMPLETED)
        finally:
            for write in writes:
                write.cancel()

    def _can_continue_term(self) -> bool:
        """A resting leader gets the whole deadline for its renewal."""
        rest_s = self._rest_s if self._rest_s > self._retry_s else 0.0
        return self._renewed_at is not None and self._clock.monotonic() - self._renewed_at < rest_s + self._deadline_s

    async def _try_acquire_or_renew(self) -> bool:
        began = self._clock.monotonic()
        try:
            async with asyncio.timeout(self._attempt_timeout_s(began)):
                term = await (self._acquire() if self._renewed_at is None else self._renew())
                self._retries.record_success()
                if term is not None:
                    self._renewed_at = began  # the time before the write, so the local deadline errs on the early side
                    self.term = term
                    term.note_renewal()
                    return True
        except (ApiError, BusError, TimeoutError) as error:
            self._retries.record_failure(error, lease=self._name)
        return False

    def _attempt_timeout_s(self, now: float) -> float:
        """Return the timeout of a renewal. A leader must cancel its work and queued writes before its Lease expires."""
        if self._renewed_at is None:
            return self._deadline_s
        left_s = self._renewed_at + (self._deadline_s + self._duration_s) / 2 - now
        return min(self._deadline_s, max(self._retry_s, left_s))

    async def _acquire(self) -> Term | None:
        """Begin a term if possible. It is a new one even if the Lease still names this candidate."""
        lease = await self._read_lease()
        step = decide(lease, self._seen, self._identity, self._clock.monotonic())
        if step is Step.WAIT:
            return None
        before = (lease or {}).get("spec") or {}
        transitions = saturate_int32(before.get("leaseTransitions", 0) + (1 if step is Step.TAKE else 0))
        spec = self._spec(self._new_acquire_time(before.get("acquireTime")), transitions)
        if lease is None:
            metadata = {"name": self._name, "namespace": self._namespace}
            made = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}
            self._lease = await self._api.create(LEASES, made)
        else:
            self._lease = await self._api.update(LEASES, _with_spec(lease, spec))
        return Term(self._api, LeaderTerm.of(self._lease), self._is_within_deadline)

    def _new_acquire_time(self, previous: str | None) -> str:
        """Return the time, adjusted so that it tells terms apart even if the clock stands still or goes back."""
        self._acquired_s = max(self._clock.wall(), self._acquired_s + TIME_STEP_S)
        if rfc3339_micro(self._acquired_s) == previous:
            self._acquired_s += TIME_STEP_S
        return rfc3339_micro(self._acquired_s)

    async def _renew(self) -> Term | None:
        """Renew the Lease, with one request unless it has changed. End the term if the Lease no longer shows it."""
        term, lease = self.term, self._lease
        assert term is not None, "only a leader renews"
        try:
            return await self._renew_if_in_term(term, lease)
        except ApiError as error:
            if error.reason not in ("Conflict", "NotFound"):
                raise
        return await self._renew_if_in_term(term, await self._read_lease())

    async def _renew_if_in_term(self, term: Term, lease: Object | None) -> Term | None:
        if lease is None or LeaderTerm.of(lease) != term.record:
            term.end()
            return None
        spec = self._spec(lease["spec"].get("acquireTime"), lease["spec"].get("leaseTransitions", 0))
        self._lease = await self._api.update(LEASES, _with_spec(lease, spec))
        return term

    def _spec(self, acquire_time: str | None, transitions: int) -> Object:
        return {
            "holderIdentity": self._identity,
            "leaseDurationSeconds": math.ceil(self._duration_s),  # rounding down could make it end before the deadline
            "acquireTime": acquire_time,
            "renewTime": rfc3339_micro(self._clock.wall()),
            "leaseTransitions": transitions,
        }

    async def _read_lease(self) -> Object | None:
        lease = self._lease = await none_if_not_found(self._api.get(LEASES, self._name, self._namespace))
        if lease is not None:
            self._observe(lease)
        return lease

    def _observe(self, lease: Object) -> None:
        if self._is_held_by_other(lease):
            self._rest_s = 0.0  # with a rival, a short stall would cost a resting leader its Lease
        version = lease["metadata"]["resourceVersion"]
        if self._seen is None or self._seen.version != version:
            self._seen = Observation(version, self._clock.monotonic())


async def release_dead_holder(
    api: ApiClient, name: str, identity: str, is_dead: Callable[[], bool], namespace: str = "kube-system"
) -> bool:
    """Release the leader Lease of a process that has died, and return whether it was released.

    `is_dead` is called after the Lease is read. If a restarted process with the same identity renews the Lease after
    that, the write fails with a conflict. Raises ApiError or BusError.
    """
    lease = await none_if_not_found(api.get(LEASES, name, namespace))
    if lease is None or (lease.get("spec") or {}).get("holderIdentity") != identity or not is_dead():
        return False
    try:
        await api.update(LEASES, _released_lease(lease))
    except ApiError as error:
        if error.reason in ("Conflict", "NotFound"):
            return False
        raise
    return True


def _with_spec(lease: Object, spec: Object) -> Object:
    """Also clear the managedFields. They have the time of the last renewal, which would outdate the fence's guard."""
    return lease | {"metadata": lease["metadata"] | {"managedFields": [{}]}, "spec": spec}


def _released_lease(lease: Object) -> Object:
    return lease | {"spec": lease["spec"] | {"holderIdentity": "", "leaseDurationSeconds": 1}}


def _is_interrupted(work: asyncio.Future[None]) -> bool:
    """Return whether work whose term has ended was cut short by that, and not by a bug."""
    error = None if work.cancelled() else work.exception()
    if isinstance(error, BaseExceptionGroup):
        return error.split(BusError)[1] is None
    return error is None or isinstance(error, BusError)


async def _cancel_and_wait(work: asyncio.Future[None], *, is_cancelled: bool) -> None:
    if not work.done():
        if not is_cancelled:  # a second cancellation would interrupt its clean-up
            work.cancel()
        await asyncio.wait((work,))
