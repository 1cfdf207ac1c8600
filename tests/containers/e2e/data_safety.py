"""The table of `long_data_safety.py`: every kind of storage, and every command that stops, removes, copies or restores.

`tests/repository/test_data_safety_table.py` fails if a command or an entry of the state inventory has no place here.
In a path or a command, $NODE is the worker that has the canaries, and $TOP a directory that its Pods can name.
"""

from typing import NamedTuple


class Storage(NamedTuple):
    form: str  # how a user writes to it; see `Site.plant`
    path: str
    named_by: str  # the text with which a message names it
    inventory: tuple[str, ...] = ()  # the patterns of the state inventory that hold it


def data_file(path: str, named_by: str, *inventory: str) -> Storage:
    return Storage("file", f"$KUBUS_DATA_DIR/{path}", named_by, inventory)


STORAGE = {
    # No command leaves out the objects, or deletes them without the whole cluster.
    "secret": Storage("object", "", "", ("actors/state@*", "pki", "cluster.json")),
    "claim": Storage("claim", "", "default/claim", ("volumes",)),
    "disk": Storage("claim", "", "default/disk", ("volumes",)),
    "host-path-pv": Storage("hostPath", "$TOP/host-path-pv", "$NODE:$TOP/host-path-pv", ("nodes/*/rootfs",)),
    "local-pv": Storage("local", "$TOP/local-pv", "$NODE:$TOP/local-pv", ("nodes/*/rootfs",)),
    "inline": Storage("inline", "$TOP/inline", "$NODE:$TOP/inline", ("nodes/*/rootfs",)),
    "log": Storage("inline", "/var/log/canary", "$NODE:/var/log/canary", ("nodes/*/logs/*",)),
    "driver": Storage("inline", "/var/lib/kubelet/plugins/canary", "nodes/$NODE/plugins", ("nodes/*/plugins",)),
    "seccomp": Storage("inline", "/var/lib/kubelet/seccomp", "nodes/$NODE/seccomp", ("nodes/*/seccomp",)),
    "agent": Storage("inline", "/var/lib/kubelet/agent", "nodes/$NODE/agent"),
    "image": Storage(
        "image", "", "canary:1", ("nodes/*/containerd/root", "nodes/*/image_manager", "nodes/image-*.tar")
    ),
    "registry": data_file("nodes/$NODE/containerd/certs.d/own", "certs.d/own", "nodes/*/containerd/certs.d/*"),
    "actor": data_file("actors/keeper@$NODE", "actors/keeper@$NODE", "actors/*@*"),
    "replaced": data_file("replaced/own", "replaced", "replaced"),
    "notes": data_file("notes", "notes"),
}
# What the cluster records about itself. No user writes to these, so they cannot hold a canary.
RECORDS_OF_THE_CLUSTER = {
    "pki/etcd", "pki/bus", "time-offset", "here.json", "asked.json", "docker.json", "nodes/added.json",
    "actors/apiserver@*/history", "admin/kubeconfig.saved-*", "logs/audit*.log",
}  # fmt: skip

EVERYTHING = frozenset(STORAGE)
ON_THE_MACHINE_IF_SHARED = frozenset({"host-path-pv", "local-pv", "inline"})
OF_THE_NODE = ON_THE_MACHINE_IF_SHARED | {"log", "driver", "seccomp", "agent", "registry"}
IN_NO_SNAPSHOT = frozenset({"driver", "agent", "registry", "actor", "replaced", "notes"})
ONLY_WITH_FLAGS = ON_THE_MACHINE_IF_SHARED | {"claim", "disk", "log", "image"}


class Step(NamedTuple):
    line: str
    loses: frozenset[str] = frozenset()  # what it deletes or leaves out, and must name


class Scenario(NamedTuple):
    steps: tuple[Step | str, ...]
    lost: frozenset[str] = frozenset()  # at the end; all other canaries must be readable
    cluster: str = "plain"  # or "kind", "pool"
    needs_native: str = ""  # the command that the Docker provider refuses


UP, DOWN, PURGE = "kubus up --detach", "kubus down", Step("kubus down --purge --yes", EVERYTHING)
PURGE_NODE = "kubus down --purge --yes --only $NODE"
RESTORE = "kubus snapshot restore saved"
KIND = "kubus kind delete"


def save_and_restore(save: str, lost: frozenset[str], needs_native: str = "") -> Scenario:
    return Scenario((Step(save, lost), PURGE, Step(RESTORE, lost), UP), lost, needs_native=needs_native)


SCENARIOS = {
    "stop": Scenario((DOWN, UP)),
    "restart": Scenario(
        ("kubus restart m1", "kubus restart $NODE", "kubus kill containerd@$NODE", "kubus kill kubelet@$NODE")
    ),
    "chaos": Scenario(("kubus chaos --seed 1 --duration 3 --faults kill --actor kubelet@$NODE",)),
    "drain": Scenario(("kubus node drain $NODE", "kubus node uncordon $NODE")),
    "other-image": Scenario(
        (
            "echo other >image/canary; kubus image build image other:1",
            "kubus image prune --cache",
            "kubus image remove other:1",
        )
    ),
    "remove-node": Scenario(("kubus node remove $NODE", "kubus node add $NODE")),
    "last-member": Scenario(("! kubus member remove state@m1", "! kubus member reset --yes")),
    "service": Scenario(("kubus service uninstall || test $? = 1",), needs_native="kubus service uninstall"),
    "recreate-node": Scenario((DOWN, f"{PURGE_NODE} --keep-files", UP), needs_native=f"{PURGE_NODE} --keep-files"),
    "purge-node": Scenario((DOWN, Step(PURGE_NODE, OF_THE_NODE), UP), OF_THE_NODE, needs_native=PURGE_NODE),
    "config": Scenario(
        (DOWN, f"{UP} --config toggled.yaml", DOWN, f"{UP} --config cluster.yaml"),
        needs_native=f"{UP} --config toggled.yaml",
    ),
    "snapshot": save_and_restore("kubus snapshot save saved --volumes --images", IN_NO_SNAPSHOT),
    "stopped-snapshot": save_and_restore(
        f"{DOWN}; kubus snapshot save saved --volumes --images", IN_NO_SNAPSHOT, "kubus snapshot trigger"
    ),
    "bare-snapshot": save_and_restore("kubus snapshot save saved", IN_NO_SNAPSHOT | ONLY_WITH_FLAGS),
    "restore-in-place": Scenario(("kubus snapshot save saved", DOWN, RESTORE, UP)),
    "scheduled-snapshot": save_and_restore(
        "kubus snapshot trigger; mv $(kubus snapshot list | cut -d' ' -f1) saved",
        IN_NO_SNAPSHOT | ONLY_WITH_FLAGS,
        "kubus snapshot trigger",
    ),
    "fork": Scenario(
        (Step("kubus fork copy --allow-shared", IN_NO_SNAPSHOT),), IN_NO_SNAPSHOT, needs_native="kubus fork copy"
    ),
    "pool": Scenario(("kubectl delete node $NODE", "kubus node add $NODE"), cluster="pool"),
    "kind": Scenario((Step(f"{KIND} cluster", EVERYTHING),), EVERYTHING, "kind"),
    "all-of-kind": Scenario((DOWN, Step(f"{KIND} clusters --all", EVERYTHING)), EVERYTHING, "kind"),
}

# These commands stop, remove, copy and restore nothing that a cluster of the user stores.
OTHER_COMMANDS = {
    "only read": (
        "problems",
        "list", "status", "doctor", "logs", "history", "trace", "tap", "ui", "version", "completion", "time show",
        "snapshot verify", "node list", "member list", "image list", "certs check-expiration", "encryption status",
        "kind convert", "kind export logs", "kind get clusters", "kind get kubeconfig", "kind get nodes",
        "kind version",
    ),
    "only add": (
        "service install", "node image", "member add", "image import", "examples", "kubeconfig", "bundle accept",
        "bundle create", "bundle introduce", "kind create cluster", "kind export kubeconfig", "kind install",
        "kind load docker-image", "kind load image-archive",
    ),
    "change settings or keys": (
        "node cordon", "time advance", "bundle revoke", "certs renew", "certs rotate-token-key", "encryption disable",
        "encryption enable", "encryption rewrite", "encryption rotate",
    ),
    "concern only copies of a registry's data": ("image cache clear", "image cache limit", "image cache list"),
    "only drop messages": ("actor isolate",),
    "do one half of `restart`": ("actor start", "actor stop"),
    "run what the user gives them": ("call", "kubectl", "shell"),
    "have temporary clusters of their own": ("explore", "envtest", "run"),
}  # fmt: skip


def steps_of(scenario: Scenario) -> list[Step]:
    return [Step(step) if isinstance(step, str) else step for step in scenario.steps]
