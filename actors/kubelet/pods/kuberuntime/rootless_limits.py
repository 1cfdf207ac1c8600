"""Explains why a Pod cannot run in a rootless cluster, where the container runtime would only report an errno."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.pods.kuberuntime.security import sandbox_security
from kubus.actors.kubelet.runtime.runtime import ContainerSecurity
from kubus.api.integers import parse_digits
from kubus.api.objects.pods import init_and_regular_containers
from kubus.runtime.system.user_namespace import is_rootless

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


class RootlessLimitError(ConfigError):
    """A Pod needs something that a rootless cluster cannot provide."""


@dataclass(frozen=True, slots=True)
class RootlessLimits:
    """The highest IDs in the cluster's user namespace. RootlessKit maps IDs from 0 without gaps."""

    max_user_id: int
    max_group_id: int
    has_pid_namespace: bool = False  # whether the node has its own

    def check_pod(self, pod: Pod) -> None:
        """Raise RootlessLimitError if the Pod's volumes or its sandbox cannot be created."""
        if pod["spec"].get("hostPID") and not self.has_pid_namespace:
            raise RootlessLimitError(
                "a rootless cluster does not support hostPID, because only root can mount /proc for the host's "
                "processes; remove hostPID and mount /proc as a hostPath volume, set private_host_paths, or run Kubus "
                "as root"
            )
        if pod["spec"].get("hostUsers") is False:
            raise RootlessLimitError(
                "a rootless cluster does not support hostUsers: false; remove that field, or run Kubus as root"
            )
        self.check_ids(sandbox_security(pod))
        for container in init_and_regular_containers(pod["spec"]):  # their user may own the Pod's token
            self.check_ids(ContainerSecurity(run_as_user=(container.get("securityContext") or {}).get("runAsUser")))

    def check_ids(self, security: ContainerSecurity, image_user: str = "") -> None:
        """Raise RootlessLimitError if a process would have an ID that does not exist in the user namespace."""
        user = security.run_as_user
        if user is None:
            user = parse_digits(image_user)
        group = max([security.run_as_group or 0, *security.supplemental_groups])
        for kind, requested, highest, file in (
            ("user", user or 0, self.max_user_id, "/etc/subuid"),
            ("group", group, self.max_group_id, "/etc/subgid"),
        ):
            if requested > highest:
                raise RootlessLimitError(
                    f"{kind} ID {requested} is above {highest}, the highest in this rootless cluster; use a lower ID, "
                    f"or give the cluster's user at least {requested} subordinate IDs in {file} and reboot"
                )


def detect_rootless_limits(has_pid_namespace: bool) -> RootlessLimits | None:
    """Return the limits of this process's user namespace, or None if the cluster is not rootless."""
    return RootlessLimits(_highest_id("uid_map"), _highest_id("gid_map"), has_pid_namespace) if is_rootless() else None


def _highest_id(map_name: str) -> int:
    return sum(map(int, Path("/proc/self", map_name).read_text().split()[2::3])) - 1
