"""The parts of the Docker runtime that need no daemon. tests/containers/e2e/test_docker.py runs it with a real one."""

import asyncio
import base64
import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import unquote

import msgspec
import pytest

from kubus.actors.kubelet.docker import specs
from kubus.actors.kubelet.docker.containers import ContainerMetadata, SandboxMetadata, parse_container_status
from kubus.actors.kubelet.docker.daemon import default_socket, unsupported_daemon_reason
from kubus.actors.kubelet.docker.engine import ConflictError, Engine, negotiate_api_version
from kubus.actors.kubelet.docker.images import DockerImages, encode_auth, parse_image
from kubus.actors.kubelet.images.images import ImagePuller
from kubus.actors.kubelet.logs.reader import LogOptions, LogReader
from kubus.actors.kubelet.logs.rotation import LogLimits, needs_rotation
from kubus.actors.kubelet.runtime.runtime import (
    ContainerSecurity,
    ContainerSpec,
    ContainerState,
    ImageAuth,
    Mount,
    NamespaceMode,
    NotInRuntimeError,
    Resources,
    RuntimeRejectedError,
    RuntimeUnreachableError,
    SandboxSpec,
)
from kubus.api.config import ClusterConfig
from kubus.cluster.up.checks import check
from kubus.node.images.import_check import is_image_name
from kubus.runtime.clock import SystemClock
from kubus.runtime.config import ConfigError, parse

POD, CONTAINER, NODE = NamespaceMode.POD, NamespaceMode.CONTAINER, NamespaceMode.NODE
SANDBOX = SandboxMetadata("uid", "web", "default", 0, {}, "/logs", "/kubus/pod", POD, CONTAINER, POD)
SPEC = ContainerSpec("c", 0, "app:1", "sha256:1")
WORKER = {"roles": ["kubelet", "proxy"], "runtime": "docker"}


def host_config(spec: ContainerSpec = SPEC, sandbox: SandboxMetadata = SANDBOX) -> dict:
    config = specs.container_config(
        spec, "S", sandbox, Path("/resolv.conf"), LogLimits(1, 5), may_lower_oom_score=False
    )
    return config["HostConfig"]


@pytest.mark.parametrize(
    ("oldest", "newest", "used"),
    [("1.12", "1.41", "1.41"), ("1.12", "1.43", "1.43"), ("1.44", "1.52", "1.44"), ("1.50", "1.60", "1.50")],
)
def test_the_api_version_is_one_that_the_daemon_accepts(oldest, newest, used):
    assert negotiate_api_version({"ApiVersion": newest, "MinAPIVersion": oldest}) == used


def test_an_old_daemon_is_rejected():
    with pytest.raises(RuntimeRejectedError, match="Docker 19.03.15 is too old"):
        negotiate_api_version({"ApiVersion": "1.40", "MinAPIVersion": "1.12", "Version": "19.03.15"})


@pytest.mark.parametrize(
    ("response", "error"),
    [
        (b'HTTP/1.1 404 X\r\nContent-Length: 15\r\n\r\n{"message":"x"}', NotInRuntimeError),
        (b'HTTP/1.1 409 X\r\nContent-Length: 15\r\n\r\n{"message":"x"}', ConflictError),
        (b"HTTP/1.1 500 X\r\n\r\npanic", RuntimeRejectedError),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n10\r\n{", RuntimeUnreachableError),
        (b"HTTP/1.1 200 OK\r\n\r\n<html>", RuntimeUnreachableError),
        (b"SSH-2.0\r\n\r\n", RuntimeUnreachableError),
        (b"", RuntimeUnreachableError),
    ],
)
def test_bad_responses_become_runtime_errors(tmp_path_factory, response, error):
    socket = tmp_path_factory.mktemp("d") / "s"

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)
        writer.close()

    async def request() -> None:
        async with await asyncio.start_unix_server(respond, socket):
            await Engine(socket).request("GET", "/info")

    with pytest.raises(error) as raised:
        asyncio.run(request())
    assert type(raised.value) is error


def test_the_socket_comes_from_docker_host():
    assert default_socket({}) == Path("/var/run/docker.sock")
    assert default_socket({"DOCKER_HOST": "unix:///run/other.sock"}) == Path("/run/other.sock")
    with pytest.raises(RuntimeRejectedError, match="Pods must run on this machine"):
        default_socket({"DOCKER_HOST": "ssh://build.example"})


def test_a_rootless_daemon_or_one_with_other_files_is_unsupported(tmp_path):
    info = {"DockerRootDir": str(tmp_path), "SecurityOptions": ["name=seccomp,profile=builtin"]}
    assert "Docker Desktop" in unsupported_daemon_reason(info)
    (tmp_path / "containers").mkdir()
    assert unsupported_daemon_reason(info) == ""
    assert "rootless" in unsupported_daemon_reason(info | {"SecurityOptions": ["name=rootless"]})


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"nodes": {"w1": WORKER | {"docker_socket": "docker.sock"}}}, "expected an absolute path"),
        ({"nodes": {"w1": {"roles": ["kubelet"], "docker_socket": "/d.sock"}}}, "allowed only with `runtime: docker`"),
        ({"nodes": {"w1": WORKER | {"containerd_socket": "/c.sock"}}}, "use docker_socket"),
        ({"nodes": {"w1": WORKER | {"runtime_handler": "crun"}}}, "allowed only if Kubus starts"),
        ({"nodes": {"w1": WORKER | {"own_network": True}}}, "whose containerd is started by Kubus"),
        ({"nodes": {"w1": WORKER, "w2": {"roles": ["kubelet"], "runtime": "docker"}}}, "only one Docker node"),
        ({"nodes": {}, "pools": {"p": {"node": WORKER, "count": 1}}}, "only one Docker node"),
    ],
)
def test_settings_that_docker_does_not_support_are_rejected(config, message):
    nodes = {"m1": {"roles": ["state", "apiserver", "controller-manager"]}} | config["nodes"]
    with pytest.raises(ConfigError, match=message):
        check(parse(json.dumps(config | {"nodes": nodes}).encode(), "config", ClusterConfig))


@pytest.mark.parametrize(
    ("modes", "target", "expected"),
    [
        ((POD, CONTAINER, POD), "", ("container:S", "", "container:S")),
        ((POD, CONTAINER, POD), "T", ("container:S", "container:T", "container:S")),
        ((POD, POD, POD), "T", ("container:S", "container:S", "container:S")),
        ((NODE, NODE, NODE), "", ("host", "host", "host")),
    ],
)
def test_containers_join_the_namespaces_of_their_pod(modes, target, expected):
    sandbox = msgspec.structs.replace(SANDBOX, network=modes[0], pid=modes[1], ipc=modes[2])
    config = host_config(replace(SPEC, target_id=target), sandbox)
    assert (config["NetworkMode"], config["PidMode"], config["IpcMode"]) == expected


def test_a_pods_mount_replaces_the_generated_resolv_conf():
    mounts = host_config(replace(SPEC, mounts=[Mount("/volume", "etc/resolv.conf/")]))["Mounts"]
    assert [(mount["Source"], mount["Target"]) for mount in mounts] == [("/volume", "/etc/resolv.conf")]


def test_a_capability_that_is_added_and_dropped_is_dropped():
    security = ContainerSecurity(add_capabilities=["NET_ADMIN", "NET_RAW"], drop_capabilities=["NET_RAW"])
    assert host_config(replace(SPEC, security=security))["CapAdd"] == ["NET_ADMIN"]


def test_huge_pages_are_rejected():
    assert host_config(replace(SPEC, resources=Resources(hugepage_limits={"2MB": 0})))["Memory"] == 0
    with pytest.raises(RuntimeRejectedError, match="huge pages"):
        host_config(replace(SPEC, resources=Resources(hugepage_limits={"2MB": 1 << 21})))


def test_pod_labels_do_not_become_docker_labels():
    spec = SandboxSpec("web", "default", "uid", 0, "web", "/logs", "BestEffort", labels={"traefik.enable": "true"})
    assert "traefik.enable" not in specs.sandbox_config(spec, "pause", "/pod", may_lower_oom_score=False)["Labels"]


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"Status": "created"}, (ContainerState.CREATED, 0, "")),
        ({"Status": "created", "ExitCode": 127, "Error": "not found"}, (ContainerState.EXITED, 128, "StartError")),
        ({"Status": "running", "OOMKilled": True}, (ContainerState.RUNNING, 0, "")),
        ({"Status": "exited"}, (ContainerState.EXITED, 0, "Completed")),
        ({"Status": "exited", "ExitCode": 137, "OOMKilled": True}, (ContainerState.EXITED, 137, "OOMKilled")),
    ],
)
def test_container_states_are_converted(state, expected):
    unset = {"ExitCode": 0, "StartedAt": "0001-01-01T00:00:00Z", "FinishedAt": "0001-01-01T00:00:00Z"}
    details = {"Id": "C", "Image": "sha256:1", "Created": "1970-01-01T00:00:02.5Z", "State": unset | state}
    status = parse_container_status(details, ContainerMetadata("S", "uid", "web", "default", "c", 0, "app:1", {}, "/l"))
    assert (status.container.state, status.exit_code, status.reason) == expected
    assert (status.container.created_ns, status.started_ns) == (2_500_000_000, 0)


def test_images_have_full_names():
    image = parse_image({"Id": "sha256:1", "RepoTags": ["app:1", "<none>:<none>"], "Config": {"User": "7:8"}})
    assert (image.tags, image.digests, image.user) == (("docker.io/library/app:1",), (), "7")


def test_combined_credentials_are_split():
    header = encode_auth(ImageAuth(auth=base64.b64encode(b"ada:pass:word").decode()))
    assert json.loads(base64.urlsafe_b64decode(header)).items() >= {"username": "ada", "password": "pass:word"}.items()


def test_dockers_log_files_are_read_and_not_rotated(tmp_path):
    entries = [("old\n", "stdout", 1), ("a long ", "stdout", 2), ("line\n", "stdout", 2), ("bad\n", "stderr", 3)]
    documents = ({"log": text, "stream": stream, "time": f"1970-01-01T00:00:0{at}.5Z"} for text, stream, at in entries)
    (tmp_path / "docker.log").write_text("".join(json.dumps(document) + "\n" for document in documents))
    link = tmp_path / "0.log"
    link.symlink_to("docker.log")

    def read(**options) -> bytes:
        reader = LogReader(link, LogOptions(**options))
        text = b"".join(reader.read())
        reader.close()
        return text

    assert read(tail_lines=2) == read(since_s=2) == b"a long line\nbad\n"
    assert read(stream="Stderr", timestamps=True) == b"1970-01-01T00:00:03.500000000Z bad\n"
    (tmp_path / "docker.log").unlink()
    assert not needs_rotation(link, LogLimits(1, 5))


def test_an_import_prefers_a_file_to_an_image_of_the_same_name(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("file").touch()
    Path("directory").mkdir()
    sources = ("file", "directory", "app:1", "example.com/app", "missing.tar", "./missing", "/missing", "-")
    assert list(filter(is_image_name, sources)) == ["directory", "app:1", "example.com/app"]


def test_pull_by_digest_does_not_hide_the_users_image_from_other_pods(tmp_path):
    name, digest = "registry.example/app:1", "sha256:" + "a" * 64
    ids = {name: "sha256:built"}

    async def request(method, path, **options):
        if path.startswith("/distribution/"):
            return {"Descriptor": {"digest": digest}}
        if path == "/images/json":
            return []
        if (reference := unquote(path.removeprefix("/images/").removesuffix("/json"))) not in ids:
            raise NotInRuntimeError(reference)
        return {"Id": ids[reference]}

    async def follow_progress(path, query, **options):
        ids.update(dict.fromkeys((query["fromImage"], "sha256:pulled"), "sha256:pulled"))

    images = DockerImages(SimpleNamespace(request=request, follow_progress=follow_progress), tmp_path, tmp_path)
    driver = SimpleNamespace(image_status=images.status, pull_image=images.pull, unpack_image=AsyncMock())
    puller = ImagePuller(driver, lambda *event: None, SystemClock())
    for policy, expected in (("Always", "pulled"), ("IfNotPresent", "built"), ("Never", "built")):
        container = {"name": "app", "image": name, "imagePullPolicy": policy}
        assert asyncio.run(puller.ensure({"metadata": {"uid": "1"}}, container, ())).id == f"sha256:{expected}"
