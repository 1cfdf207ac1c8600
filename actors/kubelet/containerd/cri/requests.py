"""Conversion of the kubelet's sandbox and container specs into CRI messages."""

import math
from collections.abc import Mapping, Sequence

from kubus.actors.kubelet.runtime.runtime import (
    ContainerSecurity,
    ContainerSpec,
    Mount,
    NamespaceMode,
    PortMapping,
    Propagation,
    Resources,
    SandboxSpec,
    Seccomp,
)
from kubus.actors.kubelet.runtime.runtime_specs import READONLY_PATHS, default_masked_paths
from kubus.containerd.containers import REQUESTED_IMAGE_ANNOTATION
from kubus.containerd.proto import cri_pb2 as cri

_CRI_NAMESPACE_MODES = {
    NamespaceMode.POD: cri.POD,
    NamespaceMode.CONTAINER: cri.CONTAINER,
    NamespaceMode.NODE: cri.NODE,
}
_CRI_MOUNT_PROPAGATION = {
    Propagation.PRIVATE: cri.PROPAGATION_PRIVATE,
    Propagation.HOST_TO_CONTAINER: cri.PROPAGATION_HOST_TO_CONTAINER,
    Propagation.BIDIRECTIONAL: cri.PROPAGATION_BIDIRECTIONAL,
}
_CRI_PROFILE_TYPES = {
    "RuntimeDefault": cri.SecurityProfile.RuntimeDefault,
    "Unconfined": cri.SecurityProfile.Unconfined,
    "Localhost": cri.SecurityProfile.Localhost,
}
_CRI_PROTOCOLS = {"TCP": cri.TCP, "UDP": cri.UDP, "SCTP": cri.SCTP}

USER_NAMESPACE_SIZE = 1 << 16  # size of the ID range of a Pod's user namespace


def sandbox_config(spec: SandboxSpec, cgroup_parent: str, default_seccomp: Seccomp) -> cri.PodSandboxConfig:
    """Return the CRI config of a sandbox, which is also passed when creating its containers."""
    config = cri.PodSandboxConfig(
        metadata=cri.PodSandboxMetadata(
            name=spec.pod_name, uid=spec.pod_uid, namespace=spec.pod_namespace, attempt=spec.attempt
        ),
        hostname=spec.hostname,
        log_directory=spec.log_directory,
        labels=dict(spec.labels),
        annotations=dict(spec.annotations),
        linux=cri.LinuxPodSandboxConfig(
            cgroup_parent=cgroup_parent,
            security_context=_sandbox_security(spec, default_seccomp),
            sysctls=dict(spec.sysctls),
        ),
    )
    if spec.dns is not None:
        config.dns_config.servers.extend(spec.dns.servers)
        config.dns_config.searches.extend(spec.dns.searches)
        config.dns_config.options.extend(spec.dns.options)
    for mapping in spec.port_mappings:
        config.port_mappings.add(
            protocol=_CRI_PROTOCOLS[mapping.protocol],
            container_port=mapping.container_port,
            host_port=mapping.host_port,
            host_ip=mapping.host_ip,
        )
    return config


def sandbox_config_for_container(spec: ContainerSpec, sandbox: cri.PodSandboxConfig) -> cri.PodSandboxConfig:
    """Return the sandbox config for a CreateContainer request, marked as privileged if the container is.

    An ephemeral debug container can be a Pod's first privileged container. containerd allows it if this config is
    privileged, and does not change the sandbox itself.
    """
    if not spec.security.privileged or sandbox.linux.security_context.privileged:
        return sandbox
    result = cri.PodSandboxConfig()
    result.CopyFrom(sandbox)
    result.linux.security_context.privileged = True
    return result


def port_mappings(config: cri.PodSandboxConfig) -> list[PortMapping]:
    """Return the port mappings in a sandbox config."""
    names = {number: name for name, number in _CRI_PROTOCOLS.items()}
    return [
        PortMapping(names[item.protocol], item.container_port, item.host_port, item.host_ip)
        for item in config.port_mappings
    ]


def _namespace_options(network: NamespaceMode, pid: NamespaceMode, ipc: NamespaceMode) -> cri.NamespaceOption:
    return cri.NamespaceOption(
        network=_CRI_NAMESPACE_MODES[network], pid=_CRI_NAMESPACE_MODES[pid], ipc=_CRI_NAMESPACE_MODES[ipc]
    )


def _container_namespace_options(spec: ContainerSpec, sandbox: cri.PodSandboxConfig) -> cri.NamespaceOption:
    """Return a container's namespace options: the sandbox's, optionally with a target container's PID namespace."""
    options = sandbox.linux.security_context.namespace_options
    if not spec.target_id or options.pid != cri.CONTAINER:
        return options
    result = cri.NamespaceOption(network=options.network, ipc=options.ipc, pid=cri.TARGET, target_id=spec.target_id)
    if options.HasField("userns_options"):
        result.userns_options.CopyFrom(options.userns_options)
    return result


def _sandbox_security(spec: SandboxSpec, default_seccomp: Seccomp) -> cri.LinuxSandboxSecurityContext:
    security = spec.security
    context = cri.LinuxSandboxSecurityContext(
        namespace_options=_namespace_options(spec.network, spec.pid, spec.ipc),
        readonly_rootfs=security.readonly_rootfs,
        supplemental_groups=list(security.supplemental_groups),
        privileged=security.privileged,
        seccomp=_to_cri_security_profile(security.seccomp or default_seccomp),
    )
    if security.strict_groups:
        context.supplemental_groups_policy = cri.Strict
    if spec.first_host_id:
        mappings = [cri.IDMapping(host_id=spec.first_host_id, container_id=0, length=USER_NAMESPACE_SIZE)]
        context.namespace_options.userns_options.CopyFrom(cri.UserNamespace(mode=cri.POD, uids=mappings, gids=mappings))
    if security.run_as_user is not None:
        context.run_as_user.value = security.run_as_user
    if security.run_as_group is not None:  # containerd rejects a group without a user, as it does in Kubernetes
        context.run_as_group.value = security.run_as_group
    return context


def _to_cri_security_profile(profile: Seccomp | None) -> cri.SecurityProfile:
    """Convert a seccomp or AppArmor profile to its CRI message. None becomes Unconfined, the kubelet's default."""
    if profile is None:
        return cri.SecurityProfile(profile_type=cri.SecurityProfile.Unconfined)
    return cri.SecurityProfile(profile_type=_CRI_PROFILE_TYPES[profile.kind], localhost_ref=profile.path)


def container_config(
    spec: ContainerSpec, sandbox: cri.PodSandboxConfig, cgroup_settings: Mapping[str, str] | None = None
) -> cri.ContainerConfig:
    """Return the CRI config of a container, which shares its sandbox's namespaces.

    `cgroup_settings` holds cgroup v2 settings that have no CRI field.
    """
    config = cri.ContainerConfig(
        metadata=cri.ContainerMetadata(name=spec.name, attempt=spec.attempt),
        image=cri.ImageSpec(image=spec.image_id or spec.image, annotations={REQUESTED_IMAGE_ANNOTATION: spec.image}),
        command=list(spec.command),
        args=list(spec.args),
        working_dir=spec.working_dir,
        labels=dict(spec.labels),
        annotations=dict(spec.annotations),
        log_path=spec.log_path,
        stdin=spec.stdin,
        stdin_once=spec.stdin_once,
        tty=spec.tty,
        linux=cri.LinuxContainerConfig(
            resources=linux_resources(spec.resources),
            security_context=_container_security(spec.security, _container_namespace_options(spec, sandbox)),
        ),
    )
    config.linux.resources.unified.update(cgroup_settings or {})
    config.envs.extend(cri.KeyValue(key=key, value=value) for key, value in spec.env)
    config.mounts.extend(_to_cri_mount(mount) for mount in spec.mounts)
    users = sandbox.linux.security_context.namespace_options.userns_options
    for mount in config.mounts:  # ID-map the mounts, so that files of the node's root belong to the Pod's root
        mount.uidMappings.extend(users.uids)
        mount.gidMappings.extend(users.gids)
    config.devices.extend(
        cri.Device(host_path=item.host_path, container_path=item.container_path, permissions=item.permissions)
        for item in spec.block_devices
    )
    config.CDI_devices.extend(cri.CDIDevice(name=name) for name in spec.devices)
    return config


def _to_cri_mount(mount: Mount) -> cri.Mount:
    return cri.Mount(
        container_path=mount.container_path,
        host_path=mount.host_path,
        readonly=mount.readonly,
        propagation=_CRI_MOUNT_PROPAGATION[mount.propagation],
    )


def _container_security(
    security: ContainerSecurity, namespaces: cri.NamespaceOption
) -> cri.LinuxContainerSecurityContext:
    context = cri.LinuxContainerSecurityContext(
        capabilities=cri.Capability(
            add_capabilities=list(security.add_capabilities), drop_capabilities=list(security.drop_capabilities)
        ),
        privileged=security.privileged,
        namespace_options=namespaces,
        readonly_rootfs=security.readonly_rootfs,
        supplemental_groups=list(security.supplemental_groups),
        no_new_privs=security.no_new_privileges,
        masked_paths=_masked_or_readonly_paths(security.masked_paths, default_masked_paths(), security.privileged),
        readonly_paths=_masked_or_readonly_paths(security.readonly_paths, READONLY_PATHS, security.privileged),
        seccomp=_to_cri_security_profile(security.seccomp),
    )
    if security.strict_groups:
        context.supplemental_groups_policy = cri.Strict
    if security.apparmor is not None:
        context.apparmor.CopyFrom(_to_cri_security_profile(security.apparmor))
    if security.run_as_user is not None:
        context.run_as_user.value = security.run_as_user
    context.run_as_username = security.run_as_username
    if security.run_as_group is not None:
        context.run_as_group.value = security.run_as_group
    return context


def _masked_or_readonly_paths(wanted: Sequence[str] | None, default: Sequence[str], privileged: bool) -> list[str]:
    if wanted is not None:
        return list(wanted)
    return [] if privileged else list(default)


def linux_resources(resources: Resources) -> cri.LinuxContainerResources:
    """Return a container's cgroup parameters. The swap limit equals the memory limit, which disables swap."""
    message = cri.LinuxContainerResources(
        cpu_shares=resources.cpu_shares,
        cpu_quota=resources.cpu_quota_us,
        cpu_period=resources.cpu_period_us if resources.cpu_quota_us else 0,
        memory_limit_in_bytes=resources.memory_limit_bytes,
        memory_swap_limit_in_bytes=resources.memory_limit_bytes,
        oom_score_adj=resources.oom_score_adj,
    )
    message.hugepage_limits.extend(
        cri.HugepageLimit(page_size=size, limit=limit) for size, limit in sorted(resources.hugepage_limits.items())
    )
    return message


def round_up_to_seconds(duration_s: float) -> int:
    """Round a duration up to whole seconds for the CRI, so that a grace period of 0.5 s does not become 0."""
    return max(0, math.ceil(duration_s))
