"""Machines for a multi-machine cluster: network namespaces on a bridge, each with a supervisor.

Each machine has its own data directory and address, so all traffic between machines is encrypted TCP. A machine can be
killed, paused, partitioned in one or both directions, and restarted. The balancer and the clients run on the worker's
machine.
"""

import concurrent.futures
import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psutil

from kubus.actors.state.messages import MemberListRequest, MembersReply
from kubus.bus import BlockingClient, BusError, Request, ipc_endpoint
from kubus.runtime.messages import HealthRequest
from kubus.runtime.supervisor.rundir import find_run_dir
from tests.support import installed
from tests.support.cluster import CommandFailedError
from tests.support.polling import eventually

MASTERS = ("m1", "m2", "m3")
WORKER = "w1"
COMMAND_LIMIT_S = 60.0
UP_LIMIT_S = 120.0
REQUEST_TIMEOUT_S = 2.0  # for one actor to answer
ROUTER = "10.77.0.254"
STATE = 7440  # the port of a state actor, where a node gives no other
CONFIG = """
name: ha-test
apiserver: {port: 6444, shutdown_delay_s: 1.0}
balancer: {port: 6443}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.1}
  m2: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.2}
  m3: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.3}
  w1: {roles: [kubelet, balancer], runtime: simulated, address: 10.77.0.4}
"""


class Machine:
    def __init__(self, name: str, address: str, config: Path, home: Path, tag: str):
        self.name = name
        self.address = address
        self.config = config
        self.command = installed.command
        self.home = home
        self.data_dir = home / name
        self.namespace = f"{tag}-{name}"
        self.link = f"v{os.getpid() % 100_000}{name}"  # at the switch; an interface's name has 15 characters

    def kubus(self, *words: str, limit_s: float = COMMAND_LIMIT_S) -> str:
        command = self.command(*words)
        done = subprocess.run(self.inside(command), capture_output=True, text=True, timeout=limit_s, env=self._env())
        if done.returncode:
            raise CommandFailedError(
                f"{self.name}: {' '.join(words)}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
            )
        return done.stdout

    def start(self) -> subprocess.Popen[str]:
        """Start the machine without waiting. `wait_up` waits until it is ready."""
        words = ["up", "--config", str(self.config), "--only", self.name, "--detach"]
        bundle = self.home / f"{self.name}.bundle"
        if bundle.exists() and not self.data_dir.exists():
            words += ["--bundle", str(bundle)]
        command = self.inside(self.command(*words))
        return subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=self._env()
        )  # fmt: skip

    def wait_up(self, starting: subprocess.Popen[str]) -> None:
        output, _ = starting.communicate(timeout=UP_LIMIT_S)
        assert starting.returncode == 0, f"{self.name} did not come up:\n{output}"

    def send_request(self, actor: str, request: Request, socket: str = "work") -> Any:
        """Send a request to one of this machine's actors over its Unix socket."""
        with BlockingClient("cli@test") as client:
            return client.request(
                ipc_endpoint(find_run_dir(self.data_dir), actor, socket), request, timeout_s=REQUEST_TIMEOUT_S
            )

    @property
    def actors(self) -> list[str]:
        return [f"{role}@{self.name}" for role in ("state", "apiserver", "scheduler", "controller-manager")]

    def processes(self) -> list[psutil.Process]:
        """Return the supervisor and all its descendants."""
        supervisor = psutil.Process(int((self.data_dir / "lock").read_text()))
        return [supervisor, *supervisor.children(recursive=True)]

    def process_of(self, actor: str) -> psutil.Process:
        for process in self.processes():
            with contextlib.suppress(psutil.NoSuchProcess):  # another one has just ended
                if process.cmdline()[:1] == [f"kubus: {actor}"]:
                    return process
        raise LookupError(f"no process of {actor}")

    def signal_all(self, number: signal.Signals) -> None:
        for process in self.processes():
            try:
                process.send_signal(number)
            except psutil.NoSuchProcess:
                continue  # it died with its supervisor

    def down(self) -> None:
        if (self.data_dir / "lock").exists():
            try:
                self.kubus("down")
            except CommandFailedError as error:
                assert "no Kubus cluster is running" in str(error), error

    def log_of(self, name: str) -> str:
        return (self.data_dir / "logs" / f"{name}.log").read_text(errors="replace")

    def inside(self, command: list[str]) -> list[str]:
        return ["nsenter", f"--net=/var/run/netns/{self.namespace}", *command]

    def _env(self) -> dict[str, str]:
        return os.environ | {"KUBUS_DATA_DIR": str(self.data_dir), "NO_COLOR": "1"}


class Machines:
    """By default, three control-plane machines and a worker on one link. With `is_routed`, a router connects them."""

    def __init__(self, text: str = CONFIG, names: Sequence[str] = (*MASTERS, WORKER), *, is_routed: bool = False):
        self.is_routed = is_routed
        self.home = Path(tempfile.mkdtemp(prefix="kubus-ha-"))
        self.tag = f"kubus-test-{os.getpid()}-{self.home.name[-6:]}"
        self.switch = f"{self.tag}-switch"
        config = self.home / "ha.yaml"
        config.write_text(text)
        self.machines = {
            name: Machine(name, f"10.77.0.{number}", config, self.home, self.tag)
            for number, name in enumerate(names, start=1)
        }
        self._create_links()

    def __getitem__(self, name: str) -> Machine:
        return self.machines[name]

    def up(self) -> None:
        """Create the cluster on the first machine, and join the others."""
        first, *others = self.machines.values()
        begun = {first: first.start()}
        for machine in others:
            text = eventually(lambda machine=machine: first.kubus("bundle", "create", machine.name), "a bundle is made")
            (self.home / f"{machine.name}.bundle").write_text(text)
            begun[machine] = machine.start()
        for machine, starting in begun.items():
            machine.wait_up(starting)
        self.kubeconfig.write_text(
            (first.data_dir / "kubeconfig")
            .read_text()
            .replace(f"https://{first.address}:6444", "https://127.0.0.1:6443")
        )

    @property
    def kubeconfig(self) -> Path:
        """Return the administrator's kubeconfig, which uses the balancer on the worker's machine."""
        return self.home / "kubeconfig"

    def cut(self, name: str) -> None:
        """Disconnect a machine from the network."""
        _ip("-n", self.switch, "link", "set", self[name].link, "down")

    def mend(self, name: str) -> None:
        _ip("-n", self.switch, "link", "set", self[name].link, "up")

    def deafen(self, name: str) -> None:
        """Drop all packets to a machine, but not those from it."""
        self._drop(name, "input", "iifname eth0")

    def gag(self, name: str) -> None:
        """Drop all packets from a machine, but not those to it."""
        self._drop(name, "output", "oifname eth0")

    def gag_api_server(self, name: str) -> None:
        """Drop an API server's packets to the state actors of other machines. Its local member stays connected."""
        server = self[name].process_of(f"apiserver@{name}")
        sockets = subprocess.run(
            self[name].inside(["ss", "-Htnp", "dport", "=", f":{STATE}"]), check=True, capture_output=True, text=True
        )
        lines = [line.split() for line in sockets.stdout.splitlines() if f"pid={server.pid}," in line]
        ports = [local.rpartition(":")[2] for _, _, _, local, *_ in lines]
        if ports:  # there are none while the API server reconnects
            self._drop(name, "output", f"tcp sport {{ {', '.join(ports)} }}")

    def split(self, name: str, peers: Sequence[str], hooks: Sequence[str] = ("input", "output"), port: int = 0) -> None:
        """Drop the packets between a machine and some others until `ungag`, optionally only those of one TCP port."""
        addresses = ", ".join(self[peer].address for peer in peers)
        for hook in hooks:
            for ports in (f"tcp sport {port}", f"tcp dport {port}") if port else ("",):
                self._drop(name, hook, f"ip {'saddr' if hook == 'input' else 'daddr'} {{ {addresses} }} {ports}")

    def ungag(self, name: str) -> None:
        self._nft(name, "delete table inet torment")

    def _drop(self, name: str, hook: str, what: str) -> None:
        rule = f"chain {hook} {{\ntype filter hook {hook} priority 0;\n{what} drop\n}}"
        self._nft(name, f"table inet torment {{\n{rule}\n}}\n")

    def _nft(self, name: str, words: str) -> None:
        subprocess.run(
            self[name].inside(["nft", "-f", "-"]), input=words, text=True, check=True, capture_output=True, timeout=20
        )

    def is_whole(self) -> bool:
        """Return whether all datastore members are reachable and nearly up to date."""
        found = self._members().members
        return len(found) == len(MASTERS) and all(each.is_active and each.behind < 100 for each in found)

    def leads(self) -> set[str]:
        """Return the actors that are leaders."""
        health = {
            actor: self[name].send_request(actor, HealthRequest(), "control")
            for name in MASTERS
            for actor in self[name].actors
        }
        return {actor for actor, each in health.items() if each.leader}

    def leader(self) -> str:
        """Return the machine that has the Raft leader."""
        return self._members().leader.removeprefix("state@")

    def _members(self) -> MembersReply:
        """Return the leader's view of the members. Raises LookupError if there is no leader."""
        for name in MASTERS:
            try:
                return self[name].send_request(f"state@{name}", MemberListRequest())
            except BusError:
                continue  # another one may lead
        raise LookupError("nobody leads")

    def purge(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(len(self.machines)) as pool:
            list(
                pool.map(
                    lambda machine: machine.kubus("down", "--purge", "--yes", limit_s=UP_LIMIT_S),
                    self.machines.values(),
                )
            )

    def forget(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(len(self.machines)) as at_once:
            list(at_once.map(Machine.down, self.machines.values()))
        for machine in self.machines.values():
            _ip("netns", "del", machine.namespace)
        _ip("netns", "del", self.switch)
        shutil.rmtree(self.home)

    def _create_links(self) -> None:
        _ip("netns", "add", self.switch)
        _ip("-n", self.switch, "link", "add", "br0", "type", "bridge")
        _ip("-n", self.switch, "link", "set", "br0", "up")
        for machine in self.machines.values():
            own = machine.namespace
            _ip("netns", "add", own)
            _ip("link", "add", machine.link, "netns", self.switch, "type", "veth", "peer", "name", "eth0", "netns", own)
            _ip("-n", self.switch, "link", "set", machine.link, "master", "br0", "up")
            _ip("-n", own, "link", "set", "eth0", "up")
            _ip("-n", own, "link", "set", "lo", "up")
            _ip("-n", own, "addr", "add", f"{machine.address}/{32 if self.is_routed else 24}", "dev", "eth0")
            if self.is_routed:
                _ip("-n", own, "route", "add", ROUTER, "dev", "eth0")
                _ip("-n", own, "route", "add", "default", "via", ROUTER)
        if self.is_routed:
            _ip("-n", self.switch, "addr", "add", f"{ROUTER}/24", "dev", "br0")
            settings = {"ip_forward": 1, "conf/all/send_redirects": 0, "conf/br0/send_redirects": 0}
            lines = [f"echo {value} >/proc/sys/net/ipv4/{name}" for name, value in settings.items()]
            _ip("netns", "exec", self.switch, "sh", "-c", " && ".join(lines))


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True, capture_output=True, timeout=20)
