"""The host's record of a cluster in containers. It is saved before each object that it names is created."""

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import msgspec

from kubus.api.addresses import MASTER_ROLES, Address
from kubus.api.config import ClusterConfig, NodeConfig, PortMappingConfig
from kubus.cluster.provider.docker import ProviderError
from kubus.runtime.release import OLDEST_READER, VERSION, is_older
from kubus.runtime.supervisor.datadir import PROVIDER_RECORD
from kubus.runtime.system.files import atomic_write

IMAGE_REPOSITORY = "kubus.local/node"  # no registry has this name, so Docker never pulls a stranger's image instead
FIRST_WITH_PRIVATE_NODES = "0.8.0"
UNFINISHED_CHANGE = "a change of the config has not finished; complete it with `kubus up`"


class Machine(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """Defaults are omitted, so that an earlier release can read the record until its cluster is upgraded."""

    name: str  # its host name, which is the name of its Node if it has one
    number: int  # of its address in the subnet
    nodes: dict[str, NodeConfig]
    ports: list[PortMappingConfig] = []  # published on the host
    bundle: str = ""  # with its secret keys; kept until it has joined, so that a repeated start uses the same ones
    has_joined: bool = False  # from then on, its volume has data that must not be replaced
    has_files_in_volume: bool = False  # otherwise its hostPath and local volumes are in its container's layer
    is_outdated: bool = False  # an upgrade or a change of the config has yet to remove its container
    has_left: bool = False  # the cluster has revoked its keys, and its container has yet to be removed
    has_rejoined: bool = False  # it took the number and the volume of a removed machine

    def has_role(self, role: str) -> bool:
        return any(role in node.roles or role in node.actors for node in self.nodes.values())

    @property
    def is_control_plane(self) -> bool:
        return any(map(self.has_role, MASTER_ROLES))


class Settings(msgspec.Struct, forbid_unknown_fields=True):
    """The parts of a record that a change of the config replaces. The maps are by machine."""

    requested: ClusterConfig
    api: Address
    nodes: dict[str, dict[str, NodeConfig]]
    ports: dict[str, list[PortMappingConfig]]


class ConfigHistory(msgspec.Struct, forbid_unknown_fields=True):
    """What a cluster still needs of its earlier configs."""

    initial_nodes: list[str]
    copied_paths: list[str] = []  # of the host; their copies in a container are not the user's files
    fallback: Settings | None = None  # the last that started, until every machine has started with the new ones


class Record(msgspec.Struct, forbid_unknown_fields=True):
    cluster_id: str  # random; the label of everything that a purge may remove
    daemon_id: str
    data_dir: str  # at creation; the containers keep this path if the host's directory moves
    image: str
    requested: ClusterConfig
    subnet: str = ""
    api: Address | None = None  # on the host
    machines: list[Machine] = []  # the first one bootstraps the cluster
    last_number: int = 0  # a removed machine's number and volume are kept for a new one with its name
    release: Annotated[str, msgspec.Meta(pattern=r"^\d{1,9}(\.\d{1,9})*\Z")] = VERSION  # of the image
    is_being_restored: bool = False
    is_being_purged: bool = False
    history: ConfigHistory | msgspec.UnsetType = msgspec.UNSET  # set by the first change of the config

    @property
    def initial_nodes(self) -> list[str]:
        """The nodes whose keys were generated with the cluster. The API servers know the others from a Secret."""
        return self.history.initial_nodes if self.history else list(self.requested.nodes)

    @property
    def fallback(self) -> Settings | None:
        return self.history.fallback if self.history else None

    @property
    def network(self) -> str:
        return f"kubus-{self.cluster_id[:8]}"

    @property
    def has_standard_image(self) -> bool:
        """An image of the user can have packages that Kubus would not build into its replacement."""
        return self.image.startswith(f"{IMAGE_REPOSITORY}:{self.release}-")

    def container(self, machine: Machine) -> str:
        return machine.name if self.requested.kind_name else f"{self.network}-{machine.name}"

    def volume(self, machine: Machine) -> str:
        return f"{self.network}-{machine.name}-{machine.number}"

    def describe_release_mismatch(self) -> str:
        """Return a warning if the containers run another release than this process, or else an empty string."""
        if self.fallback:
            return f"Warning: {UNFINISHED_CHANGE}."
        if any(machine.is_outdated for machine in self.machines):
            return "Warning: an upgrade of the containers has not finished; complete it with `kubus up`."
        if self.release == VERSION:
            return ""
        warning = f"Warning: this is Kubus {VERSION}, but the containers keep running Kubus {self.release}."
        if not is_older(self.release):
            return warning
        return f"{warning} To upgrade them, run {self._upgrade}."

    def check_image_is_supported(self) -> None:
        """Raise ProviderError if the image is too old to start containers from."""
        if is_older(self.release, OLDEST_READER):
            raise ProviderError(f"the containers run Kubus {self.release}; first upgrade them with {self._upgrade}")

    @property
    def _upgrade(self) -> str:
        return "`kubus up`" if self.has_standard_image else "`kubus up --node-image IMAGE`"

    def kept_number(self, name: str, volumes: Iterable[str]) -> int | None:
        """Return the number of the last removed machine with this name, if its volume still exists."""
        parts = (volume.rpartition("-") for volume in volumes)
        return max((int(number) for stem, _, number in parts if stem == f"{self.network}-{name}"), default=None)

    def machine_of(self, node: str) -> Machine:
        """Raises ProviderError."""
        for machine in self.machines:
            if node in machine.nodes:
                return machine
        known = ", ".join(name for machine in self.machines for name in machine.nodes)
        raise ProviderError(f"no node {node}; known nodes: {known}")


def save(data_dir: Path, record: Record) -> None:
    atomic_write(data_dir / PROVIDER_RECORD, msgspec.json.format(msgspec.json.encode(record), indent=2), 0o600)


def load(data_dir: Path) -> Record:
    """Raises ProviderError, also for a copy of a data directory, which must not control the original's containers."""
    record = _read(data_dir)
    original = Path(record.data_dir)
    is_elsewhere = os.path.exists(original / PROVIDER_RECORD) and not original.samefile(data_dir)
    if is_elsewhere and _read(original).cluster_id == record.cluster_id:
        raise ProviderError(f"{data_dir} is a copy of {original}, to which the containers belong; delete the copy")
    return record


def _read(data_dir: Path) -> Record:
    try:
        return msgspec.json.decode((data_dir / PROVIDER_RECORD).read_bytes(), type=Record)
    except (OSError, msgspec.MsgspecError) as error:
        raise ProviderError(f"cannot read {data_dir / PROVIDER_RECORD}: {error}") from error
