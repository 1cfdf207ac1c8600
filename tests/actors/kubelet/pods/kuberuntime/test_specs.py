"""Tests for building runtime specs: QoS, resources, security, hostnames, DNS, images and credentials."""

import base64
import dataclasses
import json
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.containerd.cri import requests
from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.hosts import hosts_file, pod_dns_config
from kubus.actors.kubelet.images.images import pull_policy, with_default_tag
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.kuberuntime.container_spec import NodeSettings, container_spec, hostname_of, sandbox_spec
from kubus.actors.kubelet.runtime import runtime as rt
from kubus.api.machine.resolver import resolv_conf
from kubus.node.images.image_names import repository_of, split_reference
from kubus.node.images.pull_secrets import credentials_for_image
from tests.actors.kubelet.sample_pods import container, pod

NODE = NodeSettings(memory_bytes=16 * 2**30, owner="x/w1", seccomp_root=Path("/seccomp"))
IMAGE = rt.Image(id="sha256:1", tags=(), digests=(), size_bytes=1)


def resources(requested: dict[str, str] | None = None, limits: dict[str, str] | None = None) -> dict[str, Any]:
    return container("web", resources={"requests": requested or {}, "limits": limits or {}})


BOTH = {"cpu": "500m", "memory": "64Mi"}


@pytest.mark.parametrize(
    ("containers", "expected"),
    [
        ([container("web")], "BestEffort"),
        ([resources(BOTH, BOTH)], "Guaranteed"),
        ([resources(None, BOTH)], "Guaranteed"),
        ([resources(BOTH)], "Burstable"),
        ([resources({"cpu": "0", "memory": "0"}, BOTH)], "Burstable"),
        ([resources({"cpu": "0"}, BOTH)], "Burstable"),
        ([resources({"cpu": "1"}, BOTH)], "Burstable"),
        ([resources(BOTH, BOTH), container("side")], "Burstable"),
        ([resources({"cpu": "0"})], "BestEffort"),
        ([resources({"nvidia.com/gpu": "1"})], "BestEffort"),
    ],
)
def test_qos_class_follows_requests_and_limits(containers: list[dict[str, Any]], expected: str) -> None:
    assert qos.qos_class(pod(*containers)) == expected


def test_requests_and_limits_become_cgroup_settings() -> None:
    web = resources({"cpu": "250m", "memory": "1Gi"}, {"cpu": "1500m", "memory": "2Gi"})
    made = qos.container_resources(pod(web), web, NODE.memory_bytes)
    assert (made.cpu_shares, made.cpu_quota_us, made.memory_limit_bytes) == (256, 150_000, 2 * 2**30)
    assert made.oom_score_adj == 1000 - 1000 // 16
    bare = qos.container_resources(pod(), container(), NODE.memory_bytes)
    assert (bare.cpu_shares, bare.cpu_quota_us, bare.memory_limit_bytes, bare.oom_score_adj) == (2, 0, 0, 1000)
    sure = resources(BOTH, BOTH)
    assert qos.container_resources(pod(sure), sure, NODE.memory_bytes).oom_score_adj == -997


@pytest.mark.parametrize("amount", ["9223372036854775807", "1e30", "16Ei"])
def test_huge_limits_are_capped_for_the_runtime_and_kernel(amount: str) -> None:
    """The API accepts such limits, and with zero requests the Pod fits on any node."""
    huge = resources({"cpu": "0", "memory": "0"}, {"cpu": amount, "memory": amount})
    made = pod(huge, {**huge, "name": "b"})
    for bounds in (qos.container_resources(made, huge, NODE.memory_bytes), qos.pod_resources(made)):
        message = requests.linux_resources(bounds)
        assert message.cpu_quota <= 2**44, "the kernel's own bound"
        assert message.cpu_quota > 10**6 * message.cpu_period
        assert message.memory_limit_in_bytes == 2**63 - 1


def test_pod_limit_requires_a_limit_on_every_container() -> None:
    limited, free = resources(BOTH, BOTH), container("side")
    assert qos.pod_resources(pod(limited, {**limited, "name": "b"})).memory_limit_bytes == 128 * 2**20
    assert qos.pod_resources(pod(limited, free)).memory_limit_bytes == 0
    side, first = {**limited, "name": "s", "restartPolicy": "Always"}, {**limited, "name": "i"}
    beside = qos.pod_resources(pod(limited, inits=(side, first)))
    assert (beside.memory_limit_bytes, beside.cpu_quota_us) == (128 * 2**20, 100_000)
    assert qos.pod_resources(pod(limited, inits=({**free, "restartPolicy": "Always"},))).memory_limit_bytes == 0


def test_container_without_limits_inherits_pod_level_limits() -> None:
    level = {"requests": {"memory": "3Gi"}, "limits": {"cpu": "1", "memory": "4Gi"}}
    claims, plain = resources({"memory": "1Gi"}), container("side")
    made = pod(claims, plain, resources=level)
    bare, with_claims = (qos.container_resources(made, item, NODE.memory_bytes) for item in (plain, claims))
    assert (bare.cpu_shares, bare.cpu_quota_us, bare.memory_limit_bytes) == (1024, 100_000, 4 * 2**30)
    assert bare.oom_score_adj == 1000 - 1000 // 16  # a half of the 2 GiB that nobody claims
    assert with_claims.oom_score_adj == 1000 - 2000 // 16


def test_oom_score_follows_qos_class_and_request() -> None:
    web, side = resources({"memory": "2Gi"}), container("side", restartPolicy="Always")
    made = pod(web, inits=(side,))
    assert qos.oom_score_adj(made, side, NODE.memory_bytes) == qos.oom_score_adj(made, web, NODE.memory_bytes) == 875
    assert qos.oom_score_adj(pod(priorityClassName="system-node-critical"), container(), NODE.memory_bytes) == -997


def test_pod_request_accounts_for_init_containers_and_sidecars() -> None:
    def container_requesting(name: str, cpu: str, **fields: Any) -> dict[str, Any]:
        return container(name, resources={"requests": {"cpu": cpu}}, **fields)

    inits = (container_requesting("s", "100m", restartPolicy="Always"), container_requesting("big", "1"))
    assert qos.pod_resources(
        pod(container_requesting("web", "200m"), inits=inits)
    ).cpu_shares == qos.milli_cpu_to_shares(1100)
    assert qos.pod_resources(pod(container_requesting("web", "2"), inits=inits)).cpu_shares == qos.milli_cpu_to_shares(
        2100
    )


def test_a_containers_security_context_overrides_its_pods() -> None:
    web = container(
        "web", securityContext={"runAsUser": 7, "capabilities": {"add": ["CAP_NET_ADMIN"], "drop": ["ALL"]}}
    )
    profile = {"type": "Localhost", "localhostProfile": "a/b.json"}
    whole = {"runAsUser": 5, "runAsGroup": 6, "fsGroup": 9, "supplementalGroups": [8], "seccompProfile": profile}
    spec = pod(web, securityContext=whole)
    made = container_spec(spec, web, 0, IMAGE, (), (), NODE).security
    assert (made.run_as_user, made.run_as_group, tuple(made.supplemental_groups)) == (7, 6, (8, 9))
    assert (made.add_capabilities, made.drop_capabilities) == (("NET_ADMIN",), ("ALL",))
    assert made.seccomp == rt.Seccomp("Localhost", "/seccomp/a/b.json")


@pytest.mark.parametrize("is_default", [False, True])
def test_seccomp_default_applies_to_containers_without_a_profile(is_default: bool) -> None:
    node = dataclasses.replace(NODE, seccomp_default=is_default)
    own = {"seccompProfile": {"type": "Unconfined"}}
    for context, kind in ((None, "RuntimeDefault" if is_default else None), (own, "Unconfined")):
        web = container("web", securityContext=context)
        seccomp = container_spec(pod(web), web, 0, IMAGE, (), (), node).security.seccomp
        assert (seccomp and seccomp.kind) == kind


def test_pod_seccomp_profile_does_not_apply_to_the_sandbox() -> None:
    whole = {"seccompProfile": {"type": "Localhost", "localhostProfile": "allows-nothing.json"}}
    assert sandbox_spec(pod(securityContext=whole), 0, None, Path("/logs"), NODE).security.seccomp is None


def test_seccomp_profile_outside_the_profile_directory_is_rejected(tmp_path: Path) -> None:
    root, outside = tmp_path / "seccomp", tmp_path / "pods" / "mine.json"
    for file in (root / "a.json", outside):
        file.parent.mkdir()
        file.write_text("{}")
    (root / "link.json").symlink_to(outside)
    (root / "own.json").symlink_to("a.json")
    node = dataclasses.replace(NODE, seccomp_root=root)
    for name in ("../pods/mine.json", str(outside), "link.json"):
        web = container("web", securityContext={"seccompProfile": {"type": "Localhost", "localhostProfile": name}})
        with pytest.raises(ConfigError, match="is outside the node's seccomp profile directory"):
            container_spec(pod(web), web, 0, IMAGE, (), (), node)
    web = container("web", securityContext={"seccompProfile": {"type": "Localhost", "localhostProfile": "own.json"}})
    made = container_spec(pod(web), web, 0, IMAGE, (), (), node).security
    assert made.seccomp == rt.Seccomp("Localhost", str(root / "a.json"))


@pytest.mark.parametrize(
    ("own", "user", "message"),
    [
        ({"runAsNonRoot": True}, "", "image will run as root"),
        ({"runAsNonRoot": True}, "web", "non-numeric user"),
        ({"runAsNonRoot": True}, "00", "image will run as root"),
        ({"runAsNonRoot": True}, "²", "non-numeric user"),
        pytest.param({"runAsGroup": 1}, "9" * 5000, "", id="a user of 5000 digits"),
        ({"runAsNonRoot": True, "runAsUser": 0}, "5", "breaks non-root policy"),
        ({"runAsNonRoot": True}, "5:5", ""),
        ({"runAsNonRoot": True, "runAsUser": 3}, "", ""),
    ],
)
def test_run_as_non_root_refuses_root(own: dict[str, Any], user: str, message: str) -> None:
    web = container("web", securityContext=own)
    image = rt.Image(id="i", tags=(), digests=(), size_bytes=1, user=user)
    if message:
        with pytest.raises(ConfigError, match=message):
            container_spec(pod(web), web, 0, image, (), (), NODE)
    else:
        container_spec(pod(web), web, 0, image, (), (), NODE)


def test_a_container_spec_has_names_labels_and_command() -> None:
    web = container("web", command=["echo", "$(A)"], args=["$(B)"], ports=[{"containerPort": 80, "hostPort": 8080}])
    spec = pod(web, hostname="h" * 70, subdomain="sub", shareProcessNamespace=True)
    made = sandbox_spec(spec, 2, None, Path("/logs"), NODE)
    assert made.log_directory == "/logs/default_p_u1"
    assert made.hostname == "h" * 63
    assert made.pid is rt.NamespaceMode.POD
    assert made.port_mappings == (rt.PortMapping("TCP", 80, 8080, ""),)
    assert made.annotations[rt.OWNER_ANNOTATION] == "x/w1"
    inner = container_spec(spec, web, 3, IMAGE, (("A", "1"),), (), NODE)
    assert (list(inner.command), list(inner.args)) == (["echo", "1"], ["$(B)"])
    assert inner.log_path == "web/3.log"
    assert inner.annotations[rt.RESTART_COUNT] == "3"
    assert hostname_of(pod(setHostnameAsFQDN=True, subdomain="sub"), "c.local") == "p.sub.default.svc.c.local"
    overridden = pod(hostname="h", subdomain="sub", hostnameOverride="any.name")
    assert hostname_of(overridden, "c.local") == "any.name"
    assert "10.0.0.2\tany.name\n" in hosts_file(overridden, ("10.0.0.2",), "c.local", "")


def test_the_hosts_file_has_pod_ips_and_aliases() -> None:
    aliases = [{"ip": "1.2.3.4", "hostnames": ["a", "b"]}]
    text = hosts_file(pod(subdomain="sub", hostAliases=aliases), ("10.0.0.2",), "c.local", "")
    assert "10.0.0.2\tp.sub.default.svc.c.local\tp\n" in text
    assert text.endswith("1.2.3.4\ta\tb\n")


def test_resolv_conf_follows_the_dns_policy() -> None:
    node = resolv_conf("# x\nnameserver 9.9.9.9\nsearch corp\noptions ndots:1 rotate\n")
    first = pod_dns_config(pod(), ("10.96.0.10",), "c.local", node)
    assert first == rt.Dns(("10.96.0.10",), ("default.svc.c.local", "svc.c.local", "c.local", "corp"), ("ndots:5",))
    assert pod_dns_config(pod(), (), "c.local", node) == node
    assert pod_dns_config(pod(dnsPolicy="Default"), ("10.96.0.10",), "c.local", node) == node
    assert pod_dns_config(pod(hostNetwork=True), ("10.96.0.10",), "c.local", node) == node
    own = {
        "nameservers": ["1.1.1.1"],
        "searches": ["x"],
        "options": [{"name": "ndots", "value": "2"}, {"name": "debug"}],
    }
    assert pod_dns_config(pod(dnsPolicy="None", dnsConfig=own), (), "c.local", node) == rt.Dns(
        ("1.1.1.1",), ("x",), ("ndots:2", "debug")
    )
    more = pod_dns_config(pod(dnsConfig=own), ("10.96.0.10",), "c.local", node)
    assert more.options == ("ndots:2", "debug")
    assert more.servers == ("10.96.0.10", "1.1.1.1")


@pytest.mark.parametrize(
    ("reference", "parts", "policy"),
    [
        ("a", ("a", "", ""), "Always"),
        ("a:latest", ("a", "latest", ""), "Always"),
        ("a:1", ("a", "1", ""), "IfNotPresent"),
        ("r:5000/a/b", ("r:5000/a/b", "", ""), "Always"),
        ("r:5000/a:1@sha256:00", ("r:5000/a", "1", "sha256:00"), "IfNotPresent"),
    ],
)
def test_an_image_reference_is_split_and_has_its_pull_policy(
    reference: str, parts: tuple[str, str, str], policy: str
) -> None:
    assert split_reference(reference) == parts
    assert pull_policy({"image": reference}) == policy
    assert with_default_tag(reference).startswith(reference)


def test_pull_secrets_match_by_registry_and_path() -> None:
    auth = base64.b64encode(b"u:p:w").decode()
    auths = {"https://r.test:5000/v1/": {"auth": auth}, "r.test:5000/team": {"username": "t", "password": "q"}}
    data = {".dockerconfigjson": base64.b64encode(json.dumps({"auths": auths}).encode()).decode()}
    secret, broken = {"data": data}, {"data": {".dockerconfigjson": base64.b64encode(b"{").decode()}}
    found = credentials_for_image("r.test:5000/team/app:1", [broken, secret])
    assert [(item.username, item.password) for item in found] == [("t", "q"), ("u", "p:w")]
    assert [item.username for item in credentials_for_image("r.test:5000/other/app", [secret])] == ["u"]
    assert credentials_for_image("other/app", [secret]) == []
    assert repository_of("busybox:1") == "docker.io/busybox"


def pull_secret(auths: dict[str, Any], kind: str = ".dockerconfigjson", **fields: Any) -> dict[str, Any]:
    content = {"auths": auths} if kind == ".dockerconfigjson" else auths
    return {"data": {kind: base64.b64encode(json.dumps(content).encode()).decode()}, **fields}


@pytest.mark.parametrize(
    ("server", "matching", "others"),
    [
        ("*.registry.example", "a.registry.example/x", ["registry.example/x", "a.b.registry.example/x", "x"]),
        ("*.*.registry.example", "a.b.registry.example/x", ["a.registry.example/x"]),
        (
            "reg-*.example:5000",
            "reg-1.example:5000/x",
            ["reg-1.example/x", "reg-1.example:5001/x", "reg.example:5000/x"],
        ),
        ("r?.example", "r1.example/x", ["r12.example/x"]),
        ("r[1-3].example", "r2.example/x", ["r4.example/x"]),
        ("https://r.example/v2/team", "r.example/team/x", ["r.example/x", "r.example/other/team/x"]),
        ("http://r.example/v1/", "r.example/a/b/c", ["s.example/a"]),
        ("r.example/team", "r.example/team-a/x", ["r.example/tea/x"]),
        ("r.example/team/", "r.example/team/x", ["r.example/team-a/x"]),
        ("*.example/team", "r.example/team/x", ["r.example/tea/x"]),
        ("https://index.docker.io/v1/", "busybox", ["r.example/busybox"]),
        ("docker.io/library", "busybox", ["team/busybox"]),
    ],
)
def test_pull_secret_server_patterns_match_images(server: str, matching: str, others: list[str]) -> None:
    secret = pull_secret({server: {"username": "u", "password": "p"}})
    (found,) = credentials_for_image(f"{matching}:1", [secret])
    assert (found.username, found.password, found.server_address) == ("u", "p", ""), "no server: it would be compared"
    for other in others:
        assert credentials_for_image(other, [secret]) == [], other


def test_matching_pull_secrets_are_ordered_most_specific_first() -> None:
    names = ["*.example", "r.example", "r.example/team", "r.example/team/app"]
    secrets = [pull_secret({name: {"username": name}}) for name in names]
    assert [found.username for found in credentials_for_image("r.example/team/app", secrets)] == names[::-1]


def test_credentials_are_parsed_from_pull_secrets() -> None:
    packed = base64.b64encode(b"u:p").decode()
    metadata = {"uid": "1", "namespace": "a", "name": "s"}
    secret = pull_secret({"r.example": {"auth": packed.rstrip("="), "username": "other"}}, metadata=metadata)
    (found,) = credentials_for_image("r.example/x", [secret])
    assert (found.username, found.password, found.secret) == ("u", "p", "1/a/s")
    assert len(credentials_for_image("r.example/x", [pull_secret({"r.example": {"auth": packed}}, ".dockercfg")])) == 1
    assert credentials_for_image("r.example/x", [pull_secret({"r.example": {"auth": packed}}, type="Opaque")]) == []
    for broken in ({"r.example": {"auth": "%"}}, {"r.example": 5}, [], {"r.example": {"auth": "dQ=="}}):
        assert credentials_for_image("r.example/x", [pull_secret(broken)]) == []  # type: ignore[arg-type]


@pytest.mark.parametrize(("user", "expected"), [("", (0, "")), ("12:13", (12, "")), ("www", (None, "www"))])
def test_run_as_group_without_a_user_uses_the_user_of_the_image(user: str, expected: tuple[int | None, str]) -> None:
    web = container("web", securityContext={"runAsGroup": 6})
    made = container_spec(pod(web), web, 0, dataclasses.replace(IMAGE, user=user), (), (), NODE).security
    assert (made.run_as_user, made.run_as_username, made.run_as_group) == (*expected, 6)
