"""Tests the flags of the programs of `kubus envtest`, their errors, and the command itself."""

import contextlib
import os
import re
import socket
import subprocess
import threading
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from kubus.actors.apiserver.admission import table
from kubus.api.config import ClusterConfig
from kubus.envtest import assets as asset_files
from kubus.envtest import credentials, etcd, features, flags, kube_apiserver, options
from kubus.envtest.etcd_relay import EtcdRelay
from tests.processes.envtest.control_plane import TIMEOUT_S, ControlPlane, key_pem, programs_in
from tests.support import installed, pages
from tests.support.ports import own_ports

pytestmark = pytest.mark.processes

REQUIRED = ["--authorization-mode=RBAC", "--service-account-issuer=https://127.0.0.1:1/"]
GUIDE = pages.site_text(pages.ROOT / "docs" / "guides" / "envtest.md")


def translate(*words: str) -> tuple[options.Options, ClusterConfig]:
    values = flags.parse(flags.KUBE_APISERVER, [*REQUIRED, *words])
    own, config = (
        options.build_options(values, []),
        options.build_config(values, []),
    )
    return own, msgspec.convert(config, ClusterConfig)


def test_flags_select_the_version_its_gates_and_beta_apis():
    words = (
        "--emulated-version=kube=1.32",
        "--feature-gates=DynamicResourceAllocation=true",
        "--runtime-config=api/beta",
    )
    groups = ("admissionregistration", "authentication", "networking", "resource", "storage")
    apis = tuple((f"{group}.k8s.io/v1beta1", True) for group in groups)
    expected = ("1.32", (("DynamicResourceAllocation", True),), apis)
    assert translate(*words)[1].feature_set == expected


@pytest.mark.parametrize(
    ("word", "message"),
    [
        ("--insecure-port=8080", "unknown flag: --insecure-port"),
        ("stray", "unknown flag: stray"),
        ("--secure-port", "needs a value"),
        ("--secure-port=https", "expected a non-negative integer"),
        ("--secure-port=70000", "expected a port"),
        ("--anonymous-auth=maybe", "expected true or false"),
        ("--allow-privileged=false", "not supported"),
        ("--profiling", "not supported"),
        ("--bind-address=localhost", "expected an IP address"),
        ("--authorization-mode=ABAC", "expected RBAC or Node,RBAC"),
        ("--authorization-config=file", "mutually exclusive"),
        ("--feature-gates=Unknown=true", "does not support the feature gate Unknown"),
        ("--feature-gates=OpenAPIEnums=false", "OpenAPIEnums cannot be disabled"),
        ("--feature-gates=QOSReserved=true", "QOSReserved cannot be enabled"),
        ("--emulated-version=1.31", "use one of 1.32"),
        ("--runtime-config=resource.k8s.io/v1alpha3", "does not serve resource.k8s.io/v1alpha3"),
        ("--runtime-config=batch/v1=false", "cannot disable batch/v1"),
        ("--runtime-config=api/all=false", "cannot disable api/all"),
        ("--enable-admission-plugins=ImagePolicyWebhook", "does not have ImagePolicyWebhook"),
        ("--disable-admission-plugins=CertificateSigning", "cannot disable CertificateSigning"),
        ("--service-cluster-ip-range=fd00::/112", "expected IPV4-CIDR"),
        ("--service-cluster-ip-range=10.0.0.0/33", "--service-cluster-ip-range"),
        ("--service-cluster-ip-range=10.0.0.0/32", "at least 8 addresses"),
        ("--service-node-port-range=9-1", "expected a range"),
        ("--event-ttl=soon", "expected a duration"),
        ("--audit-log-format=legacy", "expected json"),
        ("--oidc-client-id=app", "needs both"),
    ],
)
def test_an_unsupported_flag_is_refused(word: str, message: str):
    with pytest.raises(flags.StartError, match=message):
        translate(word)


def test_flags_become_options_and_a_config():
    own, config = translate(
        "",
        "--service-cluster-ip-range=10.0.0.0/24",
        "--service-cluster-ip-range",
        "10.1.0.1/16",
        "--runtime-config=api/all=true,batch/v1beta1=false,v1",
        "--disable-admission-plugins=ServiceAccount",
        "--disable-admission-plugins=Priority",
        "--enable-admission-plugins=PodSecurity,AlwaysPullImages,PodNodeSelector",
        "--oidc-issuer-url=https://issuer.example",
        "--oidc-client-id=app",
        "--event-ttl=1m30s",
        "-v=6",
    )
    assert config.apiserver.enable_admission_plugins == ["AlwaysPullImages", "PodNodeSelector"]
    assert own.disabled_plugins == ["NodeRestriction", "Priority", "ServiceAccount"]
    assert (config.network.service_cidr, config.apiserver.event_ttl_s, config.log.level) == ("10.1.0.0/16", 90, "debug")
    assert config.apiserver.oidc is not None and config.apiserver.oidc.client_id == "app"


@pytest.mark.parametrize(("is_enabled", "seats"), [("true", 1000), ("false", options.UNLIMITED_SEATS)])
def test_concurrency_is_limited_only_with_priority_and_fairness(is_enabled: str, seats: int):
    _, config = translate("--max-requests-inflight=800", f"--enable-priority-and-fairness={is_enabled}")
    assert config.apiserver.max_requests_inflight == seats


def test_the_first_issuer_signs_tokens():
    own, _ = translate("--service-account-issuer=https://second.example")
    assert (own.issuer, own.audiences) == ("https://127.0.0.1:1/", ["https://127.0.0.1:1/", "https://second.example"])


@pytest.mark.parametrize(
    ("word", "count"),
    [
        ("--runtime-config=api/all=true", 1),
        ("--runtime-config=api/alpha,api/beta=true", 2),
        ("--runtime-config=api/beta=false,api/ga", 0),
        ("--service-account-issuer=https://second.example", 1),
        ("--anonymous-auth=false", 0),
    ],
)
def test_a_flag_with_a_limited_effect_gets_a_warning(word: str, count: int):
    warnings = options.find_warnings(flags.parse(flags.KUBE_APISERVER, [*REQUIRED, word]))
    assert [each.startswith(word.partition("=")[0]) for each in warnings] == [True] * count


@pytest.mark.parametrize(
    ("path", "message"), [("kubus/pki/ca.key", "was not created by this program"), ("member/wal/0.wal", "cannot read")]
)
def test_etcd_refuses_the_data_of_another_program(path: str, message: str, assets: Path, tmp_path: Path):
    (tmp_path / path).parent.mkdir(parents=True)
    (tmp_path / path).touch()
    before = set(tmp_path.rglob("*"))
    command = [assets / "etcd", f"--data-dir={tmp_path}", f"--listen-client-urls=http://127.0.0.1:{own_ports()[0]}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 1 and message in done.stderr
    assert set(tmp_path.rglob("*")) == before


def test_the_api_server_refuses_a_directory_that_etcd_did_not_create(tmp_path: Path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = threading.Thread(
            target=lambda: etcd._respond(listener.accept()[0], tmp_path, EtcdRelay()), daemon=True
        )
        server.start()
        with pytest.raises(flags.StartError, match="is not Kubus' etcd"):
            kube_apiserver._request_data_dir(*listener.getsockname())
        server.join()


def test_every_plugin_that_can_be_disabled_is_checked_by_the_api_server():
    source = "".join(path.read_text() for path in (pages.ROOT / "actors" / "apiserver" / "admission").rglob("*.py"))
    lines = "\n".join(line for line in source.splitlines() if "disabled" in line)
    in_table = {step.plugin for steps in table.PLUGINS.values() for step in steps if not step.is_optional}
    assert [name for name in sorted(features.DEFAULT_PLUGINS - in_table) if f'"{name}"' not in lines] == []
    for disabled, expected in ((frozenset(), True), (features.DEFAULT_PLUGINS, False)):
        phases = table.select_steps("pods", "", "CREATE", False, frozenset(), disabled)
        assert any(step.plugin in features.DEFAULT_PLUGINS for steps in phases for step in steps) == expected


@pytest.mark.parametrize(
    "url", ["https://127.0.0.1:1", "http://127.0.0.1", "http://a:1,http://b:1", "http://a:port", ""]
)
def test_an_unsupported_etcd_url_is_refused(url: str):
    with pytest.raises(flags.StartError, match="expected one URL"):
        etcd.parse_client_url(flags.parse(flags.ETCD, [f"--listen-client-urls={url}"]), "listen-client-urls")


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("apiserver.crt", b"", "cannot load the serving certificate"),
        ("client-cert-auth-ca.crt", b"text", "--client-ca-file: .* no valid PEM certificate"),
        ("sa-signer.crt", b"text", "--service-account-key-file: .* no PEM certificate or key"),
        ("sa-signer.key", b"text", "no PEM private key"),
        ("sa-signer.key", key_pem(ec.generate_private_key(ec.SECP256K1())), "must be RSA keys, or EC keys on P-256"),
        ("sa-signer.key", key_pem(rsa.generate_private_key(65537, 2048)), "does not contain the public key"),
        ("sa-signer.key", key_pem(ec.generate_private_key(ec.SECP256R1())), "does not contain the public key"),
    ],
    ids=["serving", "client CA", "verification key", "signing key", "curve", "RSA mismatch", "mismatch"],
)
def test_an_invalid_key_file_is_refused(name: str, content: bytes, message: str, tmp_path: Path, monkeypatch):
    monkeypatch.setattr(ControlPlane, "has_flag", lambda *arguments: False)
    plane = ControlPlane({}, tmp_path)
    (plane.cert_dir / name).write_bytes(content)
    values = flags.parse(flags.KUBE_APISERVER, plane.apiserver_flags())
    with pytest.raises(flags.StartError, match=message):
        credentials.install(values, tmp_path, translate()[1], has_controllers=False)


def test_the_help_satisfies_the_probes_of_envtest(assets: Path, tmp_path: Path):
    plane = ControlPlane(programs_in(assets), tmp_path)
    assert plane.has_flag("etcd", "unsafe-no-fsync")
    assert not plane.has_flag("kube-apiserver", "insecure-port")


def test_a_program_names_all_unknown_flags(assets: Path):
    done = subprocess.run([assets / "etcd", "--one=1", "--two"], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 1
    assert done.stderr.startswith("etcd (Kubus): unknown flag: --one, --two;")


def test_warnings_and_an_invalid_audit_policy_are_reported_without_a_traceback(assets: Path, tmp_path: Path):
    (tmp_path / "policy").write_text("kind: Other")
    words = [f"--audit-policy-file={tmp_path}/policy", "--audit-log-path=-", "--runtime-config=api/all=true"]
    plane = ControlPlane(programs_in(assets), tmp_path, words)
    with contextlib.closing(plane):
        plane.start_etcd()
        command = [plane.programs["kube-apiserver"], *plane.apiserver_flags()]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode != 0 and f"{tmp_path}/policy" in done.stderr and "Traceback" not in done.stderr
    assert "warning: --runtime-config: api/all=true has no effect" in done.stderr


def test_other_programs_are_not_overwritten(tmp_path: Path):
    (tmp_path / "etcd").write_text("the real etcd")
    command = installed.command("envtest", "--dir", str(tmp_path))
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, cwd="/")
    assert (done.returncode, done.stdout) == (1, "") and "was not created by Kubus" in done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["etcd"]


def test_kubectl_does_not_run_itself(assets: Path, monkeypatch):
    monkeypatch.setenv("PATH", f"{assets}{os.pathsep}{installed.search_path()}")
    assert asset_files.find_real_kubectl() != str(assets / "kubectl")


def test_the_commands_of_the_guide_provide_the_programs(assets: Path, tmp_path: Path):
    """`go` is replaced by a script that runs the programs as envtest would find them."""
    script = (
        '#!/bin/sh\ncd "$KUBEBUILDER_ASSETS" && ./etcd --help && ./kubectl version --client && cat kube-apiserver\n'
    )
    (tmp_path / "go").write_text(script)
    (tmp_path / "go").chmod(0o755)
    environment = os.environ | {
        "PATH": f"{tmp_path}{os.pathsep}{installed.search_path()}",
        "XDG_CACHE_HOME": str(assets.parents[2]),
    }
    (example,) = pages.examples("envtest.md", "Use the programs directly")
    done = subprocess.run(
        ["bash", "-ec", example], env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT_S
    )
    assert done.returncode == 0, done.stderr
    assert "Client Version" in done.stdout and "--controllers" not in done.stdout


def test_the_guide_lists_every_flag():
    mentioned = set(re.findall(r"`-*([\w*-]+)[`=]", GUIDE))
    prefixes = tuple(name.removesuffix("*") for name in mentioned if name.endswith("-*"))
    names = [*flags.FLAGS[flags.ETCD], *flags.FLAGS[flags.KUBE_APISERVER]]
    assert [name for name in names if name not in mentioned and not name.startswith(prefixes)] == []
