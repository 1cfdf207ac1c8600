"""The `kubus doctor` checks of certificates, the token key, encryption at rest and the control-plane user."""

import datetime
import os
from pathlib import Path

from kubus.api import shared_keys
from kubus.api.shared_keys import ENCRYPTION_FILE
from kubus.cluster.keys import encryption, expiry, token_keys
from kubus.cluster.machine.doctor import Check, Verdict
from kubus.cluster.up import control_plane_user
from kubus.cluster.up.records import recorded_config
from kubus.path_checks import path_exists
from kubus.runtime.supervisor.rundir import find_run_dir


def run_credential_checks(data_dir: Path, now: datetime.datetime) -> list[Check]:
    """Return the `kubus doctor` results for a cluster's keys and certificates, or [] if there is no cluster."""
    if not path_exists(data_dir / "pki" / "ca.crt"):
        return []
    return [
        _check_certificates(data_dir, now),
        *_check_token_key(data_dir, now),
        *_check_encryption_at_rest(data_dir),
        *_check_control_plane_user(data_dir),
    ]


def _check_certificates(data_dir: Path, now: datetime.datetime) -> Check:
    name = "certificates"
    if warnings := expiry.expiry_warnings(data_dir, now):
        return Check(name, Verdict.DEGRADED, "; ".join(warnings), "run `kubus certs renew --due`")
    first = min(each.end for each in expiry.read_expiries(data_dir))
    return Check(name, Verdict.OK, f"valid until {first:%Y-%m-%d}; renewed automatically before then")


def _check_token_key(data_dir: Path, now: datetime.datetime) -> list[Check]:
    """Return a warning for `kubus doctor` if the token signing key is overdue for rotation, or else an empty list."""
    warning = token_keys.overdue_rotation_warning(data_dir / "pki", now)
    cure = "run `kubus certs rotate-token-key` to rotate the key or to see why rotation fails"
    return [Check("token key", Verdict.DEGRADED, warning, cure)] if warning else []


def _check_encryption_at_rest(data_dir: Path) -> list[Check]:
    """Check encryption at rest from local files. A worker machine stores no Secrets and is skipped."""
    name, config = "Secrets at rest", recorded_config(data_dir)
    if config is None or not path_exists(data_dir / "pki" / "ca.key"):
        return []
    if named := config.apiserver.encryption_provider_config:
        return [Check(name, Verdict.OK, f"configured by {named}")]
    try:
        is_on = shared_keys.is_encryption_enabled(encryption.read(data_dir / "pki"))
    except shared_keys.KeyFileError:
        return [Check(name, Verdict.OK, f"configured by {data_dir / 'pki' / ENCRYPTION_FILE}")]
    if is_on:
        return [Check(name, Verdict.OK, "encrypted with the cluster's own key")]
    return [Check(name, Verdict.DEGRADED, "stored as plain text", "run `kubus encryption enable`")]


def _check_control_plane_user(data_dir: Path) -> list[Check]:
    """Check which user the control plane runs as. The check applies only if root starts the cluster."""
    name, config = "control plane", recorded_config(data_dir)
    if config is None or os.geteuid() != 0:
        return []
    privilege_drop = control_plane_user.privilege_drop_for(config, data_dir, find_run_dir(data_dir))
    if privilege_drop is None:
        cure = "remove control_plane_user from the config"
        return [Check(name, Verdict.DEGRADED, "runs as root because the config sets control_plane_user", cure)]
    if fault := control_plane_user.find_access_problem(privilege_drop, config, data_dir):
        cure = f"give user {privilege_drop.user} access to that path, then restart the cluster"
        return [Check(name, Verdict.DEGRADED, f"cannot run as {fault}", cure)]
    return [Check(name, Verdict.OK, f"runs as user {privilege_drop.user}, without privileges")]
