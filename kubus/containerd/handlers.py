"""Selection of a node's OCI runtime handlers: crun if it works, and runc as the alternative and fallback.

crun takes a third of runc's time, because it does not start a Go runtime for each invocation. A RuntimeClass can name
either handler, and the first one is the default. If crun is unavailable, the log and `kubus doctor` give the reason. If
the config names an unavailable handler, the cluster does not start.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from kubus.containerd.installed_runtimes import InstalledRuntime
from kubus.containerd.paths import ContainerdPaths
from kubus.node.errors import RuntimeRejectedError
from kubus.node.records import HandlerFeatures
from kubus.runtime.system import deletion
from kubus.runtime.system.files import write_if_changed

CRUN, RUNC = "crun", "runc"
HANDLER_NAMES = (CRUN, RUNC)  # each handler has a directory of this name in containerd's state directory


class HandlerMissingError(Exception):
    """A required OCI runtime is not available on this machine."""


@dataclass(frozen=True, slots=True)
class OciRuntime:
    """An OCI runtime, runc or crun, that a RuntimeClass can select by name."""

    name: str  # the handler name in a RuntimeClass
    program: str = ""  # the binary that containerd runs; if empty, `name` is looked up in PATH
    keeps_flags: bool = True  # whether it preserves flags such as noexec from a volume's source mount


@dataclass(frozen=True, slots=True)
class OciRuntimes:
    """A node's runtime handlers, with the default first. `why` explains the choice to the user."""

    all: tuple[OciRuntime, ...] = (OciRuntime(RUNC),)
    why: str = ""
    installed: tuple[InstalledRuntime, ...] = ()  # further handlers, which only a RuntimeClass selects

    @property
    def default(self) -> str:
        """The OCI runtime for Pods that have no RuntimeClass and no volumes with noexec, nosuid or nodev flags."""
        return self.all[0].name

    def for_pod(self, wanted: str, needs_flags: bool) -> str:
        """Return the OCI runtime that a Pod's RuntimeClass names, or else the first that supports the Pod's mounts."""
        fitting = (handler.name for handler in self.all if handler.keeps_flags or not needs_flags)
        return wanted or next(fitting, "")

    def check_available(self, wanted: str) -> None:
        """Raise RuntimeRejectedError if a RuntimeClass names a handler that the node lacks, or cannot use safely."""
        names = [handler.name for handler in self.all] + [runtime.name for runtime in self.installed]
        if wanted and wanted not in names:
            raise RuntimeRejectedError(
                f'no runtime for "{wanted}" is configured: this node has the handlers {", ".join(names)}; '
                "install the runtime on its machine, and restart the cluster there"
            )
        for runtime in self.installed:
            if runtime.name == wanted and runtime.uses_kernel_network:
                raise RuntimeRejectedError(
                    f"{runtime.program} cannot start gVisor's network stack on this kernel, and would isolate less "
                    "without it; install a current release of gVisor on this machine, and restart the cluster there"
                )

    def preserves_mount_flags(self, name: str) -> bool:
        """Return whether an OCI runtime (the default if `name` is empty) keeps flags such as noexec on bind mounts."""
        found = (handler.keeps_flags for handler in self.all if name in ("", handler.name))
        return next(found, True)


def choose_userns_handler(handler: str, wanted: str, features: Mapping[str, HandlerFeatures]) -> str:
    """Return a runtime handler that supports user namespaces: `handler`, or another one if the Pod requests none.

    `wanted` is the handler that the Pod requests. Raises RuntimeRejectedError if no handler fits, because containerd
    before 2.0 and runc before 1.2 would silently use the host's users.
    """
    supported = [name for name, handler_features in features.items() if handler_features.user_namespaces]
    if handler in supported:
        return handler
    if supported and not wanted:
        return supported[0]
    which = f'RuntimeClass handler "{wanted}"' if supported else "runtime"
    raise RuntimeRejectedError(f"can't set `spec.hostUsers: false`, {which} does not support user namespaces")


@dataclass(frozen=True, slots=True)
class CrunSelfTestResult:
    """The result of running a test container with crun: the program to use, or the reason why crun failed."""

    program: str = ""
    how: str = ""
    fault: str = ""
    keeps_flags: bool = True


def choose_handlers(
    wanted: str, try_crun: Callable[[], CrunSelfTestResult], has_runc: Callable[[], bool]
) -> OciRuntimes:
    """Select a node's OCI runtimes. `wanted` is "crun", "runc", or empty for automatic. Raises HandlerMissingError."""
    found = try_crun()
    crun = (OciRuntime(CRUN, found.program, found.keeps_flags),) if found.program else ()
    runc = (OciRuntime(RUNC),) if has_runc() else ()
    if wanted == CRUN and not crun:
        raise HandlerMissingError(f"runtime_handler is crun, but {found.fault}")
    if wanted == RUNC and not runc:
        raise HandlerMissingError("runtime_handler is runc, but runc is not installed")
    if wanted == RUNC:
        return OciRuntimes((*runc, *crun), "runc, as configured")
    if crun and (runc or found.keeps_flags):
        return OciRuntimes((*crun, *runc), found.how + (", as configured" if wanted else ""))
    if not runc:
        fault = found.fault or "crun drops the mount flags of volumes, so pods that need them require runc"
        raise HandlerMissingError(f"runc is not installed, and {fault}")
    return OciRuntimes(runc, f"runc, because {found.fault}")


def delete_seccomp_cache(paths: ContainerdPaths) -> None:
    """Delete crun's cache of compiled seccomp filters.

    crun does not sync these files. After a power loss they can be empty, and then no container starts.
    """
    for saved in paths.runtime_state_dir(CRUN).glob("*/.cache/seccomp"):
        deletion.remove_tree(saved, inside=paths.state_dir)


def save_handlers(path: Path, handlers: OciRuntimes) -> None:
    """Write the selected OCI runtimes to a file that the kubelet reads."""
    write_if_changed(path, json.dumps(asdict(handlers)))


def load_handlers(path: Path) -> OciRuntimes:
    """Read the OCI runtimes that were selected for a containerd that Kubus manages."""
    saved = json.loads(path.read_text())
    installed = tuple(InstalledRuntime(**runtime) for runtime in saved.get("installed", ()))
    return OciRuntimes(tuple(OciRuntime(**handler) for handler in saved["all"]), saved["why"], installed)
