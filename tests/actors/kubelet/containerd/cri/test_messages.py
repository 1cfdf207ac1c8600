"""The kubelet's records to CRI messages and back; containerd's errors and events in the kubelet's words."""

from dataclasses import replace

import pytest
from google.protobuf.any_pb2 import Any

from kubus.actors.kubelet.containerd.cri import replies, requests
from kubus.actors.kubelet.runtime.runtime import (
    CONTAINER_NAME_LABEL,
    POD_NAME_LABEL,
    POD_NAMESPACE_LABEL,
    POD_UID_LABEL,
    ContainerSecurity,
    ContainerSpec,
    ContainerState,
    Dns,
    EventKind,
    HandlerFeatures,
    ImagePullError,
    Mount,
    NamespaceMode,
    NotInRuntimeError,
    PortMapping,
    Propagation,
    Resources,
    RuntimeEvent,
    RuntimeFeatures,
    RuntimeRejectedError,
    RuntimeUnreachableError,
    SandboxSpec,
    Seccomp,
)
from kubus.containerd import errors
from kubus.containerd.handlers import choose_userns_handler
from kubus.containerd.image_store import parse_image
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.proto import events_pb2, task_events_pb2
from kubus.node.images import pull_errors

LABELS = {POD_NAME_LABEL: "web", POD_NAMESPACE_LABEL: "shop", POD_UID_LABEL: "u1"}
SANDBOX = SandboxSpec(
    pod_name="web", pod_namespace="shop", pod_uid="u1", attempt=2, hostname="web", log_directory="/logs",
    qos_class="Burstable", dns=Dns(("10.96.0.10",), ("shop.svc.cluster.local",), ("ndots:5",)),
    port_mappings=(PortMapping("UDP", 53, 5353, "127.0.0.1"),), labels=LABELS, annotations={"a": "b"},
    pid=NamespaceMode.NODE, sysctls={"net.core.somaxconn": "1024"},
)  # fmt: skip
PAUSE = Seccomp("Localhost", "/pause.json")


def container(**changes) -> ContainerSpec:
    fields = {"name": "nginx", "attempt": 1, "image": "nginx:1", "image_id": "sha256:1"} | changes
    return ContainerSpec(**fields)


def test_a_sandbox_config_has_the_pods_settings():
    config = requests.sandbox_config(SANDBOX, "/kubus/podu1", PAUSE)
    assert (config.metadata.name, config.metadata.uid, config.metadata.attempt) == ("web", "u1", 2)
    assert config.linux.cgroup_parent == "/kubus/podu1"
    assert list(config.dns_config.options) == ["ndots:5"]
    assert config.port_mappings[0].protocol == cri.UDP
    assert dict(config.linux.sysctls) == {"net.core.somaxconn": "1024"}
    options = config.linux.security_context.namespace_options
    assert (options.network, options.pid, options.ipc) == (cri.POD, cri.NODE, cri.POD)
    assert requests.port_mappings(config) == list(SANDBOX.port_mappings)
    assert config.linux.security_context.seccomp.localhost_ref == "/pause.json"


def test_a_sandbox_has_the_seccomp_profile_that_its_spec_names():
    spec = replace(SANDBOX, security=ContainerSecurity(seccomp=Seccomp("RuntimeDefault")))
    made = requests.sandbox_config(spec, "", PAUSE).linux.security_context.seccomp
    assert made.profile_type == cri.SecurityProfile.RuntimeDefault


def test_privileged_container_can_join_an_unprivileged_sandbox():
    sandbox = requests.sandbox_config(SANDBOX, "", PAUSE)
    privileged = container(security=ContainerSecurity(privileged=True))
    assert requests.sandbox_config_for_container(privileged, sandbox).linux.security_context.privileged
    assert not sandbox.linux.security_context.privileged
    assert requests.sandbox_config_for_container(container(), sandbox) is sandbox


def test_container_inherits_sandbox_namespaces():
    sandbox = requests.sandbox_config(SANDBOX, "/kubus/podu1", PAUSE)
    config = requests.container_config(container(), sandbox)
    assert config.linux.security_context.namespace_options == sandbox.linux.security_context.namespace_options
    assert config.image.image == "sha256:1"
    assert config.image.annotations[requests.REQUESTED_IMAGE_ANNOTATION] == "nginx:1"


def test_a_security_context_is_sent_to_the_runtime():
    security = ContainerSecurity(
        run_as_user=0, run_as_group=7, supplemental_groups=(8, 9), readonly_rootfs=True, no_new_privileges=True,
        add_capabilities=("NET_ADMIN",), drop_capabilities=("ALL",), seccomp=Seccomp("Localhost", "/p.json"),
    )  # fmt: skip
    sandbox = requests.sandbox_config(SANDBOX, "", PAUSE)
    made = requests.container_config(container(security=security), sandbox).linux.security_context
    assert made.HasField("run_as_user")  # 0 means root, not the image's default user
    assert made.run_as_user.value == 0
    assert made.run_as_group.value == 7
    assert list(made.supplemental_groups) == [8, 9]
    assert made.readonly_rootfs
    assert made.no_new_privs
    assert list(made.capabilities.drop_capabilities) == ["ALL"]
    assert made.seccomp.profile_type == cri.SecurityProfile.Localhost
    assert made.seccomp.localhost_ref == "/p.json"
    assert "/proc/kcore" in made.masked_paths
    assert not made.HasField("apparmor")


def test_without_a_user_the_image_decides_and_seccomp_is_unconfined():
    made = requests.container_config(container(), requests.sandbox_config(SANDBOX, "", PAUSE)).linux.security_context
    assert not made.HasField("run_as_user")
    assert made.seccomp.profile_type == cri.SecurityProfile.Unconfined


def test_a_privileged_container_sees_all_of_proc():
    security = ContainerSecurity(privileged=True)
    sandbox = requests.sandbox_config(SANDBOX, "", PAUSE)
    made = requests.container_config(container(security=security), sandbox).linux.security_context
    assert (list(made.masked_paths), list(made.readonly_paths)) == ([], [])


def test_mounts_env_and_resources():
    spec = container(
        env=(("A", "1"), ("B", "")),
        mounts=(Mount("/h", "/c", readonly=True, propagation=Propagation.BIDIRECTIONAL),),
        resources=Resources(cpu_shares=512, cpu_quota_us=50_000, memory_limit_bytes=64, hugepage_limits={"2MB": 8}),
    )
    config = requests.container_config(spec, requests.sandbox_config(SANDBOX, "", PAUSE))
    assert [(item.key, item.value) for item in config.envs] == [("A", "1"), ("B", "")]
    mount = config.mounts[0]
    assert (mount.host_path, mount.container_path, mount.readonly) == ("/h", "/c", True)
    assert mount.propagation == cri.PROPAGATION_BIDIRECTIONAL
    resources = config.linux.resources
    assert (resources.cpu_shares, resources.cpu_quota, resources.cpu_period) == (512, 50_000, 100_000)
    assert resources.memory_swap_limit_in_bytes == resources.memory_limit_in_bytes == 64
    assert resources.hugepage_limits[0].page_size == "2MB"


def test_no_quota_means_no_period():
    assert requests.linux_resources(Resources()).cpu_period == 0


@pytest.mark.parametrize(("duration_s", "whole"), [(0, 0), (0.1, 1), (30, 30), (30.2, 31), (-1, 0)])
def test_grace_period_is_rounded_up(duration_s, whole):
    assert requests.round_up_to_seconds(duration_s) == whole


def test_container_reports_the_image_name_from_the_pod_spec():
    message = cri.Container(
        id="c1", pod_sandbox_id="s1", metadata=cri.ContainerMetadata(name="nginx", attempt=3),
        image=cri.ImageSpec(image="sha256:1", annotations={requests.REQUESTED_IMAGE_ANNOTATION: "nginx:1"}),
        image_ref="sha256:1", state=cri.CONTAINER_RUNNING, labels={**LABELS, CONTAINER_NAME_LABEL: "nginx"},
    )  # fmt: skip
    found = replies.parse_container(message)
    assert (found.image, found.image_id, found.state) == ("nginx:1", "sha256:1", ContainerState.RUNNING)
    assert (found.pod_uid, found.pod_namespace, found.attempt) == ("u1", "shop", 3)


def test_unrecognized_container_state_is_unknown():
    assert replies.parse_container(cri.Container(state=17)).state is ContainerState.UNKNOWN


def test_host_network_sandbox_has_no_pod_ip():
    message = cri.PodSandboxStatus(id="s", network=cri.PodSandboxNetworkStatus(ip="10.0.0.1"))
    assert replies.parse_sandbox_status(message).ips == ("10.0.0.1",)
    message.linux.namespaces.options.network = cri.NODE
    assert replies.parse_sandbox_status(message).ips == ()
    assert replies.parse_sandbox_status(message).host_network


def test_an_images_user_is_a_number_or_a_name():
    assert parse_image(cri.Image(uid=cri.Int64Value(value=0))).user == "0"
    assert parse_image(cri.Image(username="nobody")).user == "nobody"
    assert parse_image(cri.Image()).user == ""


def test_runtime_status_includes_the_reason_for_not_ready():
    conditions = [
        cri.RuntimeCondition(type="RuntimeReady", status=True),
        cri.RuntimeCondition(type="NetworkReady", status=False, reason="NetworkPluginNotReady", message="no config"),
    ]
    found = replies.parse_runtime_status(cri.RuntimeStatus(conditions=conditions))
    assert (found.runtime_ready, found.network_ready) == (True, False)
    assert found.message == "NetworkReady: NetworkPluginNotReady: no config"


def event(kind: str, message) -> events_pb2.Envelope:
    return events_pb2.Envelope(event=Any(type_url=kind, value=message.SerializeToString()))


@pytest.mark.parametrize("prefix", ["", "type.googleapis.com/"])
def test_containerd_events_become_runtime_events(prefix):
    def read(name, message):
        return replies.parse_runtime_event(event(f"{prefix}containerd.events.{name}", message))

    exited = task_events_pb2.TaskExit(container_id="c", id="c", exit_status=3)
    assert read("TaskExit", exited) == RuntimeEvent(EventKind.EXITED, "c", 3)
    assert read("TaskOOM", task_events_pb2.TaskOOM(container_id="c")) == RuntimeEvent(EventKind.OOM, "c")
    assert read("TaskStart", task_events_pb2.TaskStart(container_id="c")) == RuntimeEvent(EventKind.STARTED, "c")
    assert read("ContainerDelete", task_events_pb2.ContainerDelete(id="c")) == RuntimeEvent(EventKind.REMOVED, "c")
    assert read("TaskPaused", task_events_pb2.TaskStart()) is None


def test_exec_exit_is_not_a_container_exit():
    exited = task_events_pb2.TaskExit(container_id="c", id="exec-1")
    assert replies.parse_runtime_event(event("containerd.events.TaskExit", exited)) is None


def test_malformed_event_is_ignored():
    broken = events_pb2.Envelope(event=Any(type_url="containerd.events.TaskExit", value=b"\xff\xff"))
    assert replies.parse_runtime_event(broken) is None


@pytest.mark.parametrize(
    ("code", "details", "kind"),
    [
        ("NOT_FOUND", "an error occurred when try to find sandbox: not found", NotInRuntimeError),
        ("UNAVAILABLE", "failed to connect to all addresses; last error: refused", RuntimeUnreachableError),
        ("DEADLINE_EXCEEDED", "Deadline Exceeded", RuntimeUnreachableError),
        ("UNKNOWN", "server is not initialized yet", RuntimeUnreachableError),
        ("UNIMPLEMENTED", "unknown service runtime.v1.RuntimeService", RuntimeUnreachableError),
        ("UNKNOWN", "failed to create containerd task: no such file", RuntimeRejectedError),
        ("INVALID_ARGUMENT", "no", RuntimeRejectedError),
    ],
)  # fmt: skip
def test_grpc_codes_become_runtime_faults(code, details, kind):
    assert type(errors.error_from_grpc_status(code, details)) is kind


def test_connection_refused_error_is_shortened():
    fault = errors.error_from_grpc_status(
        "UNAVAILABLE", "failed to connect to all addresses; last error: x error: Connection refused"
    )
    assert str(fault) == "containerd is unreachable: Connection refused"


PULL = 'failed to pull and unpack image "r.example/x:1": failed to resolve reference "r.example/x:1": '


@pytest.mark.parametrize(
    ("details", "kind"),
    [
        (PULL + "r.example/x:1: not found", pull_errors.ImageNotFoundError),
        (
            PULL + "failed to do request: Head: dial tcp: lookup r.example: no such host",
            pull_errors.RegistryUnreachableError,
        ),
        (PULL + "failed to do request: dial tcp 1.2.3.4:443: i/o timeout", pull_errors.RegistryUnreachableError),
        (PULL + "failed to authorize: failed to fetch token: 401 Unauthorized", pull_errors.PullUnauthorizedError),
        (PULL + "failed to authorize: failed to fetch token: 403 Forbidden", pull_errors.PullUnauthorizedError),
        (PULL + "failed to authorize: failed to fetch token: 429 Too Many Requests", ImagePullError),
        (PULL + "failed to authorize: failed to fetch token: connection refused", pull_errors.RegistryUnreachableError),
        (PULL + "pull access denied: insufficient_scope: authorization failed", pull_errors.PullUnauthorizedError),
        (PULL + "unexpected status: 403 Forbidden: forbidden", pull_errors.PullUnauthorizedError),
        ('failed to parse image reference ":::": invalid reference format', pull_errors.InvalidImageNameError),
        (PULL + "no match for platform in manifest: not found", pull_errors.ImageNotFoundError),
        ("something new", ImagePullError),
    ],
)
def test_pull_errors_are_classified_by_cause(details, kind):
    fault = pull_errors.classify_pull_error("r.example/x:1", RuntimeRejectedError(details))
    assert type(fault) is kind
    assert "r.example/x:1" in str(fault)
    assert details in str(fault)


def test_pull_while_containerd_is_down_is_not_an_image_error():
    fault = RuntimeUnreachableError("away")
    assert pull_errors.classify_pull_error("x", fault) is fault


def test_missing_local_image_error_suggests_import():
    fault = pull_errors.classify_pull_error("kubus.local/x:1", RuntimeRejectedError("lookup kubus.local: no such host"))
    assert type(fault) is pull_errors.ImageNotFoundError
    assert "kubus image import" in str(fault)


def test_exec_timeout_is_recognized():
    assert errors.is_exec_timeout("failed to exec in container: timeout 1s exceeded: context deadline exceeded")
    assert not errors.is_exec_timeout("no such file or directory")


def test_name_conflict_error_yields_the_sandbox_id():
    message = 'failed to reserve sandbox name "p_ns_u1_0": name "p_ns_u1_0" is reserved for "0cd30135767e"'
    assert errors.conflicting_sandbox_id(message) == "0cd30135767e"
    assert errors.conflicting_sandbox_id("failed to set up the sandbox's network") == ""


@pytest.mark.parametrize(
    ("message", "state"),
    [
        (
            "failed to create containerd task: failed to create shim task: context canceled: unknown",
            ContainerState.CREATED,
        ),
        ('failed to start containerd task "x": context canceled: unknown', ContainerState.EXITED),
        ("failed to create containerd task: exec: no such file", ContainerState.EXITED),
    ],
)
def test_start_cancelled_before_task_creation_counts_as_never_ran(message, state):
    """Found by killing kubelets: a pod that never restarts had failed without having run."""
    ended = cri.ContainerStatus(
        id="c1", state=cri.CONTAINER_EXITED, reason="StartError", exit_code=128, message=message, created_at=5
    )
    assert replies.parse_container_status(ended, "s1").container.state is state


def test_user_namespace_pod_gets_id_mappings():
    """Its containers join them, and see the files of its volumes as their own root's."""
    sandbox = requests.sandbox_config(replace(SANDBOX, first_host_id=131072, pid=NamespaceMode.CONTAINER), "/x", PAUSE)
    own = [(item.host_id, item.container_id, item.length) for item in requests_users(sandbox).uids]
    assert own == [(131072, 0, 65536)]
    assert requests_users(sandbox).gids == requests_users(sandbox).uids
    mounted = container(mounts=[Mount("/a", "/b")], target_id="t")
    made = requests.container_config(mounted, sandbox)
    assert made.linux.security_context.namespace_options.userns_options == requests_users(sandbox)
    assert made.mounts[0].uidMappings == made.mounts[0].gidMappings == requests_users(sandbox).uids
    plain = requests.sandbox_config(SANDBOX, "/x", PAUSE)
    assert not plain.linux.security_context.namespace_options.HasField("userns_options")
    assert not requests.container_config(mounted, plain).mounts[0].uidMappings


def requests_users(sandbox):
    return sandbox.linux.security_context.namespace_options.userns_options


def test_strict_supplemental_groups_policy_is_passed_on():
    strict = ContainerSecurity(supplemental_groups=[7], strict_groups=True)
    sandbox = requests.sandbox_config(replace(SANDBOX, security=strict), "/x", PAUSE)
    made = requests.container_config(container(security=strict), sandbox)
    for context in (sandbox.linux.security_context, made.linux.security_context):
        assert (context.supplemental_groups_policy, context.supplemental_groups) == (cri.Strict, [7])
    merged = requests.container_config(container(), sandbox)
    assert merged.linux.security_context.supplemental_groups_policy == cri.Merge


def test_runtime_features_are_parsed():
    able = cri.RuntimeHandlerFeatures(user_namespaces=True)
    response = cri.StatusResponse(
        runtime_handlers=[cri.RuntimeHandler(name="runc", features=able), cri.RuntimeHandler(name="old")],
        features=cri.RuntimeFeatures(supplemental_groups_policy=True),
    )
    found = replies.parse_runtime_features(response)
    assert found == RuntimeFeatures(True, {"runc": HandlerFeatures(False, True), "old": HandlerFeatures()})
    assert replies.parse_runtime_features(cri.StatusResponse()) == RuntimeFeatures(), "as containerd 1 does"
    assert choose_userns_handler("old", "", found.handlers) == "runc"
    for wanted, features, why in (("old", found.handlers, 'RuntimeClass handler "old"'), ("", {}, "runtime")):
        with pytest.raises(RuntimeRejectedError, match=f"hostUsers: false`, {why} does not support user namespaces"):
            choose_userns_handler("old", wanted, features)
