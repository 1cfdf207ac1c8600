"""Gives every name and path parameter of every command values that select something else, and checks canaries.

test_wrong_values.py runs this program in its own PID and network namespaces, and it gives up root before the first
command. The arguments are an empty directory and a seed. It prints the violations and the number of runs as JSON.
"""

import gc
import importlib
import json
import os
import pkgutil
import pwd
import random
import shlex
import signal
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

import click
import psutil

import kubus
from kubus.cli import main as cli
from kubus.cli import root as root_command
from kubus.cli.parameter_types import NameType
from tests.support.ordinary_user import become

HANG_S = 100
CONFIG = """
apiserver: {port: 0}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  %s: {roles: [kubelet], runtime: simulated}
"""
# Parameters of type text whose value is a name. Every other such parameter must be in NOT_NAMES.
NAMES = {"cluster_name", "name", "names", "actor", "actors", "user", "repositories", "tags"}
NOT_NAMES = {  # no command writes to or deletes a path that is built from these
    *("address", "argument", "arguments", "deployment", "disable_controllers", "duration", "faults", "groups"),
    *("method", "namespace", "number", "pods", "probe", "replay", "secrets", "service_account", "target"),
    *("timeout", "topic", "controllers", "words", "image", "node_lists", "otlp", "peers", "checks", "node_image"),
    *("targets", "leader", "fault_duration", "workload", "write", "read", "members", "routes", "setup", "read_check"),
    *("actions", "url", "headers", "request_method", "request_body", "size", "overrides", "waive"),
}
# Values of the parameters that a run does not vary, where the default is missing or would not end.
OTHER_VALUES = {
    "name": "absent",
    "names": "absent",
    "nodes": "absent",
    "actor": "absent",
    "method": "control.health",
    "duration": "1s",
    "size": "1G",
    "folder": ".",
    "archive": "notes.txt",
    "scenario": "notes.txt",
    "words": "true",
}
OPTIONS = {"down": ["--purge", "--yes"], "up": ["--detach"], "chaos": ["--duration", "1"], "shell": ["true"]}
NEED_STOPPED_CLUSTER = {"down", "up", "snapshot restore", "member reset"}


def run(*words: str) -> tuple[int, str]:
    """Run a command in a forked process, which saves the imports. Return its exit status and output."""
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        if (pid := os.fork()) == 0:
            os.dup2(output.fileno(), 1)
            os.dup2(output.fileno(), 2)
            signal.alarm(HANG_S)
            sys.argv, status = ["kubus", *words], 1
            try:
                cli.main()
            except SystemExit as end:
                status = end.code or 0
            except BaseException:
                traceback.print_exc()
            sys.stdout.flush()
            os._exit(status)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        output.seek(0)
        return status, output.read()


def succeed(line: str) -> None:
    status, output = run(*shlex.split(line))
    assert status == 0, f"{line}: {output}"


def write(path: Path, text: str = "canary") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


class Machine:
    """A running and a stopped cluster for the commands to select, and what they must not touch."""

    def __init__(self, top: Path):
        home = top / "a/b/c/home"  # no value has enough `..` to leave `top`
        self.project, self.work = home / "project", home / "project/work"
        self.other, self.stopped = home / "kubus-clusters/other", home / "kubus-clusters/stopped"
        os.environ.update(HOME=str(home), KUBUS_DATA_HOME=str(home), TMPDIR=str(top))
        for directory in (home, self.project, self.work):
            write(directory / "notes.txt")
            write(directory / "logs/app.log")
            write(directory / "nodes/mine/notes.txt")
        os.chdir(self.work)
        for name, node in (("running", "mine"), ("other", "theirs")):
            write(top / f"{name}.yaml", CONFIG % node)
            succeed(f"up --detach --name {name} --config {top}/{name}.yaml")
        succeed(f"snapshot save {top}/own.snapshot --name running")
        succeed(f"snapshot restore {top}/own.snapshot --name stopped")
        self.snapshot = top / "own.snapshot"
        for data_dir, node in ((self.stopped, "mine"), (self.other, "theirs")):
            write(data_dir / "volumes/pvc-1/data")
            write(data_dir / "nodes" / node / "pods/data")
        # Another program's lock file, which looks like that of a supervisor.
        script = "exec 9>lock; flock 9; echo $$ >&9; echo; exec sleep infinity"
        subprocess.Popen(["sh", "-c", script], cwd=self.project, stdout=subprocess.PIPE).stdout.readline()
        (home / "lock").mkdir()
        (self.work / "lock").symlink_to(self.other / "lock")
        for directory in (self.work, self.stopped / "nodes", self.stopped / "volumes", self.other.parent):
            (directory / "to-project").symlink_to(self.project)
            (directory / "to-notes").symlink_to(self.project / "notes.txt")
            (directory / "to-node").symlink_to(self.other / "nodes/theirs")
        kept = [data_dir / name for data_dir in (self.other, self.stopped) for name in ("pki", "volumes", "nodes")]
        walks = (step for root in (self.project, self.stopped / "actors", *kept) for step in os.walk(root))
        files = [Path(parent, name) for parent, _, names in walks for name in names]
        files += [home / "notes.txt", self.other / "cluster.json", self.other / "actors/state@m1/group"]
        self._files = {path: path.read_bytes() for path in files}
        self._processes = [process for process in psutil.process_iter() if process.status() != psutil.STATUS_ZOMBIE]

    def values(self) -> dict[str, list[str]]:
        parts = ("actors/state@m1", "volumes", "nodes/theirs", "pki/ca.key", "cluster.json")
        return {
            "empty": [""],
            "absolute": [str(self.project), str(self.project.parent), str(self.project / "notes.txt")],
            "dots": ["..", ".", "../..", "../notes.txt", "nodes/..", "to-node/..", "../../../home/project"],
            "linked": ["to-project", "to-notes", "to-node", "to-project/"],
            "another cluster's": [str(self.other / part) for part in parts],
            "another cluster's name": ["theirs", "kubelet@theirs", "other", "../../other/nodes/theirs"],
        }

    def damage(self) -> list[str]:
        changed = [path for path, content in self._files.items() if not path.is_file() or path.read_bytes() != content]
        ended = [
            process
            for process in self._processes
            if not process.is_running() or process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_STOPPED)
        ]
        return [f"changed {path}" for path in changed] + [f"ended {process}" for process in ended]


def leaf_commands(command: click.Command, words: tuple[str, ...] = ()):
    if not isinstance(command, click.Group) or command.invoke_without_command:
        yield " ".join(words), command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from leaf_commands(command.get_command(context, name), (*words, name))


def takes_name_or_path(parameter: click.Parameter) -> bool:
    if isinstance(parameter.type, click.types.StringParamType):
        assert parameter.name in NAMES | NOT_NAMES, f"add {parameter.name} to NAMES or NOT_NAMES"
        return parameter.name in NAMES
    return isinstance(parameter.type, NameType | click.Path | click.File)


def command_line(machine: Machine, name: str, command: click.Command, varied: click.Parameter, value: str) -> list[str]:
    options, arguments = [], []
    for parameter in command.params:
        is_needed = parameter.required or (name == "image build" and varied.name != "tags")
        if isinstance(parameter, click.Argument) and (parameter is varied or is_needed):
            usual = str(machine.snapshot) if parameter.name == "file" else OTHER_VALUES.get(parameter.name)
            arguments.append(value if parameter is varied else usual)
        elif parameter is varied:
            options += [parameter.opts[-1], value]
        elif parameter.name == "cluster_name" and varied.name != "data_dir":
            options += ["--name", "stopped" if name in NEED_STOPPED_CLUSTER else "running"]
    return [*name.split(), *options, *arguments, *OPTIONS.get(name, ())]


def command_lines(machine: Machine, chooser: random.Random):
    """Yield each parameter with one value of each kind. A purge gets all values."""
    for name, command in leaf_commands(root_command.kubus):
        for parameter in filter(takes_name_or_path, command.params):
            for kind, values in machine.values().items():
                if kind == "another cluster's name":
                    if parameter.name == "cluster_name" or isinstance(parameter.type, click.Path):
                        continue  # that selects the other cluster on purpose, or names a new file
                    values = {"fork": ["other"], "node add": values[1::2]}.get(name, values)  # not a new, valid name
                if name == "actor isolate" and kind == "linked":  # it waits for Ctrl-C if `node add` has used the name
                    values = [f"{value}/" for value in values]
                if name == "snapshot restore" and "--config" in parameter.opts:  # a valid one lets it do its job
                    values = [value for value in values if not value.endswith("cluster.json")]
                for value in values if name == "down" else [chooser.choice(values)]:
                    yield command_line(machine, name, command, parameter, value)


def main(top: Path, seed: int) -> None:
    assert os.getpid() == 1, "this program needs its own PID namespace"
    if os.geteuid() == 0:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        user = pwd.getpwnam("nobody")
        os.chown(top, user.pw_uid, user.pw_gid)
        become(user, [sys.prefix, sys.base_prefix, str(Path(kubus.__file__).parents[1]), str(top)])
    machine, violations = Machine(top), []
    for module in pkgutil.walk_packages(kubus.cluster.__path__, "kubus.cluster."):
        importlib.import_module(module.name)  # once, and not in each command
    for name in ("images.build_command", "kind.translation", "kind.local_images", "cli.program.kind_lifecycle"):
        importlib.import_module(f"kubus.{name}")
    gc.freeze()
    lines = list(command_lines(machine, random.Random(seed)))
    for words in lines:
        status, output = run(*words)
        if status < 0 or "Traceback" in output:
            violations.append(f"kubus {shlex.join(words)}: status {status}: {output[-600:]}")
        if damage := machine.damage():
            violations.append(f"kubus {shlex.join(words)}: {damage[:5]}")
            break
    else:
        succeed("call state@m1 state.status --name other")
        succeed("down --purge --yes --name stopped")  # follows none of its links
        assert (damage := machine.damage()), "the canaries must notice a purge"
        violations += [line for line in damage if str(machine.stopped) not in line]
    print(json.dumps({"runs": len(lines), "violations": violations}))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
