"""`kubus certs`: check and renew certificates."""

import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.admin_lock import Scope, admin_lock
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    exit_on_error,
    fail,
    format_table,
    require_running_cluster,
)
from kubus.path_checks import is_directory, path_exists

if TYPE_CHECKING:
    from kubus.cluster.keys.expiry import CertificateExpiry


@click.group("certs")
def command() -> None:
    """Check when the cluster's certificates expire, and renew them.

    A running cluster renews a certificate automatically when a third of its lifetime remains. `kubus up` renews the
    certificates that became due while the cluster was stopped. The key that signs ServiceAccount tokens is rotated
    every year.
    """


@command.command("check-expiration")
@data_dir_option
def check_expiration(data_dir: Path) -> None:
    """Show when each certificate on this machine expires."""
    now = datetime.datetime.now(datetime.UTC)
    rows = [("CERTIFICATE", "EXPIRES", "RESIDUAL TIME", "CERTIFICATE AUTHORITY")]
    for each in _read_expiries(data_dir):
        left = f"{(each.end - now).days}d" if each.end > now else "ended"
        left = "not yet valid" if now < each.start else left
        rows.append((each.name, f"{each.end:%b %d, %Y %H:%M} UTC", left, "" if each.is_ca else each.authority))
    echo("\n".join(format_table(rows)))


@command.command("renew")
@click.argument("names", nargs=-1, metavar="[all|NAME...]")
@click.option("--due", is_flag=True, help="Renew only certificates with less than a third of their lifetime left.")
@data_dir_option
def renew(names: tuple[str, ...], due: bool, data_dir: Path) -> None:
    """Renew the named certificates, or all of them.

    `kubus certs check-expiration` lists the names. A running cluster reloads renewed certificates automatically.
    Renewing `admin` rewrites the kubeconfig, so update any copies of it.
    """
    if bool(names) == due:
        fail("specify the certificates to renew: all, their names, or --due")
    with admin_lock(data_dir, Scope.MACHINE):  # each machine has its own certificates
        _renew_certificates(names, due, data_dir)
    if due:
        _renew_token_key(data_dir.absolute())


def _renew_certificates(names: tuple[str, ...], due: bool, data_dir: Path) -> None:
    from kubus.cluster.keys.expiry import KUBECONFIG
    from kubus.cluster.keys.pki import PkiError
    from kubus.cluster.keys.renewal import RenewalError
    from kubus.cluster.keys.renewal import renew as renewed
    from kubus.cluster.keys.user_kubeconfig import refresh_named_cluster_context

    before = _read_expiries(data_dir)
    own = [each.name for each in before if not each.is_ca and each.name != KUBECONFIG]
    wanted = own if "all" in names else ["admin" if name == KUBECONFIG else name for name in names]
    if strange := sorted(set(wanted) - set(own)):
        fail(f"no certificate {strange[0]} to renew; valid names are {', '.join(own)}, and --due includes the CAs")
    with exit_on_error(RenewalError, PkiError, OSError):
        if path_exists(data_dir / "pki" / "ca.key"):
            renewed(data_dir.absolute(), wanted)
        else:
            _renew_kubelet_certificate(data_dir.absolute(), due)
    changed = {each.name: each.end for each in _read_expiries(data_dir) if each not in before}
    for name, end in changed.items():
        echo(f"{name}: valid until {end:%Y-%m-%d}")
    if changed.keys() & {"ca", KUBECONFIG}:
        refresh_named_cluster_context(data_dir.absolute(), echo)
    if "ca" in changed:
        echo("Copies of the old CA certificate work only while it is valid; `kubus kubeconfig` prints the new one.")


def _renew_token_key(data_dir: Path) -> None:
    """Rotate the ServiceAccount token signing key if it is due and this is the first control-plane machine."""
    from kubus.cluster.keys import token_keys
    from kubus.cluster.keys.generation import is_bootstrap_machine
    from kubus.cluster.up.records import config_if_started, recorded_local_nodes
    from kubus.runtime.supervisor.datadir import lock_holder_pid

    config = config_if_started(data_dir)
    if (
        config is None
        or not is_bootstrap_machine(config, recorded_local_nodes(data_dir))
        or not lock_holder_pid(data_dir)
    ):
        return
    is_due = partial(token_keys.needs_rotation, data_dir / "pki", datetime.datetime.now(datetime.UTC))
    if is_due():
        with admin_lock(data_dir):
            if is_due():  # the previous holder of the lock may have rotated the key
                _rotate_token_signing_key(data_dir)


def _rotate_token_signing_key(data_dir: Path) -> None:
    from kubus.cli.running_cluster import run_with_key_client
    from kubus.cluster.keys import token_keys

    run_with_key_client(data_dir, token_keys.rotate_signing_key)
    echo("ServiceAccount tokens are now signed with a new key.")


def _renew_kubelet_certificate(data_dir: Path, due: bool) -> None:
    """Renew the certificates of a worker machine by requesting them from the control plane."""
    import asyncio

    from kubus.api.errors import ApiError
    from kubus.bus import BusError
    from kubus.cli.running_cluster import load_actor_directory
    from kubus.cluster.keys import kubelet_certificate
    from kubus.cluster.up.records import config_if_started, recorded_local_nodes

    pki, config = data_dir / "pki", config_if_started(data_dir)
    if config is None or not path_exists(pki / kubelet_certificate.CERTIFICATE_FILE):
        return
    names = kubelet_certificate.due_files(pki, datetime.datetime.now(datetime.UTC))
    if not due:
        names.add(kubelet_certificate.CERTIFICATE_FILE)
    if not names:
        return
    run_dir, _ = require_running_cluster(data_dir)
    renewal = kubelet_certificate.renew(
        data_dir, config, recorded_local_nodes(data_dir), load_actor_directory(data_dir, run_dir), names
    )
    try:
        with progress.waiting("Waiting for the control plane to sign the certificate"):
            asyncio.run(renewal)
    except (ApiError, BusError) as error:
        fail(f"the control plane did not issue a certificate: {error}")
    except TimeoutError:
        fail("the control plane did not sign the certificate in time; see `kubectl get csr`")


@command.command("rotate-token-key")
@data_dir_option
def rotate_token_key(data_dir: Path) -> None:
    """Rotate the key that signs ServiceAccount tokens.

    Existing tokens stay valid until they expire. The cluster and all its API servers must be running. The cluster also
    rotates the key automatically every year.
    """
    with admin_lock(data_dir):
        _rotate_token_signing_key(data_dir)


def _read_expiries(data_dir: Path) -> list[CertificateExpiry]:
    from kubus.cluster.keys.expiry import read_expiries

    if not is_directory(data_dir / "pki"):
        fail(f"there are no certificates in {data_dir}; run `kubus up` to create them")
    with exit_on_error(OSError, ValueError):
        return read_expiries(data_dir)
