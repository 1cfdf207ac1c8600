"""Chooses the strongest means that keeps a program from the user's other clusters, or refuses to run it.

The variables are always redirected. If the user has another cluster, its files are hidden too: in a mount namespace if
one can be had, and otherwise behind a stand-in for $HOME. Without a namespace, a program can still find the user's
current context. That is accepted for a cluster on this machine, and refused for a remote one.
"""

import enum
import functools
import json
import os
import shlex
import shutil
import sys
import tempfile
import weakref
from collections.abc import Callable, Hashable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from kubus.cluster.redirection import home, namespace, other_clusters, python_clients, variables
from kubus.errors import KubusError
from kubus.path_checks import path_exists
from kubus.runtime.supervisor.datadir import default_data_dir
from kubus.runtime.system import deletion, outside_commands
from kubus.runtime.system.files import file_fingerprint

HIDING_VARIABLE = "KUBUS_HIDE_KUBECONFIGS"
PREFIX, STAND_IN = "kubus-redirection-", "home"  # of the temporary directory, and the entry for $HOME in it
NO_CLUSTER = "no-cluster-has-started"
UNREACHABLE_KUBECONFIG = {
    "apiVersion": "v1",
    "kind": "Config",
    "current-context": NO_CLUSTER,
    "contexts": [{"name": NO_CLUSTER, "context": {"cluster": NO_CLUSTER, "user": NO_CLUSTER}}],
    "clusters": [{"name": NO_CLUSTER, "cluster": {"server": "https://127.0.0.1:1"}}],
    "users": [{"name": NO_CLUSTER, "user": {"token": "none"}}],
}


class Scope(enum.Enum):
    """What is redirected. A value says why that cannot be put into a namespace."""

    COMMAND = "this machine does not let you create a mount namespace"  # a child that calls `enter`
    WORKERS = "xdist's workers could not start their clusters in a user namespace"  # such a child, with real clusters
    ENVIRONMENT = "environment() only sets variables"
    PROCESS = "this process has already imported code that may have read your settings"


class OtherClusterError(KubusError, RuntimeError):
    """A program could reach another of the user's clusters by accident. The message names the remedies."""


class Launch(NamedTuple):
    """How to start a program. The child calls `enter` before it runs the user's code, as a `preexec_fn` does."""

    environment: Mapping[str, str]
    enter: Callable[[], None] | None = None


def unchanged_launch() -> Launch:
    return Launch(dict(os.environ))


class Redirection:
    """Directs programs to a cluster until `close`, or the end of this object. Raises OtherClusterError or OSError.

    Without a `data_dir`, they get a kubeconfig that leads to no cluster. `kubeconfig` replaces that of the cluster.
    `hides` overrides $KUBUS_HIDE_KUBECONFIGS. Temporary files are created below `parent`.
    """

    def __init__(
        self,
        data_dir: Path | None,
        scope: Scope,
        *,
        kubeconfig: Path | None = None,
        hides: bool | None = None,
        parent: Path | None = None,
    ) -> None:
        self._parent, self._cleanup = parent, ExitStack()
        self.close: Callable[[], object] = weakref.finalize(self, _close_in_owner, os.getpid(), self._cleanup)
        self._covers: namespace.Covers = ()
        self.kubeconfig = kubeconfig or (data_dir or self._directory) / "kubeconfig"
        if data_dir is None:
            self.kubeconfig.write_text(json.dumps(UNREACHABLE_KUBECONFIG))
        self._variables = {"KUBUS_DATA_DIR": str(data_dir or self._directory)}
        if hides is None:
            hides = _read_hiding_variable()
        elif not hides:
            self._variables[HIDING_VARIABLE] = "0"  # for the fixtures and commands of Kubus that the program uses
        if hides is not False:
            self._hide(data_dir, scope, always=bool(hides))

    def launch(self, base: Mapping[str, str] = os.environ) -> Launch:
        """The environment is `base` with the variables that lead to the cluster, and none that lead elsewhere."""
        environment = variables.redirected(base, self.kubeconfig) | self._variables
        if other_clusters.has_service_account() and not self._covers:
            directories = (str(self._python_directory), environment.get("PYTHONPATH"))
            environment["PYTHONPATH"] = os.pathsep.join(filter(None, directories))
        return Launch(environment, functools.partial(namespace.enter, self._covers) if self._covers else None)

    def _hide(self, data_dir: Path | None, scope: Scope, *, always: bool) -> None:
        files = other_clusters.find_kubeconfigs(os.environ) - {self.kubeconfig.resolve()}
        if not (
            always or other_clusters.has_service_account() or other_clusters.lead_elsewhere(files, self.kubeconfig)
        ):
            return
        homes = other_clusters.home_directories(os.environ)
        if data_dir and (scope is Scope.COMMAND or (scope is Scope.WORKERS and os.geteuid() == 0)):
            if always:
                _create_mount_points(homes)
            own = {(data_dir / "kubeconfig").resolve()}  # an operator has another one, but its scenario needs this
            covers = namespace.prepare_covers(self._stand_in / home.KUBE_DIR, files - own, homes, self._directory)
            if namespace.can_enter(covers) and (not always or os.path.isdir(Path.home() / ".kube")):
                self._covers = covers
                self._variables |= self._cleanup.enter_context(outside_commands.serving(data_dir, self._directory))
                return
        _refuse_reachable_clusters(self.kubeconfig, scope)
        if homes and (
            always or other_clusters.lead_elsewhere(other_clusters.kubeconfigs_in(homes[0]), self.kubeconfig)
        ):
            home.link_entries(self._stand_in, homes[0])
            # A cluster that the program creates must not record a path that leads through the stand-in.
            self._variables |= {"HOME": str(self._stand_in), "KUBUS_DATA_HOME": str(default_data_dir().parent)}

    @functools.cached_property
    def _directory(self) -> Path:
        directory = Path(tempfile.mkdtemp(prefix=PREFIX, dir=self._parent))
        self._cleanup.push(functools.partial(_remove_unless_failed, directory))
        return directory

    @functools.cached_property
    def _stand_in(self) -> Path:
        home.create_stand_in(stand_in := self._directory / STAND_IN, self.kubeconfig)
        self._cleanup.callback(_keep_changes, stand_in, _real_home())
        return stand_in

    @functools.cached_property
    def _python_directory(self) -> Path:
        (directory := self._directory / "python").mkdir()
        shutil.copy(python_clients.__file__, directory / "sitecustomize.py")
        return directory


class _Conditions(NamedTuple):
    data_dir: Path | None
    scope: Scope
    hides: bool | None
    user_settings: Hashable


_lasting: dict[_Conditions, Redirection] = {}


def lasting_redirection(data_dir: Path | None, scope: Scope, hides: bool | None = None) -> Redirection:
    """Return a redirection that lasts as long as this process, for programs whose end Kubus does not see.

    It is decided again whenever the user's kubeconfigs have changed. That of a command ends with its cluster.
    """
    for key in list(_lasting):
        has_ended = key.scope is Scope.COMMAND and key.data_dir and not path_exists(key.data_dir)
        if has_ended and (ended := _lasting.pop(key, None)):  # another thread may have been faster
            ended.close()
    files = frozenset((path, file_fingerprint(path)) for path in other_clusters.find_kubeconfigs(os.environ))
    key = _Conditions(data_dir, scope, hides, (os.environ.get("HOME"), os.environ.get(HIDING_VARIABLE), files))
    if key not in _lasting:
        _lasting[key] = Redirection(data_dir, scope, hides=hides)
    return _lasting[key]


def recover_homes(parent: Path) -> None:
    """Keep what programs have put into their $HOME, after the process that had the redirections was killed."""
    for stand_in in parent.glob(f"{PREFIX}*/{STAND_IN}"):
        _keep_changes(stand_in, _real_home())


def _real_home() -> Path | None:
    return next(iter(other_clusters.home_directories(os.environ)), None)


def _keep_changes(stand_in: Path, real_home: Path | None) -> None:
    for message in home.keep_changes(stand_in, real_home):
        print(f"kubus: {message}", file=sys.stderr)


def _close_in_owner(pid: int, cleanup: ExitStack) -> None:
    if os.getpid() == pid:
        cleanup.close()


def _remove_unless_failed(directory: Path, error_type: object, *_: object) -> None:
    """After an error, the stand-in for $HOME may still have the user's files."""
    if error_type is None:
        deletion.remove_tree(directory, inside=directory.parent)


def _read_hiding_variable() -> bool | None:
    if (text := os.environ.get(HIDING_VARIABLE, "")) not in ("", "0", "1"):
        raise OtherClusterError(f"${HIDING_VARIABLE} must be 0 or 1, but is {text!r}")
    return text == "1" if text else None


def _create_mount_points(homes: list[Path]) -> None:
    for each in homes:
        if os.access(each, os.W_OK) and each.stat().st_uid == os.geteuid() and not os.path.lexists(each / ".kube"):
            (each / ".kube").mkdir(0o700, exist_ok=True)


def _refuse_reachable_clusters(own: Path, scope: Scope) -> None:
    """Raise OtherClusterError if neither the variables nor a stand-in for $HOME keep a client from a remote cluster."""
    lists = [[Path(path)] for path in other_clusters.SYSTEM_KUBECONFIGS]
    lists += ([each / ".kube/config"] for each in other_clusters.account_homes(os.environ))
    if scope is Scope.PROCESS:
        lists += [[Path.home() / ".kube/config"], *variables.named_kubeconfigs(os.environ).values()]
        if other_clusters.has_service_account() and os.environ.get("KUBERNETES_SERVICE_HOST"):
            raise OtherClusterError(_explain_refusal("the cluster in which this Pod runs", None, scope))
    for paths in lists:
        if selection := other_clusters.find_remote_selection(paths, own):
            raise OtherClusterError(_explain_refusal(*selection, scope))


def _explain_refusal(cluster: str, kubeconfig: Path | None, scope: Scope) -> str:
    remedies = []
    if kubeconfig:
        unset = f"`kubectl config unset current-context --kubeconfig {shlex.quote(str(kubeconfig))}`"
        remedies.append(f"Select a local context, or none with {unset}.")
    if scope is not Scope.COMMAND:
        remedies.append(
            "If this machine lets you create namespaces, use `kubus run`, or `pytest --kubus` without xdist."
        )
    remedies.append(f"Accept the risk with {HIDING_VARIABLE}=0.")
    problem = f"your code could reach a remote cluster by accident: {cluster}"
    listed = "".join(f"\n- {remedy}" for remedy in remedies)
    return f"{problem}. Kubus cannot hide it, because {scope.value}. Do one of the following:{listed}"
