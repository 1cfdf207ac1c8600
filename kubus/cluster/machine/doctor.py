"""The checks of `kubus doctor`, which decide whether this machine can run real nodes.

`evaluate_machine` performs no I/O, so tests can pass it any `machine_facts.MachineFacts`. A check is `ok`, `degraded`
(slower or less safe) or `missing` (only simulated nodes can run).
"""

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from enum import Enum

from kubus.api.config import MAX_DEFAULT_DISK_THRESHOLD_BYTES, ClusterConfig
from kubus.api.features import DEFAULT_VERSION
from kubus.api.machine.resolver import is_unreachable
from kubus.cluster.machine import confinement, kubectl
from kubus.cluster.machine.install import installation_command, prerequisites_for
from kubus.cluster.machine.machine_facts import KERNEL_FEATURES, MachineFacts
from kubus.cluster.machine.simulate import describe_simulation
from kubus.cluster.rootless import prerequisites
from kubus.cluster.rootless.delegation import ALLOW_VARIABLE
from kubus.containerd import handlers
from kubus.node.machine import CAP_SYS_RESOURCE, parse_full_version

CAP_SYS_ADMIN, CAP_NET_ADMIN = 21, 12  # linux/capability.h
MIN_CONTAINERD = (1, 6)  # the first version with CRI v1
# Earlier releases of these series close the output of an exited container before they have read all of it.
FIRST_PATCH_WITH_WHOLE_LOGS = {(1, 6): 22, (1, 7): 3}
MIN_KERNEL = (5, 2)  # for the nftables maps that the proxy uses, and for parts of cgroup v2
MIN_FREE_BYTES = MAX_DEFAULT_DISK_THRESHOLD_BYTES  # with less, the kubelet can report DiskPressure
MIN_MEMORY_BYTES = 1024**3  # control plane, containerd and a few pods
MIN_PROCESS_LIMIT = 4096  # each Pod's shim uses about a dozen threads
MIN_OPEN_FILES = 16_384  # databases and proxies commonly ask for 10,000 connections
MAX_INOTIFY_SHARE = 0.75  # of the instances, which all nodes and Pods of a machine share
IPV6_DISABLED_MESSAGE = "network.pod_cidr and service_cidr include IPv6 networks, but IPv6 is disabled on this machine"


class Verdict(Enum):
    OK = "ok"
    DEGRADED = "degraded"
    MISSING = "missing"


@dataclass(frozen=True, slots=True)
class Check:
    name: str
    verdict: Verdict
    why: str
    cure: str = ""

    def to_json(self) -> dict[str, str]:
        return {**asdict(self), "verdict": self.verdict.value}


def evaluate_machine(facts: MachineFacts, kubernetes_version: str = DEFAULT_VERSION) -> list[Check]:
    """Return the results of all `kubus doctor` machine checks, in the order in which problems should be fixed."""
    if facts.system != "Linux":
        return [
            Check(
                "system",
                Verdict.MISSING,
                f"containers need Linux, but this machine runs {facts.system}",
                "use simulated nodes: `kubus up --config simulated`",
            )
        ]
    return [
        _check_kernel_version(facts),
        *(_check_capabilities(facts) if facts.root else _check_rootless_requirements(facts)),
        *_check_kernel_features(facts),
        _check_cgroups(facts) if facts.root else _check_cgroup_delegation(facts),
        _check_snapshotter(facts),
        *_check_programs(facts),
        _check_containerd_version(facts),
        *([_check_oci_runtime(facts)] if facts.root else []),  # a rootless node tests crun in its namespaces
        _check_forward_policy(facts),
        _check_ipv6(facts),
        _check_name_servers(facts),
        *_check_disk_and_memory(facts),
        *_check_file_limits(facts),
        _check_ports(facts),
        _check_cel(facts),
        _check_kubectl(facts, kubernetes_version),
    ]


def check_docker_provider(facts: MachineFacts, kubernetes_version: str) -> list[Check]:
    """Return the checks for a new cluster whose nodes are containers. They ask the daemon, as `kubus up` does."""
    from kubus.cluster.provider import daemon

    checks = [
        Check("Docker", Verdict.MISSING if problem.is_fatal else Verdict.DEGRADED, problem.cause, problem.remedy)
        for problem in daemon.find_problems()
    ]
    usable = Check("Docker", Verdict.OK, "the daemon can run the nodes as containers")
    return [*(checks or [usable]), _check_kubectl(facts, kubernetes_version)]


def check_simulation(config: ClusterConfig) -> list[Check]:
    """Name the simulated nodes of an existing cluster."""
    notice = describe_simulation(config).removesuffix(".")
    return [Check("cluster", Verdict.OK, notice[0].lower() + notice[1:])] if notice else []


def _make_check_result(
    name: str, good: bool, fine: str, bad: str, cure: str, verdict: Verdict = Verdict.MISSING
) -> Check:
    return Check(name, Verdict.OK, fine) if good else Check(name, verdict, bad, cure)


def _check_cel(facts: MachineFacts) -> Check:
    fine = "CEL rules in CRDs and admission policies can be evaluated"
    reason, _, cure = facts.expressions.rpartition(": ")
    return _make_check_result("expressions", not facts.expressions, fine, reason, cure, Verdict.DEGRADED)


def _check_kubectl(facts: MachineFacts, kubernetes_version: str) -> Check:
    if not facts.kubectl_path:
        return Check("kubectl", Verdict.DEGRADED, "not installed", kubectl.INSTALL_ADVICE)
    remedy = f"install version {kubernetes_version} from {kubectl.DOWNLOAD_URL}"
    if facts.kubectl_minor is None:
        return Check("kubectl", Verdict.DEGRADED, f"{facts.kubectl_path} does not report its version", remedy)
    warning = kubectl.version_skew_warning(facts.kubectl_minor, kubernetes_version)
    found = f"1.{facts.kubectl_minor} at {facts.kubectl_path}"
    return _make_check_result("kubectl", not warning, found, warning, remedy, Verdict.DEGRADED)


def _check_kernel_version(facts: MachineFacts) -> Check:
    shown = ".".join(map(str, facts.kernel))
    wanted = ".".join(map(str, MIN_KERNEL))
    return _make_check_result(
        "kernel",
        facts.kernel >= MIN_KERNEL,
        f"Linux {shown}",
        f"Linux {shown} is older than {wanted}",
        "upgrade to a newer Linux kernel",
        Verdict.DEGRADED,
    )


def _check_rootless_requirements(facts: MachineFacts) -> list[Check]:
    return [
        Check("root", Verdict.OK, "not running as root: containers run in a user namespace"),
        *(
            _make_check_result(each.name, each.is_met, each.description, each.description, each.advice)
            for each in prerequisites.requirements(facts.rootless)
        ),
    ]


def _check_cgroup_delegation(facts: MachineFacts) -> Check:
    return _make_check_result(
        "cgroups",
        not facts.delegation_obstacle,
        "the cpu, memory and pids controllers are delegated to this user",
        f"CPU and memory limits are not enforced, because {facts.delegation_obstacle}",
        "use cgroup v2, and set `Delegate=cpu memory pids` for systemd's user@.service"
        + ("" if facts.allows_no_cgroups else f"; or set {ALLOW_VARIABLE}=1 to run Pods without limits"),
        Verdict.DEGRADED if facts.allows_no_cgroups else Verdict.MISSING,
    )


def _check_snapshotter(facts: MachineFacts) -> Check:
    return _make_check_result(
        "snapshotter",
        facts.can_mount_overlay,
        "containers share the layers of their images",
        f"{facts.data_dir} is on overlayfs, so each container gets a full copy of its image",
        "put the data directory on a volume",
        Verdict.DEGRADED,
    )


def _check_capabilities(facts: MachineFacts) -> list[Check]:
    needed = {CAP_SYS_ADMIN: "CAP_SYS_ADMIN", CAP_NET_ADMIN: "CAP_NET_ADMIN"}
    lacking = [name for number, name in needed.items() if number not in facts.capabilities]
    return [
        Check("root", Verdict.OK, "running as root"),
        _make_check_result(
            "capabilities",
            not lacking,
            "allowed to create mounts and networks",
            f"missing {' and '.join(lacking)}: cannot create mounts or networks",
            "run Kubus directly on the host, or in a privileged container",
        ),
        _make_check_result(
            "CAP_SYS_RESOURCE",
            CAP_SYS_RESOURCE in facts.capabilities,
            "system Pods can be protected from the OOM killer",
            "Pods cannot be protected from the OOM killer: a negative oom_score_adj is raised to 0",
            "grant the capability if this machine is a container or a sandbox",
            Verdict.DEGRADED,
        ),
    ]


_FEATURE_PURPOSE = {
    "overlay": ("overlayfs", "containers have no root filesystem"),
    "veth": ("veth", "Pods have no network"),
    "bridge": ("bridge", "Pods on the same node cannot reach each other"),
    "nf_tables": ("nftables", "Services do not work"),
    "nft_fib_ipv4": ("nftables fib", "Pods have no network"),
    "br_netfilter": ("br_netfilter", "a Pod cannot reach Pods on the same node through a Service"),
}


def _check_kernel_features(facts: MachineFacts) -> list[Check]:
    checks = []
    for module in KERNEL_FEATURES:
        name, loss = _FEATURE_PURPOSE[module]
        there = facts.kernel_features.get(module, False)
        checks.append(
            _make_check_result(
                name,
                there,
                "supported by the kernel",
                f"kernel module not available: {loss}",
                f"modprobe {module}, or use a kernel that has it",
            )
        )
    checks.append(
        _make_check_result(
            "network namespaces",
            facts.network_namespaces,
            "supported by the kernel",
            "not supported by the kernel: Pods cannot be isolated",
            "use a kernel with CONFIG_NET_NS",
        )
    )
    return checks


def _check_cgroups(facts: MachineFacts) -> Check:
    if facts.is_read_only:
        reason = "/proc/sys or the cgroup file system is read-only"
        return Check("cgroups", Verdict.MISSING, reason, confinement.PRIVILEGED_ADVICE)
    if facts.cgroup_version == 0:
        return Check(
            "cgroups", Verdict.MISSING, "no cgroup file system is mounted", "mount -t cgroup2 none /sys/fs/cgroup"
        )
    lacking = sorted({"cpu", "memory", "pids"} - facts.cgroup_controllers)
    shown = f"version {facts.cgroup_version}"
    if not lacking:
        return Check("cgroups", Verdict.OK, shown)
    return Check(
        "cgroups",
        Verdict.DEGRADED,
        f"{shown} without {', '.join(lacking)}: limits on these resources have no effect",
        "enable these controllers on the kernel command line, or for this container",
    )


def _check_programs(facts: MachineFacts) -> list[Check]:
    checks = []
    for need in prerequisites_for(root=facts.root):
        version = facts.versions.get(need.name, "")
        verdict = Verdict.DEGRADED if need.optional or need.package == "busybox-static" else Verdict.MISSING
        how = installation_command([need.package], facts.package_manager)
        there = facts.programs.get(need.name, False)
        checks.append(
            _make_check_result(
                need.name, there, version or "installed", f"not installed; needed to {need.purpose}", how, verdict
            )
        )
    return checks


def _check_containerd_version(facts: MachineFacts) -> Check:
    major, minor, patch = parse_full_version(facts.versions.get("containerd", ""))
    version = major, minor
    name, wanted = "containerd version", ".".join(map(str, MIN_CONTAINERD))
    if version == (0, 0):
        return Check(name, Verdict.DEGRADED, "unknown", "check the output of `containerd --version`")
    shown = ".".join(map(str, version))
    if patch < (fixed := FIRST_PATCH_WITH_WHOLE_LOGS.get(version, 0)):
        why = f"{shown}.{patch} loses the end of a log if a container writes much just before it exits"
        return Check(name, Verdict.DEGRADED, why, f"install containerd {shown}.{fixed}, or a current release")
    return _make_check_result(
        name,
        version >= MIN_CONTAINERD,
        f"{shown} supports CRI v1",
        f"{shown} does not support CRI v1",
        f"install containerd {wanted} or newer",
    )


def _check_oci_runtime(facts: MachineFacts) -> Check:
    """Check whether crun works as the default OCI runtime."""
    return _make_check_result(
        "runtime handler",
        bool(facts.crun.program),
        facts.crun.how,
        f"using runc, which starts containers three times slower than crun: {facts.crun.fault}",
        f"check that `{handlers.CRUN}` is installed and works; runc is fully functional, only slower",
        Verdict.DEGRADED,
    )


def _check_forward_policy(facts: MachineFacts) -> Check:
    return _make_check_result(
        "forwarding",
        not facts.forward_policy_drop,
        "no firewall blocks traffic between Pods",
        "iptables' FORWARD policy is DROP, as Docker sets it; Kubus inserts an ACCEPT rule for its bridge",
        "no action needed unless another program removes that rule",
        Verdict.DEGRADED,
    )


def _check_ipv6(facts: MachineFacts) -> Check:
    if not facts.ipv6 and not facts.dual_stack:
        return Check("IPv6", Verdict.OK, "not available on this machine, and not required by the config")
    return _make_check_result(
        "IPv6",
        facts.ipv6,
        "Pods and Services can have IPv6 addresses",
        IPV6_DISABLED_MESSAGE,
        "run sysctl net.ipv6.conf.default.disable_ipv6=0, boot without ipv6.disable=1, or remove the IPv6 networks "
        "from the config",
    )


def _check_name_servers(facts: MachineFacts) -> Check:
    servers, name = ", ".join(facts.name_servers), "name servers"
    if not facts.resolver:
        return Check(name, Verdict.OK, "no upstream name servers for Pods, as set in the config")
    bad = f"{facts.resolver} lists no name servers: Pods cannot resolve external names"
    if servers:
        bad = (
            f"only the built-in DNS server lets Pods query {servers} from {facts.resolver}: inside a Pod, that address "
            "is the Pod itself"
        )
    return _make_check_result(
        name,
        bool(servers) and not is_unreachable(facts.name_servers),
        f"external names are resolved by {servers}, from {facts.resolver}",
        bad,
        "set nodes.NAME.kubelet.resolvConf to a file that lists a name server that Pods can reach",
        Verdict.DEGRADED,
    )


def _check_disk_and_memory(facts: MachineFacts) -> list[Check]:
    free, memory = facts.free_bytes / 1024**3, facts.memory_bytes / 1024**3
    return [
        _make_check_result(
            "disk",
            facts.free_bytes >= MIN_FREE_BYTES,
            f"{free:.1f} GiB free at {facts.data_dir}",
            f"only {free:.1f} GiB free at {facts.data_dir}",
            "free disk space, or choose another --data-dir",
            Verdict.DEGRADED,
        ),
        _make_check_result(
            "memory",
            facts.memory_bytes >= MIN_MEMORY_BYTES,
            f"{memory:.1f} GiB",
            f"{memory:.1f} GiB may be too little for a control plane and Pods",
            "use a larger machine, or simulated nodes",
            Verdict.DEGRADED,
        ),
        _make_check_result(
            "process limit",
            facts.process_limit < 0 or facts.process_limit >= MIN_PROCESS_LIMIT,
            "high enough",
            f"at most {facts.process_limit} processes: a few dozen Pods can reach this limit",
            "ulimit -u unlimited",
            Verdict.DEGRADED,
        ),
    ]


def _check_file_limits(facts: MachineFacts) -> list[Check]:
    used, allowed = facts.inotify_instances
    return [
        _make_check_result(
            "open files",
            facts.open_files_limit < 0 or facts.open_files_limit >= MIN_OPEN_FILES,
            "high enough",
            f"a process in a Pod can open at most {facts.open_files_limit} files",
            "raise the hard limit `nofile` in /etc/security/limits.conf, or in Docker's default-ulimits",
            Verdict.DEGRADED,
        ),
        _make_check_result(
            "inotify",
            used <= allowed * MAX_INOTIFY_SHARE,
            f"{used} of {allowed} instances are in use",
            f'{used} of {allowed} instances are in use, and further Pods can fail with "too many open files"',
            f"sysctl fs.inotify.max_user_instances={4 * allowed}",
            Verdict.DEGRADED,
        ),
    ]


def _check_ports(facts: MachineFacts) -> Check:
    taken = ", ".join(map(str, facts.ports_taken))
    return _make_check_result(
        "ports",
        not facts.ports_taken,
        "free",
        f"in use by another program: {taken}",
        "stop that program, or set apiserver.port in the config (0 selects a free port)",
    )


def table_rows(checks: Sequence[Check]) -> list[tuple[str, str, str, str]]:
    """Return a table row for each check: name, verdict, reason and fix."""
    return [(check.name, check.verdict.value, check.why, check.cure) for check in checks]


def can_run_containers(checks: Sequence[Check]) -> bool:
    return all(check.verdict is not Verdict.MISSING for check in checks)
