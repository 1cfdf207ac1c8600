"""The effective security context of containers and sandboxes. Container settings override Pod settings.

The only I/O is resolving symlinks in the seccomp profile directory.
"""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.runtime.runtime import ContainerSecurity, Image, Seccomp
from kubus.api.integers import parse_digits
from kubus.api.objects.pods import all_containers

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import (
        AppArmorProfile,
        Container,
        Pod,
        PodSecurityContext,
        SeccompProfile,
        SecurityContext,
    )


def container_security(
    pod: Pod, container: Container, seccomp_root: Path, seccomp_default: bool = False
) -> ContainerSecurity:
    """Return a container's effective security settings.

    `seccomp_root` holds Localhost profiles. With `seccomp_default`, the default profile is RuntimeDefault.
    """
    of_pod, of_container = _pod_security_context(pod), _security_context(container)
    capabilities = of_container.get("capabilities") or {}
    unmasked = of_container.get("procMount") == "Unmasked"
    return ContainerSecurity(
        run_as_user=_or_inherited(of_container.get("runAsUser"), of_pod.get("runAsUser")),
        run_as_group=_or_inherited(of_container.get("runAsGroup"), of_pod.get("runAsGroup")),
        supplemental_groups=_supplemental_groups(of_pod),
        strict_groups=of_pod.get("supplementalGroupsPolicy") == "Strict",
        privileged=bool(of_container.get("privileged")),
        readonly_rootfs=bool(of_container.get("readOnlyRootFilesystem")),
        no_new_privileges=of_container.get("allowPrivilegeEscalation") is False and not of_container.get("privileged"),
        add_capabilities=_normalize_capabilities(capabilities.get("add")),
        drop_capabilities=_normalize_capabilities(capabilities.get("drop")),
        seccomp=_parse_security_profile(
            _or_inherited(of_container.get("seccompProfile"), of_pod.get("seccompProfile")), seccomp_root
        )
        or (Seccomp("RuntimeDefault") if seccomp_default else None),
        apparmor=_parse_security_profile(
            _or_inherited(of_container.get("appArmorProfile"), of_pod.get("appArmorProfile")), None
        ),
        masked_paths=() if unmasked else None,
        readonly_paths=() if unmasked else None,
    )


def with_image_user(security: ContainerSecurity, image: Image) -> ContainerSecurity:
    """Add the image's user to a security context that sets only a group, which the CRI would otherwise reject."""
    if security.run_as_group is None or security.run_as_user is not None:
        return security
    user = image.user.partition(":")[0] or "0"
    uid = parse_digits(user)
    return replace(security, run_as_username=user) if uid is None else replace(security, run_as_user=uid)


def sandbox_security(pod: Pod) -> ContainerSecurity:
    """Return the sandbox's security settings. It is privileged if any container is.

    The Pod's seccomp profile is not applied, because it can be too strict for the sandbox to start.
    """
    of_pod = _pod_security_context(pod)
    return ContainerSecurity(
        run_as_user=of_pod.get("runAsUser"),
        run_as_group=of_pod.get("runAsGroup"),
        supplemental_groups=_supplemental_groups(of_pod),
        strict_groups=of_pod.get("supplementalGroupsPolicy") == "Strict",
        privileged=any(_security_context(item).get("privileged") for item in all_containers(pod["spec"])),
    )


def check_non_root(pod: Pod, container: Container, image: Image) -> None:
    """Raise `ConfigError` if a container has runAsNonRoot but could run as root."""
    of_container, of_pod = _security_context(container), _pod_security_context(pod)
    if not _or_inherited(of_container.get("runAsNonRoot"), of_pod.get("runAsNonRoot")):
        return
    wanted = _or_inherited(of_container.get("runAsUser"), of_pod.get("runAsUser"))
    if wanted is not None:
        if wanted == 0:
            raise ConfigError("container's runAsUser breaks non-root policy")
        return
    user = image.user.partition(":")[0]
    uid = parse_digits(user)
    if user in ("", "root") or uid == 0:
        raise ConfigError("container has runAsNonRoot and image will run as root")
    if uid is None:
        raise ConfigError(
            f"container has runAsNonRoot and image has non-numeric user ({user}), cannot verify user is non-root"
        )


def _pod_security_context(pod: Pod) -> PodSecurityContext:
    return pod["spec"].get("securityContext") or {}


def _security_context(container: Container) -> SecurityContext:
    return container.get("securityContext") or {}


def _or_inherited[Setting](of_container: Setting | None, of_pod: Setting | None) -> Setting | None:
    """Return a container's setting, or the Pod's if the container has none."""
    return of_pod if of_container is None else of_container


def _supplemental_groups(of_pod: PodSecurityContext) -> tuple[int, ...]:
    groups = list(of_pod.get("supplementalGroups") or ())
    if of_pod.get("fsGroup") is not None:
        groups.append(of_pod["fsGroup"])
    return tuple(groups)


def _normalize_capabilities(names: list[str] | None) -> tuple[str, ...]:
    return tuple(name.upper().removeprefix("CAP_") for name in names or ())


def _parse_security_profile(profile: SeccompProfile | AppArmorProfile | None, root: Path | None) -> Seccomp | None:
    if not profile:
        return None
    local = profile.get("localhostProfile") or ""
    if profile["type"] != "Localhost":
        return Seccomp(profile["type"])
    return Seccomp("Localhost", str(_resolve_seccomp_path(root, local)) if root is not None else local)


def _resolve_seccomp_path(root: Path, name: str) -> Path:
    """Resolve a seccomp profile's path. Raises `ConfigError` if it is outside the profile directory `root`."""
    directory = root.resolve()
    path = (directory / name).resolve()
    if not path.is_relative_to(directory):
        raise ConfigError(f"seccomp profile {name} is outside the node's seccomp profile directory")
    return path
