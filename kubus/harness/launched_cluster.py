"""A test cluster that is started and purged through the command line.

A cluster that runs containers gets its own network namespace, so that several can run in parallel. Commands run inside
that namespace. A simulated cluster needs neither a namespace nor privileges.
"""

import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path
from typing import Any

from kubus.bus.errors import BusError
from kubus.client.commands import COMMAND_LINE, COMMAND_TIMEOUT_S, CommandFailedError, environment_for
from kubus.harness.network import Namespace
from kubus.runtime.printable import printable_lines
from kubus.runtime.system import deletion

STARTUP_TIMEOUT_S = 180.0  # includes a possible installation with apt
FIRST_DOCKER_STARTUP_TIMEOUT_S = 1200.0  # includes a possible build of the node image
PURGE_TIMEOUT_S = 90.0
POLL_S = 0.1


class LaunchedCluster:
    """A cluster in a temporary data directory.

    `make_network`, for a cluster that runs containers, receives the name of the namespace to create. `make_config`
    receives the machine's address and returns the config text.
    """

    working_directory: Path | None = None  # for commands; None means the caller's

    def __init__(
        self,
        make_config: Callable[[str], str],
        make_network: Callable[[str], Namespace] | None = None,
        *,
        rootless: bool = False,
    ) -> None:
        self.data_dir = Path(tempfile.mkdtemp(prefix="kubus-", dir="/var/tmp" if make_network or rootless else None))
        self.network = make_network(f"kubus-test-{os.getpid()}-{self.data_dir.name[-6:]}") if make_network else None
        self.config = self.data_dir.with_suffix(".yaml")
        self.config.write_text(make_config(self.network.address if self.network else "127.0.0.1"))

    @property
    def real(self) -> bool:
        """Whether the cluster runs real containers instead of simulated nodes."""
        return self.network is not None

    @property
    def namespace(self) -> str:
        return self.network.name if self.network is not None else ""

    def up(self, *more: str, in_docker: bool = False) -> str:
        """Start the cluster, wait until it is ready, and return the command's output."""
        words = ("up", "--config", str(self.config), "--detach", *more, *(["--provider=docker"] if in_docker else []))
        return self.kubus(*words, limit_s=FIRST_DOCKER_STARTUP_TIMEOUT_S if in_docker else STARTUP_TIMEOUT_S).stdout

    def purge(self) -> None:
        """Stop the cluster and remove everything that it created, whatever its state."""
        # Ctrl-C in the terminal must not leave the cluster half removed.
        self.run(*self.command("down", "--purge", "--yes"), limit_s=PURGE_TIMEOUT_S, new_session=True)

    def forget(self) -> None:
        """Remove the data directory, the config file and the network namespace."""
        with contextlib.suppress(OSError):  # only a failed purge, which is reported, leaves what cannot be removed
            deletion.remove_tree(self.data_dir, inside=self.data_dir.parent)
        self.config.unlink(missing_ok=True)
        if self.network is not None:
            self.network.remove()

    def inside(self, command: list[str]) -> list[str]:
        """Wrap a command so that it runs in the cluster's network namespace."""
        return command if self.network is None else self.network.inside(command)

    def run(
        self,
        *command: str,
        stdin: str = "",
        status: int | None = 0,
        limit_s: float = COMMAND_TIMEOUT_S,
        new_session: bool = False,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the cluster's namespace. Raises CommandFailedError unless `status` matches or is None."""
        done = subprocess.run(
            self.inside(list(command)),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=limit_s,
            env=self.environment(),
            cwd=self.working_directory,
            check=False,
            start_new_session=new_session,
        )
        if status is not None and done.returncode != status:
            raise CommandFailedError(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout}\n{done.stderr}")
        return done

    def environment(self) -> dict[str, str]:
        """Return the environment in which kubectl, kubus and `kubus.connect()` find the cluster."""
        return environment_for(self.data_dir) | {"KUBUS_PROVIDER": "native"}  # whatever the user's default is

    def command(self, *words: str) -> list[str]:
        """Return the command line for `kubus WORDS`."""
        return [*COMMAND_LINE, *words]

    def kubus(self, *words: str, **options: Any) -> subprocess.CompletedProcess[str]:
        return self.run(*self.command(*words), **options)

    def kubectl(self, *words: str, **options: Any) -> str:
        """Run kubectl, and return what it printed."""
        return self.run("kubectl", *words, **options).stdout

    def get(self, *words: str) -> dict[str, Any]:
        """Run `kubectl get` with these arguments, and return the parsed object or List."""
        found: dict[str, Any] = json.loads(self.kubectl("get", *words, "-o", "json"))
        return found

    def log_of(self, name: str) -> str:
        return (self.data_dir / "logs" / f"{name}.log").read_text(errors="replace")

    def picture(self) -> str:
        """Return diagnostics for a failed test: workloads, Events, actor status and recent log warnings."""
        sections = []
        logs = sorted((self.data_dir / "logs").glob("*.log"))
        kubelets = [log.stem for log in logs if log.stem.startswith("kubelet@")]
        for command in (
            ["kubectl", "get", "deployments,replicasets,pods,services,endpointslices", "-A", "-o", "wide"],
            ["kubectl", "get", "events", "-A", "--sort-by=.lastTimestamp"],
            self.command("status"),
            *(self.command("call", kubelet, "control.tasks") for kubelet in kubelets[:1]),
        ):
            try:
                done = self.run(*command, status=None)
            except (OSError, subprocess.TimeoutExpired) as error:  # there may be no kubectl
                sections.append(f"$ {' '.join(command)}\n{error}")
                continue
            sections.append(f"$ {' '.join(command)}\n{done.stdout[-6000:]}{done.stderr[-1000:]}")
        for log in logs:
            try:
                lines = log.read_text(errors="replace").splitlines()
            except FileNotFoundError:  # a pool has removed its node meanwhile
                continue
            warnings = [line for line in lines if '"info"' not in line]
            sections.append(f"$ {log.name}\n" + "\n".join(line[:1500] for line in warnings[-5:]))
        return printable_lines("\n".join(sections))


# Exceptions that `eventually` treats as "not yet", because the component may still be starting.
RETRYABLE_ERRORS = (
    AssertionError,
    BusError,
    HTTPException,
    LookupError,
    OSError,
    subprocess.SubprocessError,
    ValueError,
)


def eventually(
    condition: Callable[[], Any],
    what: str = "the condition",
    limit_s: float = 30.0,
    *,
    interval_s: float = POLL_S,
    retry_on: tuple[type[Exception], ...] = RETRYABLE_ERRORS,
) -> Any:
    """Poll `condition` and return its first truthy result. On timeout, raise AssertionError with the last result."""
    deadline = time.monotonic() + limit_s
    while True:
        response: Any
        try:
            response = condition()
            if response:
                return response
        except retry_on as error:
            response = error
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {limit_s:.0f} s waiting for: {what}; last result: {response!r}")
        time.sleep(interval_s)
