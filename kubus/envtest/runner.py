"""Runs a project's test command so that its envtest suites start Kubus, without changing any of its files.

envtest prefers the TEST_ASSET_* variables to KUBEBUILDER_ASSETS, which most Makefiles overwrite.
"""

import json
import os
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from kubus.cluster.redirection import variables
from kubus.cluster.redirection.redirection import UNREACHABLE_KUBECONFIG
from kubus.envtest import assets, go_hook, report, requested_version
from kubus.path_checks import is_regular_file

MAKE_PROGRAMS, GO_PROGRAMS = ("make", "gmake"), ("go", "ginkgo", "gotestsum")
MAKEFILE_PATTERNS = ("GNUmakefile", "[Mm]akefile*", "*.mk", "*/*.mk")
SIGNAL_STATUS_BASE = 128  # as in a shell


def run(command: Sequence[str], directory: Path) -> tuple[int, str]:
    """Run a command with the programs in `directory`. Return its exit status and the report. Raises OSError."""
    with (
        tempfile.NamedTemporaryFile("r", prefix="kubus-envtest-", errors="replace") as report_file,
        tempfile.NamedTemporaryFile(prefix="kubus-envtest-", suffix=".mk") as makefile,
        tempfile.TemporaryDirectory(prefix="kubus-envtest-") as scratch_dir,
    ):
        environment = _build_environment(command, directory, Path(makefile.name)) | {report.VARIABLE: report_file.name}
        (kubeconfig := Path(scratch_dir, "kubeconfig")).write_text(json.dumps(UNREACHABLE_KUBECONFIG))
        environment = variables.redirected(environment, kubeconfig)  # UseExistingCluster would find the user's
        child = subprocess.Popen(command, env=environment, close_fds=False)  # make's jobserver uses descriptors
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal also sends it to the child
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda received, frame: child.send_signal(received))
        status = child.wait()
        return status if status >= 0 else SIGNAL_STATUS_BASE - status, report_file.read()


def _build_environment(command: Sequence[str], directory: Path, makefile: Path) -> dict[str, str]:
    environment = os.environ | {
        "TEST_ASSET_ETCD": str(directory / "etcd"),
        "TEST_ASSET_KUBE_APISERVER": str(directory / "kube-apiserver"),
    }
    if kubectl := assets.find_real_kubectl():
        environment.setdefault("TEST_ASSET_KUBECTL", kubectl)
    if go := assets.find_real_program("go"):
        environment[go_hook.GO_VARIABLE] = go
        environment["PATH"] = os.pathsep.join([str(directory / assets.GO_DIR), *os.get_exec_path()])
    program = Path(command[0]).name
    if program in GO_PROGRAMS:
        environment.setdefault("KUBEBUILDER_ASSETS", str(directory))  # some suites skip their tests without it
    elif program in MAKE_PROGRAMS and (version := requested_version.find_in_makefile(_read_makefiles(command[1:]))):
        # make evaluates the version, so setup-envtest need not download programs only to name it in their path.
        name = requested_version.MAKE_VARIABLE
        makefile.write_text(f"kubus_inherited := $({name})\nexport {name} = $(or {version},$(kubus_inherited))\n")
        environment["MAKEFILES"] = f"{environment.get('MAKEFILES', '')} {makefile}"
        environment |= {"ENVTEST_USE_ENV": "true", "KUBEBUILDER_ASSETS": str(directory)}
    return environment


def _read_makefiles(arguments: Sequence[str]) -> str:
    """Return the text of the Makefiles in make's directory, or nothing if the arguments select other files."""
    directory, words = Path(), iter(arguments)
    for word in words:
        if word.startswith("-C"):
            directory /= word.removeprefix("-C") or next(words, "")
        elif word.startswith(("-f", "--file", "--makefile", "--directory")):
            return ""
    paths = (path for pattern in MAKEFILE_PATTERNS for path in directory.glob(pattern))
    return "\n".join(path.read_text(errors="replace") for path in paths if is_regular_file(path))
