"""The additions to a container spec that its devices require, for both DRA drivers and device plugins."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from kubus.actors.kubelet.runtime.runtime import ContainerSpec, Device, Mount


@dataclass(frozen=True, slots=True)
class ContainerDevices:
    """The variables, mounts, device nodes and annotations for a container. The runtime resolves `cdi_ids`."""

    env: Sequence[tuple[str, str]] = ()
    mounts: Sequence[Mount] = ()
    nodes: Sequence[Device] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)
    cdi_ids: Sequence[str] = ()

    def __add__(self, other: ContainerDevices) -> ContainerDevices:
        return ContainerDevices(
            (*self.env, *other.env),
            (*self.mounts, *other.mounts),
            (*self.nodes, *other.nodes),
            {**self.annotations, **other.annotations},
            tuple(dict.fromkeys((*self.cdi_ids, *other.cdi_ids))),
        )

    def apply_to(self, spec: ContainerSpec) -> ContainerSpec:
        """Return `spec` with the devices added. The container's own variables and annotations take precedence."""
        if self is NO_DEVICES:
            return spec
        return replace(
            spec,
            env=(*self.env, *spec.env),
            mounts=(*spec.mounts, *self.mounts),
            block_devices=(*spec.block_devices, *self.nodes),
            annotations={**self.annotations, **spec.annotations},
            devices=self.cdi_ids,
        )


NO_DEVICES = ContainerDevices()
