"""The wrapper script that makes crun behave like runc. containerd's shims run it in place of crun.

These workarounds apply only if the self-test in `crun` shows that they are needed:

- Hybrid cgroups. crun fails if /sys/fs/cgroup/unified has a controller next to the v1 hierarchies. The container is
  created in a temporary mount namespace where a tmpfs covers that path and takes the directories that crun creates
  there. All other mounts keep their propagation.
- Mount flags. From 0.19 to at least 1.8.1, crun drops the flags of a bind mount's source. The script adds nosuid, nodev
  and noexec for /dev/shm. Pods whose volumes need mount flags use runc (see `handlers`).
- HOME. runc sets HOME=/ for a user who is not in the image's /etc/passwd, but crun does not. The script adds the
  variable for the container and its exec processes.

The script always reports an unknown container in `kill` and `delete` with runc's message. Otherwise a containerd that
was killed during a deletion would treat crun's message as a failure forever. Sandbox specs are not edited.

Like runc, the script refuses to create a container with a NUL in a variable, where crun would truncate the value.

To protect its binary (CVE-2019-5736), crun copies or remounts it on every run, which takes a third of its CPU time. It
skips that on a read-only mount, so the kubelet provides one (`ReadOnlyCrunMount`).

The edits depend on containerd's JSON formatting. If that changes, they have no effect and
tests/actors/kubelet/containerd/test_driver_real.py fails.
"""

import shlex
from dataclasses import dataclass
from pathlib import Path

from kubus.containerd.paths import ContainerdPaths
from kubus.node import mounting
from kubus.node.machine import CGROUP_ROOT
from kubus.runtime.system import deletion
from kubus.runtime.system.files import write_if_changed

UNIFIED_CGROUP_MOUNT = CGROUP_ROOT / "unified"
NO_HOME_MARKER_FILE = "homeless"  # marker file in the bundle of a container whose user is not in /etc/passwd

# The patterns cannot match inside JSON strings, where quotation marks are escaped.
_EDIT_BUNDLE_SCRIPT = r"""
{ text = text $0 }
END {
  uid = match(text, /"user":[{]"uid":[0-9]+/) ? substr(text, RSTART + 14, RLENGTH - 14) : 0
  cwd = index(text, "\"cwd\":"); env = index(text, "\"env\":[")
  variables = ENVIRON["mark"] && env && index(text, "\\u0000") ? substr(text, env, cwd - env) : ""
  if (match(variables, /"[^"=]+=([^"\\]|\\.)*\\u0000/)) {
    name = substr(variables, RSTART + 1); name = substr(name, 1, index(name, "=") - 1)
    message = "invalid environment variable \\\"" name "\\\": value contains nul byte (\\\\x00)"
    print "{\"level\":\"error\",\"msg\":\"" message "\"}" >> ENVIRON["log"]
    exit 1
  }
  if (ENVIRON["passwd"] != "-" && !(env && env < cwd && substr(text, env, cwd - env) ~ /(\[|,)"HOME=/)) {
    while (ENVIRON["passwd"] && (getline line < ENVIRON["passwd"]) > 0) {
      split(line, field, ":"); if (field[3] == uid) known = 1
    }
    if (!known) {
      if (env && env < cwd) text = substr(text, 1, env + 6) "\"HOME=/\"," substr(text, env + 7)
      else text = substr(text, 1, cwd - 1) "\"env\":[\"HOME=/\"]," substr(text, cwd)
      if (ENVIRON["mark"]) printf "" > ENVIRON["mark"]
    }
  }
  shm = "\"destination\":\"/dev/shm\",\"type\":\"bind\",\"source\":\"" ENVIRON["state"] "/"
  if (ENVIRON["state"] && (at = index(text, shm))) {
    rest = substr(text, at); options = index(rest, "\"options\":[") + 10
    text = substr(text, 1, at - 1) substr(rest, 1, options) "\"nosuid\",\"nodev\",\"noexec\"," substr(rest, options + 1)
  }
  print text > FILENAME
}
"""


@dataclass(frozen=True, slots=True)
class CrunWorkarounds:
    """The workarounds that crun needs on this machine."""

    hide_unified: bool = False
    is_shared: bool = False  # the unified mount has shared propagation
    keep_flags: bool = False
    set_home: bool = False


def render_wrapper_script(workarounds: CrunWorkarounds, program: str, busybox: str, paths: ContainerdPaths) -> str:
    """Return the text of the shell script that wraps crun on one node."""
    tool, readonly = shlex.quote(busybox), shlex.quote(str(paths.crun_readonly_mount_point))
    create: list[str] = []
    if workarounds.hide_unified:
        private = f"mount --make-private {UNIFIED_CGROUP_MOUNT} && " if workarounds.is_shared else ""
        create += [
            'if [ -z "$IN_OWN_MOUNTS" ]; then',
            '  IN_OWN_MOUNTS=1 exec unshare --mount --propagation unchanged "$0" "$@"',
            "fi",
            f"{private}{tool} mount -t tmpfs -o mode=755 none {UNIFIED_CGROUP_MOUNT} || exit 1",
        ]
    create += _bundle_patch_script_lines(workarounds, paths)
    branches = [_shell_case_branch("create run", create)]
    if workarounds.set_home:
        has_no_home = f'[ -e {shlex.quote(str(paths.bundles_dir))}"/$last/{NO_HOME_MARKER_FILE}" ]'
        branches.append(_shell_case_branch("exec", [f'if {has_no_home}; then edit "$process" "" "" "" || exit 1; fi']))
    branches.append(_shell_case_branch("kill", ['known "$before"']))  # the last argument is the signal
    branches.append(_shell_case_branch("delete", ['case " $* " in *" --force "*) ;; *) known "$last" ;; esac']))
    return "\n".join(
        [
            "#!/bin/sh",
            "# Regenerated at each start of the cluster: edits are lost.",
            "log=/dev/stderr",
            "for word; do",
            '  [ "$last" != --log ] || log=$word',
            "  case $last in --bundle) bundle=$word ;; --process) process=$word ;; --root) root=$word ;; esac",
            "  before=$last; last=$word",
            "done",
            'known() { [ -e "$root/$1/status" ] || { echo "container does not exist" >&2; exit 1; }; }',
            f'edit() {{ log=$log passwd=$2 mark=$3 state=$4 {tool} awk {shlex.quote(_EDIT_BUNDLE_SCRIPT)} "$1"; }}',
            'case " $* " in',
            *branches,
            "esac",
            f'crun={readonly}; [ -s "$crun" ] || crun={shlex.quote(program)}',
            render_runtime_call('"$crun"', paths),
        ]
    )


def render_runtime_call(runtime: str, paths: ContainerdPaths) -> str:
    """Return the end of a wrapper script, in which `$last` is the last argument. `runtime` is a shell word.

    A restarted containerd 2 discards each container for which `ps` lists no process, together with its exit code. That
    would affect containers that exited while the cluster was stopped, and all containers that have no cgroup. For
    these, the script lists the container's first process.
    """
    bundles = shlex.quote(str(paths.bundles_dir))
    return f"""case "$*" in *" ps --format json $last")
  pids=$({runtime} "$@" 2>/dev/null) || pids=
  case $pids in *[0-9]*) ;; *) pids="[$(cat {bundles}"/$last/init.pid" 2>/dev/null)]" ;; esac
  echo "$pids"; exit ;;
esac
exec {runtime} "$@"
"""


def _bundle_patch_script_lines(workarounds: CrunWorkarounds, paths: ContainerdPaths) -> list[str]:
    """Return the shell lines that patch a container's OCI bundle for crun.

    The script ignores /etc/passwd if it is a symlink, or if it is missing, in which case crun sets HOME itself.
    """
    state_dir = shlex.quote(str(paths.state_dir) if workarounds.keep_flags else "")
    steps = ["passwd=-"]
    if workarounds.set_home:
        steps = [
            'passwd="$bundle/rootfs/etc/passwd"',
            '[ -f "$passwd" ] && [ ! -L "$passwd" ] && [ ! -L "$bundle/rootfs/etc" ] || passwd=-',
        ]
    steps.append(f'edit "$bundle/config.json" "$passwd" "$bundle/{NO_HOME_MARKER_FILE}" {state_dir} || exit 1')
    sandbox = f'{shlex.quote(str(paths.sandboxes_dir))}"/$last"'
    return [f"if [ ! -d {sandbox} ]; then", *(f"  {step}" for step in steps), "fi"]


def _shell_case_branch(commands: str, steps: list[str]) -> str:
    patterns = " | ".join(f'*" {command} "*' for command in commands.split())
    return "\n".join([f"{patterns})", *(f"  {step}" for step in steps), "  ;;"])


def write_wrapper_script(path: Path, text: str) -> None:
    """Write crun's wrapper script to the fixed path from which containerd and its running shims execute it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    write_if_changed(path, text, 0o755)


class ReadOnlyCrunMount:
    """A read-only bind mount of the crun binary, which saves crun from copying itself on every run.

    It replaces a mount that a killed kubelet left behind.
    """

    def __init__(self, mount_point: Path):
        self._mount_point = mount_point

    def mount(self, program: str) -> None:
        """Bind-mount the crun binary read-only. Raises OSError, in which case containers use the original binary."""
        self.unmount()
        self._mount_point.touch()
        mounting.bind_readonly(Path(program), self._mount_point)

    def unmount(self) -> None:
        """Remove the read-only bind mount of the crun binary. Running crun processes are not affected."""
        deletion.unmount(self._mount_point, inside=self._mount_point.parent)
