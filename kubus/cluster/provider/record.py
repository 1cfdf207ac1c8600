"""The host's record of a cluster in containers. It is saved before each object that it names is created."""

import os
from pathlib import Path

import msgspec

from kubus.api.addresses import MASTER_ROLES, Address
from kubus.api.config import ClusterConfig, NodeConfig, PortMappingConfig
from kubus.cluster.provider.docker import ProviderError
from kubus.runtime.release import VERSION
from kubus.runtime.supervisor.datadir import PROVIDER_RECORD
from kubus.runtime.system.files import atomic_write
from kubus.thread_safety import prepared


class Machine(msgspec.Struct, forbid_unknown_fields=True):
    name: str  # its host name, which is the name of its Node if it has one
    number: int  # of its address in the subnet
    nodes: dict[str, NodeConfig]
    ports: list[PortMappingConfig] = []  # published on the host
    bundle: str = ""  # with its secret keys; kept until it has joined, so that a repeated start uses the same ones
    has_joined: bool = False  # from then on, its volume has data that must not be replaced

    def has_role(self, role: str) -> bool:
        return any(role in node.roles or role in node.actors for node in self.nodes.values())

    @property
    def is_control_plane(self) -> bool:
        return any(map(self.has_role, MASTER_ROLES))


class Record(msgspec.Struct, forbid_unknown_fields=True):
    cluster_id: str  # random; the label of everything that a purge may remove
    daemon_id: str
    data_dir: str  # at creation; the containers keep this path if the host's directory moves
    image: str
    requested: ClusterConfig
    subnet: str = ""
    api: Address | None = None  # on the host
    machines: list[Machine] = []  # the first one bootstraps the cluster
    last_number: int = 0  # numbers are not reused, because the volume of a removed machine stays
    release: str = VERSION  # of the image
    is_being_restored: bool = False
    is_being_purged: bool = False

    @property
    def network(self) -> str:
        return f"kubus-{self.cluster_id[:8]}"

    def container(self, machine: Machine) -> str:
        return machine.name if self.requested.kind_name else f"{self.network}-{machine.name}"

    def volume(self, machine: Machine) -> str:
        return f"{self.network}-{machine.name}-{machine.number}"

    def describe_release_mismatch(self) -> str:
        """Return a warning if the containers run another release than this process, or else an empty string."""
        if self.release == VERSION:
            return ""
        return (
            f"Warning: this is Kubus {VERSION}, but the containers keep running Kubus {self.release}. To change that, "
            "save a snapshot, purge the cluster and restore the snapshot."
        )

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
        return msgspec.json.decode((data_dir / PROVIDER_RECORD).read_bytes(), type=prepared(Record))
    except (OSError, msgspec.MsgspecError) as error:
        raise ProviderError(f"cannot read {data_dir / PROVIDER_RECORD}: {error}") from error
