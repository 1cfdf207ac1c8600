"""Writes, enables and removes the cluster's systemd unit.

The unit runs `kubus up` in the foreground, which notifies systemd when the cluster is ready. On stop, only that process
is signaled (KillMode), and it stops the actors gracefully. Containers and their shims keep running, and the next start
adopts them. systemd leaves their cgroups alone (Delegate).
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import kubus
from kubus.api.config import ClusterConfig
from kubus.api.machine.network import instance_id
from kubus.cluster import exits
from kubus.cluster.locking.machine_lock import LockError, machine_lock
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.system.command import find_program
from kubus.runtime.system.output_files import own_file_predicate_by_prefix, write_output_file

SYSTEMD_UNIT_DIR = Path("/etc/systemd/system")
SYSTEMD_RUNTIME_DIR = Path("/run/systemd/system")  # exists only if systemd is the init system; see sd_booted(3)
DEFAULT_DATA_DIR = Path("/var/lib/kubus")
STOP_TIMEOUT_S = 90  # time to stop all actors in order; the Pods' shutdown grace period is added

UNIT_TEMPLATE = """# Written by `kubus service install`; `kubus service uninstall` removes it.
[Unit]
Description=Kubus, a Kubernetes cluster in {data_dir}
Wants=network-online.target
After=network-online.target
RequiresMountsFor={mounts}

[Service]
Type=notify
ExecStart={command}
WorkingDirectory={place}
Restart=on-failure
RestartSec=5
RestartPreventExitStatus={final}
TimeoutStartSec=infinity
TimeoutStopSec={stop_s}
KillMode=process
Delegate=yes
TasksMax=infinity
LimitNOFILE=1048576
OOMScoreAdjust=-999

[Install]
WantedBy=multi-user.target
"""


class ServiceError(Exception):
    """The service could not be installed or removed. The message is for the user."""


class ForeignUnitError(ServiceError):
    """A unit has the name of this cluster's service, but Kubus did not write it."""


_is_own_unit = own_file_predicate_by_prefix(b"# Written by `kubus service install`")


def unit_path(data_dir: Path) -> Path:
    """Return the path of the systemd unit that runs the cluster in a data directory."""
    name = "kubus" if data_dir == DEFAULT_DATA_DIR else f"kubus-{instance_id(data_dir)}"
    return SYSTEMD_UNIT_DIR / f"{name}.service"


def render_unit(data_dir: Path, config: ClusterConfig, options: Sequence[str]) -> str:
    """Return the text of the unit. `options` are additional arguments for `kubus up`."""
    place = Path(kubus.__file__).parents[1]  # where Python finds this program, installed or not
    words = [*_kubus_command(), "up", "--data-dir", str(data_dir), *options]
    grace_s = max((node.kubelet.shutdown_s for node in config.nodes.values()), default=0.0)
    return UNIT_TEMPLATE.format(
        data_dir=_escape_percent_signs(str(data_dir)),
        mounts=json.dumps(_escape_percent_signs(str(data_dir)), ensure_ascii=False),
        command=" ".join(map(quote_systemd_argument, words)),
        place=_escape_percent_signs(str(place)),
        final=" ".join(map(str, (exits.USAGE, exits.IN_USE, exits.BAD_CONFIG))),
        stop_s=STOP_TIMEOUT_S + round(grace_s),
    )


def _kubus_command() -> list[str]:
    script = Path(sys.executable).with_name("kubus")
    return [str(script)] if path_exists(script) else [sys.executable, "-m", "kubus.cli.main"]


def quote_systemd_argument(word: str) -> str:
    """Quote a command-line argument for systemd, as specified in systemd.service(5)."""
    plain = word and all(letter.isalnum() or letter in "/-_.,:=@+" for letter in word)
    return word if plain else json.dumps(_escape_percent_signs(word).replace("$", "$$"), ensure_ascii=False)


def _escape_percent_signs(text: str) -> str:
    return text.replace("%", "%%")


def install(data_dir: Path, text: str, *, start: bool) -> Path:
    """Write and enable the cluster's systemd unit, and start it if `start` is set. Raises ServiceError."""
    _require_systemd()
    if os.geteuid() != 0 and not os.access(SYSTEMD_UNIT_DIR, os.W_OK):
        raise ServiceError(f"only root can install a service in {SYSTEMD_UNIT_DIR}; run this command as root")
    path = unit_path(data_dir)
    with _hold_machine_lock(data_dir):  # not during the start, because `kubus up` takes the lock itself
        try:
            write_output_file(path, text, _is_own_unit, 0o644)
        except OSError as error:
            raise ServiceError(f"{path}: {error.strerror}") from error
        _systemctl("daemon-reload")
        _systemctl("enable", path.name)
    if start:
        if lock_holder_pid(data_dir) and not _is_unit_active(path.name):
            raise ServiceError(
                f"a cluster is already running in {data_dir}; run `kubus down`, then `systemctl start {path.stem}`"
            )
        _systemctl("start", path.name)
    return path


@contextmanager
def _hold_machine_lock(data_dir: Path) -> Iterator[None]:
    try:
        with machine_lock(data_dir, lambda message: print(message, file=sys.stderr)):
            yield
    except LockError as error:
        raise ServiceError(str(error)) from error


def _is_unit_active(name: str) -> bool:
    try:
        _systemctl("is-active", "--quiet", name)
    except ServiceError:
        return False
    return True


def uninstall(data_dir: Path) -> Path | None:
    """Stop the service and remove its unit. Return the unit's path, or None if there is none. Raises ServiceError."""
    path = unit_path(data_dir)
    if not path_exists(path):
        return None
    _require_systemd()
    try:
        if not _is_own_unit(path):
            raise ForeignUnitError(f"{path} was not written by Kubus and is kept; disable and remove it yourself")
        _systemctl("disable", "--now", path.name)  # before the lock, which a scheduled snapshot may be holding
        with _hold_machine_lock(data_dir):
            path.unlink(missing_ok=True)
            _systemctl("daemon-reload")
    except OSError as error:
        raise ServiceError(f"{path}: {error.strerror}") from error
    return path


def _require_systemd() -> None:
    if not is_directory(SYSTEMD_RUNTIME_DIR):
        raise ServiceError("this machine does not use systemd; configure its service manager to run `kubus up`")


def _systemctl(*words: str) -> None:
    """Run systemctl without a timeout. The unit limits the stop time, and `kubus up` limits its own start time."""
    program = find_program("systemctl")
    if program is None:
        raise ServiceError("systemctl is not installed")
    done = subprocess.run([program, *words], capture_output=True, text=True)
    if done.returncode:
        raise ServiceError(f"systemctl {' '.join(words)}: {done.stderr.strip() or done.returncode}")
