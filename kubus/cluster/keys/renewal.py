"""Renews certificates, daily in a running cluster or on demand.

The supervisor runs `kubus certs renew --due` in a child process, to keep the cryptography library out of its own
memory. Servers detect a changed certificate file and reload it.
"""

import asyncio
import contextlib
import datetime
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path

from kubus.api.certificate_fields import read_fields
from kubus.api.machine.own_address import own_address, wait_for_address_change
from kubus.backoff import ExponentialBackoff
from kubus.cluster.keys.pki_files import ADMIN_RSA
from kubus.path_checks import path_exists
from kubus.runtime.clock import Clock, wall_clock_jumps
from kubus.runtime.system.command import python_subprocess_env

RENEWAL_INTERVAL_S = 24 * 3600.0  # gives about 120 attempts within the last third of a certificate's lifetime
FIRST_POLL_S = 2.0  # doubles up to POLL_INTERVAL_S
POLL_INTERVAL_S = 600.0  # interval for checking the wall clock, which keeps running while the machine is suspended
RENEWAL_PROCESS_TIMEOUT_S = 600.0  # for the process to get the administrative lock, twice, and to finish


class RenewalError(Exception):
    """Certificates cannot be renewed on this machine. The message is for the user."""


def renew(data_dir: Path, names: Iterable[str] = (), now: datetime.datetime | None = None) -> None:
    """Renew the certificates that expire soon, and all those in `names`. Raises RenewalError, PkiError or OSError."""
    from kubus.cluster.keys import kubeconfig
    from kubus.cluster.keys.pki import PkiPaths, RenewalOptions, ensure_pki
    from kubus.cluster.up.records import recorded_config, recorded_local_nodes

    pki = PkiPaths(data_dir / "pki")
    config = recorded_config(data_dir)
    if config is None:
        raise RenewalError(f"{data_dir} does not contain a cluster")
    if not path_exists(pki.ca_key):
        raise RenewalError("this machine has no CA key; its certificate is renewed while the cluster runs")
    wanted = frozenset(pki.crt(name) for name in names)
    if pki.crt("admin") in wanted:
        wanted |= {pki.crt(ADMIN_RSA)}
    ensure_pki(data_dir, config, RenewalOptions(now or datetime.datetime.now(datetime.UTC), wanted))
    if path_exists(kubeconfig.path(data_dir)):
        kubeconfig.write(data_dir, config, recorded_local_nodes(data_dir))


async def renew_periodically(
    work: Callable[[], Awaitable[None]], clock: Clock, is_urgent: Callable[[], bool] = lambda: False
) -> None:
    """Call the renewal function `work` every RENEWAL_INTERVAL_S, counting time spent suspended, and while it is urgent.

    The first checks come early, because the clock is often set during the start, and a worker can renew only while the
    cluster runs.
    """
    done_at = clock.wall() - RENEWAL_INTERVAL_S + POLL_INTERVAL_S
    backoff = ExponentialBackoff(FIRST_POLL_S, POLL_INTERVAL_S)
    while True:
        await asyncio.sleep(backoff.step())
        if not 0 <= clock.wall() - done_at < RENEWAL_INTERVAL_S or is_urgent():
            await work()
            done_at = clock.wall()


def has_invalid_certificate(data_dir: Path) -> bool:
    """Return whether a certificate that each machine has is expired or not yet valid."""
    now = datetime.datetime.now(datetime.UTC)
    for name in ("ca.crt", "kubelet.crt" if path_exists(data_dir / "pki" / "ca.key") else "kubelet.pem"):
        with contextlib.suppress(OSError, ValueError):  # `kubus status` reports a missing or damaged file
            fields = read_fields((data_dir / "pki" / name).read_bytes())
            if not fields.start <= now < fields.end:
                return True
    return False


async def renew_after_machine_changes(
    work: Callable[[], Awaitable[None]], clock: Clock, *, follows_address: bool
) -> None:
    """Renew certificates with `work` after the machine resumes or, with `follows_address`, changes its IP address."""

    async def follow_clock() -> None:
        async for _ in wall_clock_jumps(clock):
            await work()

    async def follow_address() -> None:
        address = own_address()
        while follows_address:
            address = await wait_for_address_change(address)
            await work()

    await asyncio.gather(follow_clock(), follow_address())


async def renew_in_subprocess(data_dir: Path, note: Callable[[str], None]) -> None:
    """Renew the due certificates in a child process, and pass its output lines to `note`."""
    command = [sys.executable, "-P", "-m", "kubus.cli.main", "certs", "renew", "--due", "--data-dir", str(data_dir)]
    run = partial(subprocess.run, env=python_subprocess_env())
    try:
        done = await asyncio.to_thread(
            run, command, capture_output=True, text=True, timeout=RENEWAL_PROCESS_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        note(f"not renewed: {error}")
        return
    for line in (done.stdout + done.stderr).splitlines():
        note(line)
