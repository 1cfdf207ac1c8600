"""Creates and finds the Docker objects of a cluster. Each has the cluster's ID as a label from its creation."""

import contextlib
import csv
import io
import ipaddress
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kubus.api.addresses import Address
from kubus.cluster import exits
from kubus.cluster.provider import docker, image_cache, layout, mount_slots
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Machine, Record
from kubus.runtime.supervisor.datadir import default_data_dir
from kubus.runtime.system import deletion
from kubus.runtime.system.deletion import DOCKER_CLUSTER_LABEL, DOCKER_MACHINE_LABEL

KIND_NETWORK = "kind"  # shared by all clusters of kind, and never removed
KIND_CLUSTER_LABEL, KIND_ROLE_LABEL = "io.x-k8s.kind.cluster", "io.x-k8s.kind.role"
KERNEL_MODULES = "/lib/modules"  # of the daemon's machine; a node loads br_netfilter, which Docker no longer does
NO_MACHINE = "_"  # the label of a container that only reads or changes a volume; no node has this name
NETWORK_ATTEMPTS = 4  # one can meet a leftover, and another program can take the subnet after the probe
STOP_TIMEOUT_S = 60  # the default of `kubus down`; the daemon also allows this long when it stops


class Container(NamedTuple):
    id: str  # used instead of the name, which a container of the real kind may have taken
    is_running: bool
    is_paused: bool


def containers(record: Record) -> dict[str, Container]:
    """Return the cluster's containers by the names of their machines. Raises ProviderError."""
    template = f'{{{{.Label "{DOCKER_MACHINE_LABEL}"}}}} {{{{.ID}}}} {{{{.State}}}}'
    rows = map(str.split, docker.lines("ps", "--all", f"--filter=label={_label(record)}", f"--format={template}"))
    return {
        name: Container(identifier, state == "running", state == "paused")
        for name, identifier, state in rows
        if name != NO_MACHINE
    }


def running_containers(record: Record) -> dict[str, str]:
    """Return the IDs of the running containers by machine. Raises ProviderError."""
    return {machine: container.id for machine, container in containers(record).items() if container.is_running}


def require_running(running: dict[str, str], machine: Machine) -> str:
    if machine.name not in running:
        message = f"the container of {machine.name} is not running; run `kubus up` to start it"
        raise ProviderError(message, exits.NOT_RUNNING)
    return running[machine.name]


def check_kind_name_is_free(name: str) -> None:
    if docker.lines("ps", "--all", "--quiet", f"--filter=label={KIND_CLUSTER_LABEL}={name}"):
        raise ProviderError(f'node(s) already exist for a cluster with the name "{name}"')


class Creator:
    """Changes the Docker objects of a cluster while the caller holds `lock`. Methods raise ProviderError."""

    def __init__(self, record: Record, lock: int) -> None:
        self._record = record
        self.run = partial(docker.run, holding=[lock])

    def existing(self, kind: deletion.DockerKind) -> list[str]:
        return deletion.docker_objects(self.run, kind, self._record.cluster_id)

    def remove(self, kind: deletion.DockerKind, machine: str = "") -> None:
        deletion.remove_docker_objects(self.run, kind, self._record.cluster_id, machine)

    def create_first_network(self, preferred_subnet: str) -> str:
        """Create the network, and return its subnet.

        Docker knows which subnets are free, but allows fixed addresses only in a subnet that the user has named. So a
        first network only serves to let it choose.
        """
        if preferred_subnet:
            with contextlib.suppress(ProviderError):  # it is taken; any other failure recurs below
                self.create_network(preferred_subnet)
                return preferred_subnet
        for attempts_left in reversed(range(NETWORK_ATTEMPTS)):
            try:
                self.create_network(subnet := self._probe_free_subnet())
                break
            except ProviderError:
                if not attempts_left:
                    raise
                self.remove("network")  # a killed command may have left it
        return subnet

    def _probe_free_subnet(self) -> str:
        """The network is internal, because Docker then writes fewer firewall rules."""
        self.run("network", "create", "--internal", f"--label={_label(self._record)}", self._record.network)
        (network,) = docker.inspect("network", self._record.network)
        self.remove("network")
        return str(next(pool["Subnet"] for pool in network["IPAM"]["Config"] if ":" not in pool["Subnet"]))

    def create_network(self, subnet: str) -> None:
        _, upper_half = ipaddress.IPv4Network(subnet).subnets()  # for the user's containers, such as a registry
        options = (f"--label={_label(self._record)}", f"--subnet={subnet}", f"--ip-range={upper_half}")
        self.run("network", "create", *options, *docker.mtu_options(), self._record.network)

    def create_container(self, machine: Machine, *, starts: bool = False, has_slots: bool = True) -> str:
        """Create a container, and its volume unless that exists. Return the container's ID."""
        record = self._record
        if machine.has_joined and record.volume(machine) not in self.existing("volume"):
            raise ProviderError(
                f"the Docker volume {record.volume(machine)} with the data of {machine.name} is gone; restore it, or "
                "delete the cluster with `kubus down --purge`"
            )
        command = ("run", "--detach") if starts else ("create",)
        slots = self._slot_options(machine) if has_slots else []
        return self.run(*command, *container_options(record, machine), *slots, record.image).decode().strip()

    def _slot_options(self, machine: Machine) -> list[str]:
        volume_dir = f"{docker.info()['DockerRootDir']}/volumes/{self._record.volume(machine)}/_data"
        return mount_slots.container_options(volume_dir)

    def slot_refusal(self, machine: Machine) -> str:
        """Return the daemon's error if it runs a container without the `mount_slots` but none with them, or else ""."""
        record, volume = self._record, self._record.volume(machine)
        if machine.has_joined and volume not in self.existing("volume"):
            return ""

        def error_with(options: list[str]) -> str:
            try:
                self.run_in_volume(volume, "true", options=options)
            except ProviderError as error:
                return str(error)
            return ""

        self.run("volume", "create", *(f"--label={label}" for label in _machine_labels(record, machine)), volume)
        return "" if error_with([]) else error_with(self._slot_options(machine))

    def repair_mounts(self, machine: Machine) -> bool:
        """Mend the `mount_slots` that can keep a container from starting. Return False if it has none."""
        volume = self._record.volume(machine)
        if has_slots := volume in self.existing("volume"):
            self.run_in_volume(volume, "python", "-P", "-m", mount_slots.__name__)
        return has_slots

    def run_in_volume(
        self,
        volume: str,
        program: str,
        *arguments: str,
        options: Sequence[str] = (),
        image: str = "",
        stdin: bytes = b"",
    ) -> bytes:
        """Run a program of the node image in an existing volume, which needs no running node. Return its output."""
        record = self._record
        mount = csv_row(["type=volume", f"source={volume}", f"target={record.data_dir}"])
        common = [f"--label={_label(record)}", f"--label={DOCKER_MACHINE_LABEL}={NO_MACHINE}", f"--mount={mount}"]
        common += ["--rm", "--network=none", "--pull=never", f"--workdir={record.data_dir}", f"--entrypoint={program}"]
        return self.run("run", *common, *options, image or record.image, *arguments, stdin=stdin)

    def create_kind_network(self) -> None:
        def exists() -> bool:
            return KIND_NETWORK in docker.lines("network", "ls", "--format={{.Name}}")

        try:
            if not exists():
                self.run("network", "create", *docker.mtu_options(), KIND_NETWORK)
        except ProviderError:
            if not exists():  # otherwise another cluster was faster
                raise

    def connect_to_kind_network(self, container: str) -> None:
        """The cluster's own traffic stays on its network, because kind's allows no fixed addresses."""
        if KIND_NETWORK not in docker.inspect("container", container)[0]["NetworkSettings"]["Networks"]:
            self.run("network", "connect", KIND_NETWORK, container)


def container_options(record: Record, machine: Machine) -> list[str]:
    labels = _machine_labels(record, machine)
    volume = ["type=volume", f"source={record.volume(machine)}", f"target={record.data_dir}"]
    volume += [f"volume-label={label}" for label in labels]
    if name := record.requested.kind_name:
        role = "control-plane" if machine.is_control_plane else "worker"
        labels += [f"{KIND_CLUSTER_LABEL}={name}", f"{KIND_ROLE_LABEL}={role}"]
    variables = {
        "KUBUS_DATA_DIR": record.data_dir,
        "KUBUS_DATA_HOME": default_data_dir().parent,
        "KUBECONFIG": Path(record.data_dir, "kubeconfig"),
        "KUBUS_HAS_KUBELET": "yes" if machine.has_role("kubelet") else "",
    }
    return [
        f"--name={record.container(machine)}",
        f"--hostname={machine.name}",
        f"--network={record.network}",
        f"--ip={layout.address_of(record.subnet, machine.number)}",
        f"--mount={csv_row(volume)}",
        *([image_cache.container_option()] if machine.has_role("kubelet") else []),
        *map(_bind_option, layout.bind_mounts(machine)),
        f"--volume={KERNEL_MODULES}:{KERNEL_MODULES}:ro",
        *("--privileged", "--cgroupns=private", "--init=false", "--tmpfs=/run:exec", "--pull=never"),
        *("--restart=unless-stopped", f"--stop-timeout={STOP_TIMEOUT_S}"),
        *(f"--label={label}" for label in labels),
        *(f"--env={key}={value}" for key, value in variables.items()),
        *(
            f"--publish={Address(at.address, at.host_port)}:{at.node_port}/{at.protocol.lower()}"
            for at in machine.ports
        ),
    ]


def _bind_option(mount: layout.BindMount) -> str:
    """If the daemon cannot see the source, `--volume` would mount an empty directory instead of failing."""
    fields = ["type=bind", f"source={mount.source}", f"target={mount.target}"]
    if mount.is_read_only:
        fields.append("readonly")
    return f"--mount={csv_row(fields)}"


def _machine_labels(record: Record, machine: Machine) -> list[str]:
    return [_label(record), f"{DOCKER_MACHINE_LABEL}={machine.name}"]


def _label(record: Record) -> str:
    return f"{DOCKER_CLUSTER_LABEL}={record.cluster_id}"


def csv_row(fields: Sequence[str]) -> str:
    text = io.StringIO()
    csv.writer(text, lineterminator="").writerow(fields)
    return text.getvalue()
