"""The part of the administrative lock that excludes commands on other control-plane machines.

It is the Lease `kube-system/kubus-admin`, which a thread renews while the command runs. A waiting command takes the
Lease over when it has not seen it change for its duration, so the machines' clocks need not agree. The caller holds the
machine lock, so a holder from the same machine must have exited, and its Lease is taken over at once.

A paused holder can lose the Lease without noticing. Requests that change shared keys therefore carry the holder's
identity, and API servers reject them unless it matches the Lease.
"""

import asyncio
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager

from kubus.api.client import ApiClient
from kubus.api.client.election import LEASES, Observation, Step, decide
from kubus.api.errors import ApiError
from kubus.api.messages import ADMIN_LEASE, ADMIN_LEASE_NAMESPACE
from kubus.api.meta import Object, rfc3339_micro
from kubus.bus import BusError, Client
from kubus.cluster.locking.machine_lock import LockError, lock_timeout_error, lock_timeout_s

LEASE_DURATION_S = 10  # how long a killed holder blocks commands on other machines
RENEW_INTERVAL_S = 2.0
POLL_INTERVAL_S = 0.25
REQUEST_TIMEOUT_S = 4.0  # for one attempt to acquire, renew or release; two renewals fit into the duration
COMMAND_ANNOTATION = "kubus.io/command"
REQUEST_ERRORS = (ApiError, BusError, TimeoutError)


class LockUnavailableError(LockError):
    """The administrative lock's Lease cannot be read or written, because there is no quorum or no API server."""


class AdminLease:
    """The Lease that lets one administrative command run at a time. `machine` identifies the command's machine."""

    def __init__(self, api: ApiClient, machine: str, command: str) -> None:
        self.identity = f"{machine}/{os.getpid()}-{os.urandom(4).hex()}"
        self.holder = ""  # describes the other command that held the Lease at the last attempt
        self._api = api
        self._machine = machine
        self._command = command
        self._seen: Observation | None = None

    async def acquire(self, wait_s: float, unavailable_s: float, report: Callable[[str], None]) -> None:
        """Wait to acquire the Lease. Raises LockError, or LockUnavailableError if requests fail for `unavailable_s`."""
        began = answered = time.monotonic()
        reported = ""
        while True:
            try:
                async with asyncio.timeout(REQUEST_TIMEOUT_S):
                    if await self.try_acquire(time.monotonic()):
                        return
            except REQUEST_ERRORS as error:
                if time.monotonic() - answered >= unavailable_s:
                    raise LockUnavailableError(str(error) or "the request timed out") from error
            else:
                answered = time.monotonic()
                if answered - began >= wait_s:
                    raise lock_timeout_error(self.holder)
                if self.holder != reported:
                    reported = self.holder
                    report(f"Waiting for another administrative command: {self.holder}")
            await asyncio.sleep(POLL_INTERVAL_S)

    async def try_acquire(self, now: float) -> bool:
        """Take the Lease if it is free or has expired by the monotonic time `now`. Raises ApiError, BusError."""
        lease = await self._read()
        if lease is not None:
            version = lease["metadata"]["resourceVersion"]
            if self._seen is None or self._seen.version != version:
                self._seen = Observation(version, now)
            machine, _, process = _holder_of(lease).rpartition("/")
            if machine != self._machine and decide(lease, self._seen, self.identity, now) is Step.WAIT:
                command = (lease["metadata"].get("annotations") or {}).get(COMMAND_ANNOTATION, "unknown")
                self.holder = f"`{command}` (pid {process.partition('-')[0]} on {machine})"
                return False
        return await self._write(lease, self.identity) or await self.try_acquire(now)

    async def renew(self) -> bool:
        """Renew the Lease. Return False if another command has taken it over. Raises ApiError, BusError."""
        while True:
            lease = await self._read()
            if lease is None or _holder_of(lease) != self.identity:
                return False
            if await self._write(lease, self.identity):
                return True

    async def release(self) -> None:
        """Release the Lease so that another command can take it. Raises ApiError, BusError."""
        while (lease := await self._read()) is not None and _holder_of(lease) == self.identity:
            if await self._write(lease, ""):
                return

    async def _read(self) -> Object | None:
        try:
            return await self._api.get(LEASES, ADMIN_LEASE, ADMIN_LEASE_NAMESPACE)
        except ApiError as error:
            if error.reason == "NotFound":
                return None
            raise

    async def _write(self, lease: Object | None, holder: str) -> bool:
        """Update the administrative Lease, or create it if `lease` is None. Return False on a conflict."""
        metadata = lease["metadata"] if lease else {"name": ADMIN_LEASE, "namespace": ADMIN_LEASE_NAMESPACE}
        wanted = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": metadata | {"annotations": {COMMAND_ANNOTATION: self._command}},
            "spec": {
                "holderIdentity": holder,
                "leaseDurationSeconds": LEASE_DURATION_S,
                "renewTime": rfc3339_micro(time.time()),
            },
        }
        try:
            await (self._api.update(LEASES, wanted) if lease else self._api.create(LEASES, wanted))
        except ApiError as error:
            if error.reason in ("Conflict", "AlreadyExists"):
                return False
            raise
        return True


def _holder_of(lease: Object) -> str:
    return str((lease.get("spec") or {}).get("holderIdentity") or "")


@contextmanager
def cluster_lock(
    connect: Callable[[], tuple[Client, ApiClient]],
    command: str,
    *,
    unavailable_s: float,
    report: Callable[[str], None],
    on_lost: Callable[[], None],
) -> Iterator[str]:
    """Hold the Lease that excludes other administrative commands, and yield this holder's identity. Raises LockError.

    `connect` and `on_lost` are called in the thread that renews the Lease.
    """
    acquired: Future[str] = Future()
    finished: Future[None] = Future()
    wait_s = lock_timeout_s()

    async def acquire_and_renew() -> None:
        client, api = connect()
        try:
            lease = AdminLease(api, client.sender.partition("@")[2], command)
            await lease.acquire(wait_s, unavailable_s, report)
            acquired.set_result(lease.identity)
            await _renew_until_finished(lease, asyncio.wrap_future(finished), report, on_lost)
        finally:
            client.close()

    def run() -> None:
        try:
            asyncio.run(acquire_and_renew())
        except Exception as error:  # noqa: BLE001 - the command gets it, or is told that it has lost the lock
            if not acquired.done():
                acquired.set_exception(error)
                return
            report(f"The task that keeps the administrative lock has failed: {error!r}")
            if not finished.done():
                on_lost()

    thread = threading.Thread(target=run, name="administrative lock", daemon=True)
    thread.start()
    identity = acquired.result()
    try:
        yield identity
    finally:
        finished.set_result(None)
        thread.join()


async def _renew_until_finished(
    lease: AdminLease, finished: asyncio.Future[None], report: Callable[[str], None], on_lost: Callable[[], None]
) -> None:
    """Renew the administrative lock's Lease until the command has finished, and then release the Lease."""
    while True:
        await asyncio.wait((finished,), timeout=RENEW_INTERVAL_S)
        if finished.done():
            break
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                is_held = await lease.renew()
        except REQUEST_ERRORS:
            continue  # the next renewal that gets a response shows whether the Lease was taken meanwhile
        if not is_held and not finished.done():
            on_lost()
            return
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            await lease.release()
    except REQUEST_ERRORS:
        report(f"The administrative lock was not released. It expires in {LEASE_DURATION_S} s.")
