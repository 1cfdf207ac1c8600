"""Runs random pairs of administrative commands on a cluster, interrupts them, and checks that nothing is lost.

The seed decides the commands, their machines, and at which fraction of its usual duration each one is interrupted.
"""

import base64
import json
import random
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from kubus.actors.state.snapshots import archive
from kubus.api.shared_keys import encryption_keys
from kubus.cluster.locking.cluster_lock import LEASE_DURATION_S
from tests.releases import Installation
from tests.support import installed
from tests.support.hosts import Host, Hosts, booted
from tests.support.polling import eventually

MACHINES = ("m1", "m2", "m3")
CONFIG = "name: admin\napiserver: {port: 6443}\nstate: {initial_members: [state@m1]}\nnodes:\n" + "".join(
    f"  {name}: {{roles: [state, apiserver, scheduler, controller-manager, kubelet], address: 10.77.0.{number}, "
    "taints: []}\n"
    for number, name in enumerate(MACHINES, start=1)
)
ONE_MACHINE_CONFIG = """
name: admin
apiserver: {bind: 10.77.0.1, port: 6443}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: containerd}
"""
WORKLOAD = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: NODE},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: NODE}
spec:
  terminationGracePeriodSeconds: 0
  nodeSelector: {kubernetes.io/hostname: HOSTNAME}
  volumes: [{name: data, persistentVolumeClaim: {claimName: NODE}}]
  containers:
  - name: holder
    image: kubus.local/toolbox:latest
    command: [sleep, "86400"]
    volumeMounts: [{name: data, mountPath: /data}]
---
"""
FIRST_SECRETS = 50
SECRETS_PREFIX = b"/registry/secrets/default/"
RECOVERY_S = 120.0  # for a cluster on a busy machine to serve again after a restart
KILLED = 137
LOCK_WAIT = "Waiting for another administrative command"


class Command(NamedTuple):
    line: str  # the words after `kubus`; HOST stands for the machine's name
    refusal: str = ""  # a pattern for the errors that are correct after other commands
    disrupts: bool = False  # it stops actors, so the other command of the pair may fail
    machines: tuple[str, ...] = MACHINES


ROTATE = Command("encryption rotate", "not encrypted")
QUICK = (
    *[ROTATE] * 4,
    Command("encryption enable"),
    Command("encryption disable"),
    Command("encryption rewrite"),
    Command("certs rotate-token-key"),
    Command("certs renew all"),
    Command("snapshot save HOST.snapshot"),
    Command("snapshot save HOST.snapshot --volumes"),
    Command("member add m3"),
    Command("node add spare --address 10.77.0.9 -o HOST.bundle"),
)
ALL = (
    *QUICK,
    Command("encryption enable"),
    Command("certs renew --due"),
    Command("kubeconfig --merge -o merged.conf"),
    Command("bundle create m2 -o copy.bundle", machines=("m1",)),
    Command("node remove spare --force", "no node spare"),
    Command("restart apiserver@HOST", disrupts=True),
    Command("kill state@HOST --signal KILL", disrupts=True),
    Command("down", "no Kubus cluster is running", disrupts=True),
)
ON_ONE_MACHINE = (
    *(each for each in ALL if not re.match("member|bundle|node", each.line)),
    *[Command("node add extra", "removal of extra was interrupted"), Command("node remove extra", "no node extra")] * 4,
)


class Step(NamedTuple):
    command: Command
    machine: str
    fault: str  # "kill", "pause" or "none"
    fraction: float

    @property
    def line(self) -> str:
        return f"kubus {self.command.line.replace('HOST', self.machine)}"


def draw(
    seed: int, rounds: int, commands: Sequence[Command], faults: Sequence[str], machines: Sequence[str] = MACHINES
) -> list[tuple[Step, Step]]:
    chance = random.Random(seed)

    def step() -> Step:
        command = chance.choice(commands)
        return Step(
            command,
            chance.choice([each for each in machines if each in command.machines]),
            chance.choice(faults),
            chance.uniform(0.3, 1.1),
        )

    return [(step(), step()) for _ in range(rounds)]


class Campaign:
    """A cluster, and a record of everything that was written to it."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.machines = list(hosts)
        self._is_spread = len(hosts) > 1
        self.secrets: dict[str, str] = {}
        self.lines: list[str] = []  # of the file in each volume
        self.outcomes: Counter[str] = Counter()
        self._durations_s: dict[Command, float] = {}
        self._first = hosts["m1"]

    def found(self) -> None:
        (self._first.directory / "cluster.yaml").write_text(CONFIG if self._is_spread else ONE_MACHINE_CONFIG)
        self._first.run(f"kubus up --config cluster.yaml --detach {'--only m1' if self._is_spread else ''}")
        for name in self.machines[1:]:
            self._first.run(f"kubus bundle create {name} -o {name}-first.bundle")
            self.hosts[name].run(f"kubus up --bundle {name}-first.bundle --join --detach")
        self._first.run("kubus kubeconfig -o admin.conf")
        self._start_pods()
        self._token = self.kubectl("m1", "create token default --duration 24h").strip()
        self.write(FIRST_SECRETS)
        self._run(Step(ROTATE, self.machines[-1], "none", 0))

    def kubectl(self, machine: str, words: str, stdin: str = "") -> str:
        """Send a request to the API server of one machine."""
        return self._first.run(f"kubectl --server https://{self.hosts[machine].address}:6443 {words}", stdin=stdin)

    def play(self, pair: tuple[Step, Step]) -> None:
        """Run two commands at once, and then repeat each that did not finish."""
        print(
            *(f"{step.machine}$ {step.line} [{step.fault} {step.fraction:.2f}]" for step in pair), sep=" | ", flush=True
        )
        with ThreadPoolExecutor(2) as pool:
            results = list(pool.map(self._run, pair))
        is_disrupted = any(step.command.disrupts for step in pair)
        if is_disrupted:
            self._restore_service()
        self.check_secrets()
        self.check_snapshots()
        for step, (status, output) in zip(pair, results, strict=True):
            outcome = (
                "finished" if self._is_correct(step, status, output) else "killed" if status == KILLED else "failed"
            )
            self.outcomes[outcome] += 1
            assert outcome != "failed" or is_disrupted or step.fault == "pause", f"{step.line}: {output}"
            if outcome != "finished" and not step.command.disrupts:
                status, output = self._run(step._replace(fault="none"))
                assert self._is_correct(step, status, output), f"{step.line} cannot be repeated: {output}"
        self.check_snapshots()  # those of the repeated commands
        self.write(1)

    def write(self, count: int) -> None:
        """Create Secrets, and append a line to each volume."""
        new = {f"s{number}": f"value-{number}" for number in range(len(self.secrets), len(self.secrets) + count)}
        items = [
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"key": value}}
            for name, value in new.items()
        ]
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        self.kubectl(self.machines[len(self.lines) % len(self.machines)], "create --validate=false -f -", manifest)
        self.secrets |= new
        self.lines.append(f"line-{len(self.lines)}")
        for name in self.machines:
            self.kubectl(name, f"exec {name} -- sh -c 'echo {name}-{self.lines[-1]} >>/data/lines'")

    def check_secrets(self) -> None:
        for name in self.machines:
            items = json.loads(self.kubectl(name, "get --raw /api/v1/namespaces/default/secrets"))["items"]
            assert {item["metadata"]["name"]: _value_of(item) for item in items} == self.secrets, name

    def check_snapshots(self) -> None:
        """Decrypt the Secrets of each new snapshot with the keys in that snapshot."""
        for file in self._first.directory.glob("*.snapshot"):
            assert _secrets_in(file) == self.secrets, file.name
            file.unlink()

    def check_after_restart(self, while_stopped: Callable[[], object] = lambda: None) -> None:
        """Read everything from the disks: with new API servers, and with new Pods."""
        self.kubectl("m1", "delete pods --all")
        self.hosts.on_each(self.machines, lambda host: host.run("kubus down"))
        while_stopped()
        self.hosts.on_each(self.machines, lambda host: host.run("kubus up --detach"))
        eventually(lambda: self.check_secrets() is None, "every API server has all keys")
        self._start_pods()
        for name in self.machines:
            stored = self.kubectl(name, f"exec {name} -- cat /data/lines").split()
            assert stored == [f"{name}-{line}" for line in self.lines]
        eventually(lambda: self.check_tokens() is None, "every API server accepts all tokens")

    def check_tokens(self) -> None:
        """Every API server accepts the first token, and a new one from each API server."""
        tokens = [self._token, *(self.kubectl(name, "create token default").strip() for name in self.machines)]
        reviews = [
            {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
            for token in tokens
        ]
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": reviews})
        for name in self.machines:
            output = self.kubectl(name, "create --validate=false -f - -o jsonpath='{.status.authenticated} '", manifest)
            assert output.split() == ["true"] * len(tokens), name

    def _start_pods(self) -> None:
        workload = WORKLOAD.replace("HOSTNAME", "NODE" if self._is_spread else "w1")
        self.kubectl("m1", "apply -f -", "".join(workload.replace("NODE", name) for name in self.machines))
        self.kubectl("m1", f"wait pods --all --for=condition=Ready --timeout={RECOVERY_S:.0f}s")

    def _run(self, step: Step) -> tuple[int, str]:
        """Run a command with its fault, and return its exit status and output."""
        delay_s = step.fraction * self._durations_s.get(step.command, self._durations_s.get(ROTATE, 0))
        fault = {
            "none": "",
            "kill": f"sleep {delay_s:.3f}; kill -KILL $! 2>/dev/null;",
            "pause": f"sleep {delay_s:.3f}; kill -STOP $! 2>/dev/null "
            f"&& sleep {LEASE_DURATION_S + 5} && kill -CONT $!;",
        }[step.fault]
        began = time.monotonic()
        printed = self.hosts[step.machine].run(f'{{ {step.line} 2>&1 & {fault} wait $!; echo "exit $?"; }}')
        output, _, status = printed.rpartition("exit ")
        assert "Traceback" not in output, f"{step.line}: {output}"
        if step.fault == "none" and int(status) == 0 and LOCK_WAIT not in output:
            self._durations_s[step.command] = time.monotonic() - began
        return int(status), output

    def _is_correct(self, step: Step, status: int, output: str) -> bool:
        return status == 0 or bool(
            status != KILLED and step.command.refusal and re.search(step.command.refusal, output)
        )

    def _restore_service(self) -> None:
        def start(host: Host) -> None:
            def is_serving() -> bool:
                if "no Kubus cluster is running" in host.run("kubus status", status=None):
                    host.run("kubus up --detach")
                return bool(host.run("kubus status"))

            eventually(is_serving, f"{host.name} serves", RECOVERY_S)

        self.hosts.on_each(self.machines, start)
        for name in self.machines:
            eventually(lambda name=name: self.kubectl(name, f"exec {name} -- echo up"), f"{name} runs", RECOVERY_S)


@contextmanager
def campaign(machines: Sequence[str] = MACHINES) -> Iterator[Campaign]:
    with booted(machines, Installation(installed.bin_directory(), is_current=True)) as hosts:
        running = Campaign(hosts)
        running.found()
        yield running


def _value_of(secret: dict) -> str:
    return base64.b64decode(secret["data"]["key"]).decode()


def _secrets_in(file: Path) -> dict[str, str]:
    saved = archive.read_archive(file)
    (text,) = (each.content.decode() for each in saved.files if each.path == "pki/encryption.yaml")
    keys = {key["name"].encode(): base64.b64decode(key["secret"]) for key in encryption_keys(text)}
    found = {}
    for kv in saved.restored_state.machine.store.current_key_values():
        if not kv.key.startswith(SECRETS_PREFIX):
            continue
        value = kv.value
        if value.startswith(b"k8s:enc:"):
            name, sealed = value.split(b":", 5)[4:]
            value = AESGCM(keys[name]).decrypt(sealed[:12], sealed[12:], kv.key)
        found[kv.key.removeprefix(SECRETS_PREFIX).decode()] = _value_of(json.loads(value))
    return found
