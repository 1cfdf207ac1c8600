"""A command that stands in for a Deployment. The kubelet's own code computes its variables and volume files."""

import contextlib
import os
import re
import shutil
import socket
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, cast
from urllib.parse import urlsplit

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import PodEnvironment, environment, expand_variables_in_list
from kubus.actors.kubelet.volumes import atomic, content
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of
from kubus.api.objects.pods import init_and_regular_containers
from kubus.cluster.client.manifests import DISCOVERY_TIMEOUT_S
from kubus.cluster.keys.pki import issue_serving_certificate
from kubus.cluster.keys.pki_files import PkiPaths
from kubus.cluster.up.records import recorded_config
from kubus.explore.connections import Attempt
from kubus.explore.operators import Command, OperatorSpec, belongs_to_deployment
from kubus.explore.scenario import ExplorationError, Server, apply_leniently, locate
from kubus.explore.stand_in.installation import WEBHOOK_KINDS, Installation, main_container
from kubus.explore.stand_in.pod_network import PodNetwork
from kubus.explore.stand_in.pod_servers import PodServers
from kubus.explore.stand_in.readiness import WebhookReadiness
from kubus.explore.stand_in.sandbox import LOOPBACK, ClusterAccess, Sandbox
from kubus.harness.cluster import ResettableCluster
from kubus.harness.launched_cluster import eventually
from kubus.path_checks import path_exists
from kubus.runtime.system import deletion

if TYPE_CHECKING:
    from kubus.actors.kubelet.environment.environment import ObjectLookup
    from kubus.api_types.core_v1 import Container, Pod

POD_TIMEOUT_S = 60.0  # until the Deployment has a Pod or an error; only a hang takes this long
ARGUMENTS_PLACEHOLDER = "{args}"
HOSTS_FILE, HTTPS_PORT = Path("/etc/hosts"), 443
API_SERVER_NAMES = "kubernetes kubernetes.default kubernetes.default.svc kubernetes.default.svc.cluster.local"
# Outside a Pod, controller-runtime cannot find the namespace for its Lease.
_LEADER_ELECTION_FLAG = re.compile(r"--?(leader-elect|enable-leader-election)(=true)?")


class StandIn(Command):
    def __init__(
        self, spec: OperatorSpec, cluster: ResettableCluster, installation: Installation, servers: Sequence[Server]
    ) -> None:
        super().__init__(spec, cluster)
        if shutil.which(spec.command[0]) is None:
            raise ExplorationError(f"cannot start the operator {spec.command[0]}: it is not an executable file")
        self._installation = installation
        self._account = spec.service_account or installation.account
        self._directory = cluster.data_dir / "admin" / "stand-in"
        self._volumes = self._directory / "volumes"
        self._webhooks: list[Object] = []
        self._pod: Pod = {}
        self._sources = PodEnvironment(cast("ObjectLookup", self._find_object), pod_ips=[LOOPBACK], host_ips=[LOOPBACK])
        self.service_ports = installation.service_ports()
        self._servers = self._create_servers(servers) if spec.sandbox else None
        self._sandbox = Sandbox(self._directory, set(self.service_ports.values())) if spec.sandbox else None
        if self._sandbox is not None:
            self.service_ports = {name: self._sandbox.host_ports[port] for name, port in self.service_ports.items()}
        self._readiness = WebhookReadiness(
            installation.webhook_ports(), socket.socket if self._sandbox is None else self._sandbox.create_socket
        )

    def _create_servers(self, servers: Sequence[Server]) -> PodServers:
        for port in (port for server in servers for port in (server.port, server.service_port)):
            if port in self.service_ports.values():
                raise ExplorationError(f"no server can have port {port}, on which the operator itself listens")
        config = recorded_config(self.cluster.data_dir)
        assert config is not None, "the cluster is running"
        network = PodNetwork(self.cluster, config.network, self._installation.namespace)
        return PodServers(servers, network, self._directory / "servers", self._record_attempt)

    def _record_attempt(self, attempt: Attempt) -> None:
        """Leave out the operator's own Services, which need no server."""
        target = attempt.target
        if target.resource != "services" or f"{target.name}:{target.port}" not in self.service_ports:
            self.connections.append(attempt)

    def install(self) -> list[str]:
        pki, notes = PkiPaths(self.cluster.data_dir / "pki"), []
        objects = self._installation.with_certificates(pki.ca_crt.read_bytes(), partial(issue_serving_certificate, pki))
        groups = {obj["spec"].get("group") for obj in objects if obj["kind"] == "CustomResourceDefinition"}
        for obj in objects:
            subject = f"{obj['kind']} {obj['metadata']['name']}"
            timeout_s = DISCOVERY_TIMEOUT_S if obj["apiVersion"].partition("/")[0] in groups else 0.0
            try:
                if obj["kind"] in WEBHOOK_KINDS:
                    self._webhooks.append(obj)
                else:
                    locate(obj, self.cluster, timeout_s)
                    apply_leniently(self.cluster, obj)
            except LookupError as error:
                notes.append(f"Skipped {subject}: {error}.")
            except ApiError as error:
                raise ExplorationError(f"cannot install {subject}: {error}") from error
        self._pod = cast("Pod", eventually(self._find_pod, "the operator's Deployment has a Pod", POD_TIMEOUT_S))
        spec, main = self._pod["spec"], main_container(self._pod)
        others = [container["name"] for container in init_and_regular_containers(spec) if container != main]
        return notes + [f"The container {name} of the operator's Pod does not run." for name in others]

    def prepare(self) -> None:
        super().prepare()
        try:  # only now, because the webhooks would reject the setup while the operator is not running
            for webhook in self._webhooks:
                apply_leniently(self.cluster, webhook)
        except (ApiError, LookupError) as error:
            raise ExplorationError(f"cannot install the webhooks: {error}") from error
        if path_exists(self._volumes):
            deletion.remove_tree(self._volumes, inside=self._directory)
        if self._servers is not None:
            self._servers.open()

    def release(self) -> None:
        if self._servers is not None:
            self._servers.end_run()

    def warnings(self) -> list[str]:
        return self._servers.warnings() if self._servers else []

    def pids(self) -> list[int]:
        return super().pids() + (self._servers.pids() if self._servers else [])

    def restart_if_exited(self) -> bool:
        if self._servers is not None:
            self._servers.check()
        return super().restart_if_exited()

    def start(self) -> None:
        super().start()
        self._readiness.note_start(time.monotonic())

    def is_starting(self) -> bool:
        if self._servers is not None and self._servers.is_starting():
            return True
        return self._process is not None and self._readiness.is_pending(time.monotonic())

    def observe(self, resource: str, obj: Object) -> None:
        """Update the volumes, because some operators write their certificate to a Secret and wait for the file."""
        super().observe(resource, obj)
        if self._servers is not None and resource == "pods" and "deletionTimestamp" in obj["metadata"]:
            self._servers.end_pod(obj["metadata"]["uid"])
        if self._process is not None and (resource, obj["metadata"]["name"]) in content.referenced_objects(self._pod):
            with contextlib.suppress(ConfigError):  # a kubelet also keeps the files if their source is missing
                self._write_volumes()

    def is_own_object(self, obj: Object) -> bool:
        return belongs_to_deployment(obj, self._installation.deployment)

    def close(self) -> None:
        super().close()
        if self._sandbox is not None:
            self._sandbox.close()
        if self._servers is not None:
            self._servers.end_run()
            self._servers.network.close()

    def _launch(self, command: Sequence[str], variables: Mapping[str, str]) -> None:
        container = cast("Container", main_container(self._pod))
        try:
            mounts = self._write_volumes()
            own = {"HOSTNAME": self._pod["metadata"]["name"]} | dict(environment(self._pod, container, self._sources))
            arguments = expand_variables_in_list([*container.get("command", [])[1:], *container.get("args", [])], own)
        except ConfigError as error:
            raise ExplorationError(f"the operator's Pod cannot start: {error}; add it to the manifests") from error
        own.pop("KUBECONFIG", None)  # it must lead to the temporary cluster
        if self._sandbox is None or self._servers is None:
            own = {name: relocate(value, mounts) for name, value in own.items()} | self._link_temporary_files(mounts)
            arguments = [relocate(word, mounts) for word in arguments if not _LEADER_ELECTION_FLAG.fullmatch(word)]
            self._spawn(with_arguments(command, arguments), {**variables, **own})
            return
        api_port = urlsplit(self._server).port or HTTPS_PORT
        in_pod = {"KUBERNETES_SERVICE_HOST": LOOPBACK, "KUBERNETES_SERVICE_PORT": str(api_port), "TMPDIR": "/tmp"}
        ports = {port: port for port in (api_port, *([self.proxy.server_port] if self.proxy else []))}
        access = self._connect_to_servers(self._servers, mounts)
        if HTTPS_PORT not in (*self._installation.service_ports().values(), *access.ports):
            ports[HTTPS_PORT] = api_port
            mounts.setdefault(str(HOSTS_FILE), str(self._write_hosts()))
        variables = {**variables, **own, **in_pod}
        self._sandbox.start(self._spawn, with_arguments(command, arguments), variables, mounts, ports, access)

    def _connect_to_servers(self, servers: PodServers, mounts: dict[str, str]) -> ClusterAccess:
        """Add the resolver's files to `mounts`."""
        self._directory.mkdir(parents=True, exist_ok=True)
        for name, text in servers.network.resolver_files().items():
            (self._directory / name).write_text(text)
            mounts[f"/etc/{name}"] = str(self._directory / name)
        return ClusterAccess(
            servers.network.cidrs, sorted(servers.ports), servers.connect, servers.answer, servers.note_unserved
        )

    def _write_hosts(self) -> Path:
        """Write a hosts file in which the names of the API server's Service lead to the sandbox's own address."""
        self._directory.mkdir(parents=True, exist_ok=True)
        file, existing = self._directory / "hosts", HOSTS_FILE.read_bytes() if path_exists(HOSTS_FILE) else b""
        file.write_bytes(f"{LOOPBACK} localhost {API_SERVER_NAMES}\n".encode() + existing)
        return file

    def _write_volumes(self) -> dict[str, str]:
        """Write the container's volumes, and return their paths by mount point. Raises ConfigError."""
        volumes, mounts = {volume["name"]: volume for volume in self._pod["spec"].get("volumes", ())}, {}
        for mount in main_container(self._pod).get("volumeMounts", ()):
            volume, directory = volumes[mount["name"]], self._volumes / mount["name"]
            source, target = directory / mount.get("subPath", ""), os.path.normpath(Path("/", mount["mountPath"]))
            if any(field in volume for field in content.CONTENT_SOURCES):
                files = content.build_volume_files(self._pod, volume, self._sources, lambda source: self._token)
                directory.mkdir(parents=True, exist_ok=True)
                atomic.write(directory, {name: replace(file, owner=None) for name, file in files.items()})
            elif os.path.exists(target):  # such as /tmp, where an empty volume would hide the operator's own files
                continue
            if not path_exists(source):
                source.mkdir(parents=True)
            mounts[target] = str(source)
        return mounts

    def _link_temporary_files(self, mounts: Mapping[str, str]) -> dict[str, str]:
        """Return a TMPDIR with the volumes below /tmp, where controller-runtime looks for its certificate."""
        directory = self._volumes / ".tmp"
        directory.mkdir(parents=True, exist_ok=True)
        for target, source in mounts.items():
            if target.startswith("/tmp/") and not path_exists(link := directory / target.removeprefix("/tmp/")):
                link.parent.mkdir(parents=True, exist_ok=True)
                link.symlink_to(source)
        return {"TMPDIR": str(directory)}

    def _find_pod(self) -> Object | None:
        namespace = self._installation.namespace
        deployment = self.cluster.get("deployments.apps", self._installation.deployment["metadata"]["name"], namespace)
        for condition in deployment.get("status", {}).get("conditions", ()):
            # A controller creates the default ServiceAccount shortly after its namespace.
            if condition["type"] == "ReplicaFailure" and f"{namespace}/default:" not in condition["message"]:
                raise ExplorationError(f"the Deployment {key_of(deployment)} has no Pod: {condition['message']}")
        return next(filter(self.is_own_object, self.cluster.objects("pods", namespace)), None)

    def _find_object(self, resource: str, name: str) -> Object | None:
        objects = self.cluster.objects(resource, self._installation.namespace)
        return next((obj for obj in objects if obj["metadata"]["name"] == name), None)


def with_arguments(command: Sequence[str], arguments: Sequence[str]) -> list[str]:
    """Insert the container's arguments at the placeholder, or after a command that has no arguments of its own."""
    if len(command) == 1:
        return [*command, *arguments]
    return [part for word in command for part in (arguments if word == ARGUMENTS_PLACEHOLDER else [word])]


def relocate(text: str, mounts: Mapping[str, str]) -> str:
    """Replace a mount point at the start of a value with the volume's directory on the host."""
    for target in sorted(mounts, reverse=True):
        if match := re.search(rf"(?:^|(?<==)){re.escape(target)}(?=/|$)", text):
            return text[: match.start()] + mounts[target] + text[match.end() :]
    return text
