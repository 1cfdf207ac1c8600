"""The table of `long_recovery*.py`: what happens to each process and each recreatable path of a cluster."""

ROLES = ("state", "apiserver", "scheduler", "controller-manager", "balancer", "kubelet", "proxy", "dns")
# Noticing a pause takes 20 s, so the processes of a row get their signal together.
PROCESSES = (
    ("state", "scheduler", "kubelet", "dns", "notes", "haproxy"),
    ("apiserver", "controller-manager", "balancer", "proxy", "containerd"),
    ("warm-parent", "init"),
)
# The processes that the supervisor has not started, each with what `kubus status` says when it is paused and when it is
# killed. An empty text means that the cluster recovers by itself.
OTHER_PROCESSES = {
    "shim": ("the containerd shim of Pod default/steady is paused", ""),
    "dockerd": ("docker.sock is paused", "docker.sock cannot be reached"),
    "RootlessKit": ("", "RootlessKit has exited"),
    "the child of RootlessKit": ("", "RootlessKit has exited"),
    "slirp4netns": ("", "slirp4netns has exited"),
}

# Patterns of the inventory. Those of a row are damaged together, while the cluster runs, and must all come back.
RECREATED = {
    "records": (
        "actors/apiserver@*/endpoint", "actors/apiserver@*/kubernetes-version", "actors/balancer@*/endpoint", "admin",
        "admin/kubeconfig", "children.json", "kubeconfig", "kubus-data-dir", "lock", "nodes/*/config.yaml",
        "nodes/*/namespaces", "nodes/*/rootfs.json", "nodes/numbers.json", "place.json", "release.json",
        "snapshot-series", "logs", "cache",
    ),
    "sockets": ("run", "run.path", "nodes/*/plugins_registry", "nodes/*/device-plugins", "nodes/*/pod-resources"),
    "container logs": ("nodes/*/logs", "nodes/*/logs/pods", "nodes/*/logs/containers"),
    "volumes": ("nodes/*/pods",),
    "network": ("nodes/*/cni",),
    "runtime": ("nodes/*/containerd",),
}  # fmt: skip
OF_OTHER_CLUSTERS = {"docker": "nodes/*/docker", "rootless": "rootless"}
KEEPS_CONTAINERS = ("records", "sockets", "container logs")
# Only the loss of these directories is repaired. A damaged file in them affects one Pod, until that is deleted.
FILES_OF_PODS = ("nodes/*/pods/*", "nodes/*/containerd/state/*", "nodes/*/cni/addresses/*", "nodes/*/cni/state/*")
# Written when they are needed, or at the next start of their actor. The cluster must work without them.
ON_DEMAND = (
    "actors/apiserver@*/encrypts", "actors/proxy@*/localhost-ports.json", "admin/link", "admin/merged.json",
    "admin/operator.kubeconfig", "admin/operator.log", "nodes/*/device_claims", "nodes/*/device_shares",
    "nodes/*/faults", "nodes/*/nothing", "nodes/*/volume-history", "plugin-code", "snapshots.json", "empty-kind-name",
    "cache/roster", "kind-creator", "actors/proxy@*/starting-pods.*", "actors/kubelet@*/allocations", "original.json",
    *(f"actors/{role}@*/tracing.on" for role in ROLES if role != "state"),
)  # fmt: skip
NOT_TESTED = {
    "exists only until a command ends": (
        "forking",
        "kubus-data-dir.purging",
        "reset.json",
        "restoring",
        "restoring.done",
    ),
    "exists only in a Docker container, which test_provider_files.py damages": ("container-mounts",),
    "belongs to the file system": ("actors/lost+found", "lost+found"),
}
