"""Starts and stops `etcd` and `kube-apiserver` as controller-runtime's envtest does, with the same files and flags.

The sources of this contract are pkg/envtest and pkg/internal/testing in controller-runtime.
"""

import contextlib
import datetime
import http.client
import ipaddress
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from tests.judges.differential import reference
from tests.support import etcd_programs, installed, ports

TIMEOUT_S = 120.0  # envtest allows 20 s, which an overloaded test machine may exceed
POLL_INTERVAL_S = 0.1  # as in envtest
# Without this flag, kube-apiserver needs a default route. Nothing connects to the address.
ADVERTISED = "--advertise-address=192.0.2.1"


def create_assets(directory: Path, *options: str) -> Path:
    """Run the installed `kubus envtest`, and return the directory that it prints."""
    command = installed.command("envtest", *options)
    environment = os.environ | {"XDG_CACHE_HOME": str(directory), "PATH": installed.search_path()}
    done = subprocess.run(command, env=environment, cwd="/", capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stderr
    return Path(done.stdout.removesuffix("\n"))


def programs_in(assets: Path) -> dict[str, str]:
    return {name: str(assets / name) for name in ("etcd", "kube-apiserver")}


def real_programs() -> dict[str, str]:
    return {"etcd": etcd_programs.need("etcd"), "kube-apiserver": reference.need("kube-apiserver")}


class TinyCa:
    """A CA like envtest's, with P-256 keys."""

    def __init__(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self._name = _name("envtest-environment", ["envtest"])
        builder = self._builder(self._name, self.key).add_extension(x509.BasicConstraints(True, None), True)
        self.pem = builder.sign(self.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    def write_serving_pair(self, stem: Path) -> None:
        names = [x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
        usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
        self._write_pair(stem, _name("localhost", ["envtest"]), usage, x509.SubjectAlternativeName(names))

    def write_client_pair(self, stem: Path, user: str, groups: Sequence[str]) -> None:
        self._write_pair(stem, _name(user, groups), x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]))

    def _write_pair(self, stem: Path, subject: x509.Name, *extensions: x509.ExtensionType) -> None:
        key = ec.generate_private_key(ec.SECP256R1())
        builder = self._builder(subject, key)
        for extension in extensions:
            builder = builder.add_extension(extension, False)
        certificate = builder.sign(self.key, hashes.SHA256())
        stem.with_suffix(".crt").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
        stem.with_suffix(".key").write_bytes(key_pem(key))

    def _builder(self, subject: x509.Name, key: ec.EllipticCurvePrivateKey) -> x509.CertificateBuilder:
        now, week = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=7)
        return x509.CertificateBuilder(
            self._name, subject, key.public_key(), x509.random_serial_number(), now, now + week
        )


def key_pem(key: Any) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _name(common_name: str, organizations: Sequence[str]) -> x509.Name:
    # Go puts all organizations into one relative name.
    groups = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, each) for each in organizations]
    parts = [groups, [x509.NameAttribute(NameOID.COMMON_NAME, common_name)]]
    return x509.Name([x509.RelativeDistinguishedName(part) for part in parts if part])


class Client:
    def __init__(self, port: int, tls: ssl.SSLContext, token: str = "") -> None:
        self._port, self._tls, self._token = port, tls, token

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("127.0.0.1", self._port, timeout=TIMEOUT_S, context=self._tls)

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """Return the status code and the body, which is decoded if it is JSON."""
        headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            content = response.read()
        return response.status, json.loads(content) if content.startswith(b"{") else content.decode()

    def get(self, path: str) -> Any:
        status, body = self.request("GET", path)
        assert status == 200, body
        return body

    def create(self, path: str, obj: Any) -> Any:
        status, body = self.request("POST", path, obj)
        assert status == 201, body
        return body

    def names(self, path: str) -> list[str]:
        found = (item["metadata"] for item in self.get(path)["items"])
        return sorted("/".join(filter(None, [each.get("namespace"), each["name"]])) for each in found)


class ControlPlane:
    """An envtest control plane whose directories are in `directory`. `flags` follow envtest's default flags."""

    def __init__(self, programs: Mapping[str, str], directory: Path, flags: Sequence[str] = ()) -> None:
        self.programs, self.flags = programs, list(flags)
        self.directory = Path(tempfile.mkdtemp(dir=directory))
        self.data_dir, self.cert_dir = (
            Path(tempfile.mkdtemp(prefix="k8s_test_framework_", dir=self.directory)) for _ in range(2)
        )
        self.port, self.etcd_port, self._peer_port = ports.own_ports()[:3]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.serving_ca, self._client_ca, signer = TinyCa(), TinyCa(), TinyCa()
        self.serving_ca.write_serving_pair(self.cert_dir / "apiserver")
        (self.cert_dir / "sa-signer.crt").write_bytes(signer.pem)
        (self.cert_dir / "sa-signer.key").write_bytes(key_pem(signer.key))
        (self.cert_dir / "client-cert-auth-ca.crt").write_bytes(self._client_ca.pem)
        self.admin = self.add_user("admin", ["system:masters"])

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def start(self) -> None:
        self.start_etcd()
        self.start_apiserver()
        while self.admin.request("GET", "/api/v1/namespaces/default")[0] != 200:
            time.sleep(POLL_INTERVAL_S / 2)

    def start_etcd(self) -> None:
        self._start("etcd", self.etcd_flags(), http.client.HTTPConnection("127.0.0.1", self.etcd_port), "/health")

    def start_apiserver(self) -> None:
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=self._tls())
        self._start("kube-apiserver", self.apiserver_flags(), connection, "/healthz")

    def etcd_flags(self) -> list[str]:
        url = f"http://127.0.0.1:{self.etcd_port}"
        return [
            f"--advertise-client-urls={url}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls={url}",
            f"--listen-peer-urls=http://127.0.0.1:{self._peer_port}",
            *(["--unsafe-no-fsync=true"] if self.has_flag("etcd", "unsafe-no-fsync") else []),
        ]

    def apiserver_flags(self) -> list[str]:
        return [
            "--allow-privileged=true",
            "--authorization-mode=RBAC",
            "--bind-address=127.0.0.1",
            f"--cert-dir={self.cert_dir}",
            f"--client-ca-file={self.cert_dir}/client-cert-auth-ca.crt",
            "--disable-admission-plugins=ServiceAccount",
            f"--etcd-servers=http://127.0.0.1:{self.etcd_port}",
            *(["--insecure-port=0"] if self.has_flag("kube-apiserver", "insecure-port") else []),
            f"--secure-port={self.port}",
            f"--service-account-issuer=https://127.0.0.1:{self.port}/",
            f"--service-account-key-file={self.cert_dir}/sa-signer.crt",
            f"--service-account-signing-key-file={self.cert_dir}/sa-signer.key",
            "--service-cluster-ip-range=10.0.0.0/24",
            *self.flags,
        ]

    def has_flag(self, program: str, flag: str) -> bool:
        command = [self.programs[program], "--help"]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True)
        return re.search(rf"(?m)^\s*--{flag}\b", done.stdout) is not None

    def add_user(self, name: str, groups: Sequence[str] = ()) -> Client:
        stem = self.directory / name.replace(":", "-")
        self._client_ca.write_client_pair(stem, name, groups)
        tls = self._tls()
        tls.load_cert_chain(stem.with_suffix(".crt"), stem.with_suffix(".key"))
        return Client(self.port, tls)

    def client_with_token(self, token: str) -> Client:
        """Return a client without a certificate. With an empty token, the client is anonymous."""
        return Client(self.port, self._tls(), token)

    def stop(self, program: str, number: int = signal.SIGTERM) -> int:
        """Send a signal to the program's process group, and return its exit status."""
        os.killpg(self.processes[program].pid, number)
        status = self.processes[program].wait(TIMEOUT_S)
        del self.processes[program]
        return status

    def close(self) -> None:
        for program in reversed(list(self.processes)):
            if self.processes[program].poll() is None:
                self.stop(program, signal.SIGKILL)
        shutil.rmtree(self.directory, ignore_errors=True)

    def log(self, program: str) -> str:
        return (self.directory / f"{program}.log").read_text(errors="replace")

    def _tls(self) -> ssl.SSLContext:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=self.serving_ca.pem.decode())
        return tls

    def _start(self, program: str, flags: list[str], connection: http.client.HTTPConnection, path: str) -> None:
        with (self.directory / f"{program}.log").open("ab") as log:
            self.processes[program] = process = subprocess.Popen(
                [self.programs[program], *flags], cwd=self.directory, stdout=log, stderr=log, process_group=0
            )
        connection.timeout, deadline_s = TIMEOUT_S, time.monotonic() + TIMEOUT_S
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
                connection.request("GET", path)
                if connection.getresponse().status == 200:
                    return
            assert process.poll() is None and time.monotonic() < deadline_s, self.log(program)[-4000:]
            time.sleep(POLL_INTERVAL_S)
