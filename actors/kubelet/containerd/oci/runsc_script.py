"""A wrapper script with which containerd's runc shim can run gVisor. Debian's package lacks gVisor's own shim.

The runc shim expects `create` to leave a process that has the container's streams and exits with its status. Under
gVisor, only the Pod's sandbox is a process, and its containers take their streams from `start`. The script therefore
leaves a *monitor* for each container, which starts it on request, waits for it, and exits with its status.

containerd also kills each container that has exited, and reports the exit only if that fails with runc's message.
"""

import shlex
import subprocess
from dataclasses import replace
from pathlib import Path

from kubus.containerd.installed_runtimes import GVISOR, RUNC_SHIM_TYPE, InstalledRuntime
from kubus.containerd.paths import CONTAINERD_NAMESPACE, ContainerdPaths

# Old releases of runsc take a network namespace with this file for the machine's own. Current kernels have it in each.
ROOT_NAMESPACE_FILE = "/proc/sys/net/core/rmem_default"

# The monitor polls instead of reading a FIFO, so that it also ends if its bundle is deleted.
_SCRIPT = r"""
verb= id= tty=
for word; do
  case $word in
  create | start | kill | delete) verb=$word ;;
  --console-socket) tty=yes ;;
  *[!0-9]*) id=$word ;; # the last word that is not a signal
  esac
done
bundle=$bundles/$id

monitor() {
  while [ -e "$bundle/held" ]; do sleep 0.02; done
  [ -e "$bundle/starting" ] || exit 137
  "$runsc" --root "$root" --log "$bundle/log.json" --log-format json start "$id" || exit
  mv "$bundle/starting" "$bundle/started"
  exec </dev/null >/dev/null 2>&1
  status=$("$runsc" --root "$root" wait "$id" | sed -n 's/.*"exitStatus": *\([0-9]*\).*/\1/p')
  exit "${status:-137}" # without a status, the sandbox has died
}

case $verb in
create)
  grep -q '"io.kubernetes.cri.container-type":"container"' "$bundle/config.json" || exec "$runsc" "$@"
  "$runsc" "$@" && : >"$bundle/held" || exit
  [ -z "$tty" ] || exec </dev/null >/dev/null 2>&1 # the shim then waits for these to be closed
  exec 3<&0
  (exec <&3 3<&-; monitor) &
  printf %s $! >"$bundle/init.pid"
  exit ;;
start)
  [ -e "$bundle/held" ] || exec "$runsc" "$@"
  pid=$(cat "$bundle/init.pid") && mv "$bundle/held" "$bundle/starting" || exit
  while [ -e "$bundle/starting" ] && kill -0 "$pid" 2>/dev/null; do sleep 0.02; done
  [ -e "$bundle/started" ]
  exit ;;
kill)
  [ ! -e "$bundle/held" ] || exec rm "$bundle/held"
  "$runsc" "$@" && exit
  "$runsc" --root "$root" state "$id" | grep -Eq '"status": *"(stopped|created)"' && echo "container not running" >&2
  exit 1 ;;
delete) rm -f "$bundle/held" ;;
esac
"""


def with_network_mode(runtime: InstalledRuntime) -> InstalledRuntime:
    """Detect whether a runtime is a release of gVisor that needs the kernel's network stack."""
    is_wrapped = runtime.name == GVISOR and runtime.shim_type == RUNC_SHIM_TYPE
    return replace(runtime, uses_kernel_network=is_wrapped and not _can_use_own_network_stack(runtime.program))


def render_runsc_commands(runsc: InstalledRuntime, paths: ContainerdPaths) -> str:
    """Return the shell commands that precede the plain call of runsc in its wrapper script."""
    root = paths.runtime_state_dir(GVISOR) / CONTAINERD_NAMESPACE
    variables = {"runsc": runsc.program, "root": root, "bundles": paths.bundles_dir}
    return " ".join(f"{name}={shlex.quote(str(value))}" for name, value in variables.items()) + _SCRIPT


def _can_use_own_network_stack(program: str) -> bool:
    if ROOT_NAMESPACE_FILE.encode() not in Path(program).read_bytes():
        return True
    probe = ["unshare", "--net", "test", "-e", ROOT_NAMESPACE_FILE]
    return subprocess.run(probe, capture_output=True).returncode != 0
