"""Runs the reference: the real etcd and kube-apiserver, and optionally the controller manager and the scheduler.

The Kubernetes programs come from conda-forge's `kubernetes-server` and `kubernetes-node`. They are looked up in
`$KUBUS_REFERENCE_BIN` and then on the PATH.
"""

import contextlib
import ctypes
import datetime
import functools
import http.client
import os
import secrets
import shutil
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Self

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from kubus.api import features
from kubus.api.features import tables
from tests.support import etcd_programs, ports

VERSION = "1.34"
SERVICE_CIDR = "10.96.0.0/16"
ADVERTISED_ADDRESS = "192.0.2.1"  # kube-apiserver rejects a loopback address here; nothing connects to it
START_TIMEOUT_S = 180.0
CLONE_NEWNET = 0x40000000


class ReferenceStartError(Exception):
    """A program of the reference exited or did not become ready."""


def find(name: str) -> str | None:
    """Return the path of a Kubernetes program, or None if it is not installed."""
    directories = filter(None, [os.environ.get("KUBUS_REFERENCE_BIN"), os.environ.get("PATH")])
    return shutil.which(name, path=os.pathsep.join(directories))


def need(name: str) -> str:
    """Return the path of a Kubernetes program. Without it, skip the test; fail it in a CI that could install it."""
    program = find(name)
    if program is None:
        reason = (
            f"{name} is not installed: run `micromamba create -p DIR -c conda-forge kubernetes-server={VERSION} "
            f"kubernetes-node={VERSION}`, and set KUBUS_REFERENCE_BIN=DIR/bin"
        )
        if os.environ.get("CI") and shutil.which("micromamba"):
            pytest.fail(reason)
        pytest.skip(reason)
    return program


@functools.cache
def _version_of(program: str) -> str:
    output = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    return features.parse_version(output.split()[-1])


def switchable_gates(version: str) -> list[str]:
    """Return the gates that both Kubus and Kubernetes can set in a version."""
    table = tables.read_gates()
    return [
        gate.name
        for gate in table.values()
        if gate.support == "switch"
        and gate.stage(version) not in ("", "locked")
        and not any(table[name].lacks_api(version) for name in (gate.name, *gate.needs))
    ]


def feature_set(switch: str = "") -> features.FeatureSet:
    """Return the version of the installed reference, with which Kubus runs beside it.

    With `switch` "on" or "off", every gate that both can set has that value. "on" also enables the beta APIs. Names of
    gates, separated by commas, invert their defaults, together with the gates and APIs that this requires.
    """
    version = _version_of(need("kube-apiserver"))
    defaults, table, gates = features.FeatureSet(version), tables.read_gates(), {}
    if switch in ("on", "off"):
        gates = dict.fromkeys(switchable_gates(version), switch == "on")
    elif switch:
        for gate in switch.split(","):
            if defaults.enabled(gate):
                gates |= {name: False for name in switchable_gates(version) if gate in (name, *table[name].needs)}
            else:
                gates |= {name: True for name in (gate, *table[gate].needs) if not defaults.enabled(name)}
    if switch == "off" and defaults.enabled("DynamicResourceAllocation"):
        gates.pop("DynamicResourceAllocation", None)  # without it, the other gates of DRA have no effect
    apis = {api.group_version: True for api in tables.optional_apis(version) if switch == "on" or gates.get(api.gate)}
    return features.FeatureSet.of(version, gates, apis)


def feature_flags(settings: features.FeatureSet, program: str) -> list[str]:
    flags = {"feature-gates": settings.gates, "runtime-config": settings.runtime_config * (program == "kube-apiserver")}
    return [f"--{flag}={name}={str(value).lower()}" for flag, pairs in flags.items() for name, value in pairs]


def with_features(config: str, settings: features.FeatureSet) -> str:
    """Return a config of Kubus with the same version, gates and APIs as the reference."""
    keys = {"feature_gates": dict(settings.gates), "runtime_config": dict(settings.runtime_config)}
    return yaml.safe_dump(yaml.safe_load(config) | {"kubernetes_version": settings.version} | keys)


@contextlib.contextmanager
def entered(namespace: str) -> Iterator[None]:
    """Move the calling thread into a network namespace; an empty name changes nothing.

    Sockets, threads and processes that the thread creates meanwhile stay in that namespace.
    """
    if not namespace:
        yield
        return
    with open("/proc/thread-self/ns/net") as original, open(f"/var/run/netns/{namespace}") as target:
        _set_namespace(target.fileno())
        try:
            yield
        finally:
            _set_namespace(original.fileno())


def _set_namespace(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter the network namespace")


class Reference:
    """A Kubernetes control plane on loopback, in a temporary directory. Use it as a context manager.

    `namespace` names an existing network namespace to run in. `flags` adds flags by program name, as in
    `{"kube-controller-manager": ["--node-monitor-grace-period=1h"]}`; they override the defaults. The bearer token in
    `token` and in `kubeconfig` belongs to the group system:masters. With `for_benchmarks`, etcd syncs its writes to
    disk and the Go runtime keeps its default settings, as in production. `etcd` replaces the usual program.
    """

    def __init__(
        self,
        *,
        controllers: bool = False,
        scheduler: bool = False,
        namespace: str = "",
        flags: Mapping[str, Sequence[str]] | None = None,
        for_benchmarks: bool = False,
        etcd: str = "",
    ) -> None:
        wanted = {"kube-apiserver": True, "kube-controller-manager": controllers, "kube-scheduler": scheduler}
        self._programs = {name: need(name) for name, is_wanted in wanted.items() if is_wanted}
        self._programs["etcd"] = etcd or etcd_programs.need("etcd")
        self._flags = flags or {}
        self._for_benchmarks = for_benchmarks
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self.namespace = namespace
        with entered(namespace):
            self.port, self._etcd_port, self._peer_port = ports.own_ports()[:3]
        self.url = f"https://127.0.0.1:{self.port}"
        self.token = secrets.token_hex(16)
        self.directory = Path(tempfile.mkdtemp(prefix="kubus-reference-"))
        self.kubeconfig = self.directory / "kubeconfig"

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def start(self) -> None:
        """Start the programs and wait until the API server is ready. Raises ReferenceStartError."""
        self._write_credentials()
        clients, peers = f"http://127.0.0.1:{self._etcd_port}", f"http://127.0.0.1:{self._peer_port}"
        self._run(
            "etcd",
            f"--data-dir=etcd --listen-client-urls={clients} --advertise-client-urls={clients} "
            f"--listen-peer-urls={peers} --initial-advertise-peer-urls={peers} --initial-cluster=default={peers} "
            f"--log-level=error --quota-backend-bytes=8000000000 --unsafe-no-fsync={not self._for_benchmarks}",
        )
        self._run(
            "kube-apiserver",
            f"--etcd-servers={clients} --secure-port={self.port} --bind-address=127.0.0.1 --cert-dir=certs "
            f"--advertise-address={ADVERTISED_ADDRESS} --service-cluster-ip-range={SERVICE_CIDR} "
            "--service-account-key-file=ca.crt --service-account-signing-key-file=ca.key "
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local "
            "--token-auth-file=tokens.csv --client-ca-file=ca.crt --authorization-mode=Node,RBAC "
            "--allow-privileged=true --max-requests-inflight=4000 --max-mutating-requests-inflight=2000",
        )
        self._wait_until_ready()
        client = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --kube-api-qps=5000 "
        client += "--kube-api-burst=10000"
        if "kube-controller-manager" in self._programs:
            self._run(
                "kube-controller-manager",
                f"{client} --service-account-private-key-file=ca.key --root-ca-file=certs/apiserver.crt "
                "--cluster-signing-cert-file=ca.crt --cluster-signing-key-file=ca.key",
            )
        if "kube-scheduler" in self._programs:
            self._run("kube-scheduler", client)

    def stop(self) -> None:
        """Kill the programs and remove their directory."""
        for process in self._processes.values():
            process.kill()
            process.wait()
        self._processes.clear()
        shutil.rmtree(self.directory, ignore_errors=True)

    def check_running(self) -> None:
        """Raise ReferenceStartError, with the end of its log, if a program has exited."""
        for name, process in self._processes.items():
            if process.poll() is not None:
                raise ReferenceStartError(f"{name} exited with status {process.returncode}:\n{self.log(name)[-3000:]}")

    def pid(self, name: str) -> int:
        return self._processes[name].pid

    def log(self, name: str) -> str:
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def _run(self, name: str, flags: str) -> None:
        command = [self._programs[name], *flags.split(), *self._flags.get(name, ())]
        with entered(self.namespace), (self.directory / f"{name}.log").open("wb") as log:
            self._processes[name] = subprocess.Popen(
                command,
                cwd=self.directory,
                env=os.environ | ({} if self._for_benchmarks else {"GOGC": "400"}),  # trades memory for CPU time
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def _wait_until_ready(self) -> None:
        deadline = time.monotonic() + START_TIMEOUT_S
        while not self._is_ready():
            self.check_running()
            if time.monotonic() > deadline:
                log = self.log("kube-apiserver")[-3000:]
                raise ReferenceStartError(f"kube-apiserver was not ready within {START_TIMEOUT_S:.0f} s:\n{log}")
            time.sleep(0.1)

    def _is_ready(self) -> bool:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=10, context=tls)
        with entered(self.namespace), contextlib.closing(connection):
            try:
                connection.request("GET", "/readyz", headers={"Authorization": f"Bearer {self.token}"})
                return connection.getresponse().status == 200
            except OSError, http.client.HTTPException:  # it does not listen yet
                return False

    def _write_credentials(self) -> None:
        """Write the kubeconfig, and one key pair that signs both certificates and ServiceAccount tokens."""
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "kubernetes")])
        now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
        builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + 100 * day)
        authority = builder.add_extension(x509.BasicConstraints(True, None), True).sign(key, hashes.SHA256())
        pem, key_format = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL
        (self.directory / "ca.key").write_bytes(key.private_bytes(pem, key_format, serialization.NoEncryption()))
        (self.directory / "ca.crt").write_bytes(authority.public_bytes(pem))
        (self.directory / "tokens.csv").write_text(f'{self.token},kubernetes-admin,,"system:masters"\n')
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "reference", "cluster": {"server": self.url, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "reference", "context": {"cluster": "reference", "user": "admin"}}],
            "current-context": "reference",
        }
        self.kubeconfig.write_text(yaml.safe_dump(kubeconfig))
