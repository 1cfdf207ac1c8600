"""The decisions of the provider `docker`: its containers, forwarded command lines, and what a purge selects."""

from pathlib import Path

import click
import msgspec
import pytest

from kubus.api.addresses import advertised_address, apiserver_bind
from kubus.api.config import ClusterConfig
from kubus.cli.provider import invocation, routes
from kubus.cli.provider.refusals import REFUSALS
from kubus.cli.root import ARGUMENTS_KEY, kubus
from kubus.cluster.backup.snapshot_restore import RestoreError
from kubus.cluster.keys.machine_bundle import parse_bundle
from kubus.cluster.provider import bundles, container_layer, layout, record, resources, snapshots
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.up.plan import validated_cluster
from kubus.kind import schema, translation
from kubus.runtime.config import LoadedConfig
from kubus.runtime.system import deletion
from tests.containers.e2e.cluster_kinds import limits_of
from tests.kubus.provider_records import CLUSTER_ID, builtin, planned
from tests.support.advice import commands_in


def of_kind(*roles: str) -> ClusterConfig:
    cluster = schema.KindConfig("Cluster", "kind.x-k8s.io/v1alpha4", nodes=[schema.Node(role=role) for role in roles])
    return translation.translate(cluster, "", "", {}).loaded.value


@pytest.mark.parametrize(
    ("make_config", "groups", "api"),
    [
        (lambda: builtin("single"), ["m1", "w1"], "m1"),
        (lambda: builtin("single", 2), ["m1", "w1", "w2"], "m1"),
        (lambda: builtin("ha"), ["m1", "m2", "m3", "w1", "w2"], "w1"),
        (lambda: of_kind("worker", "control-plane"), ["m1 kind-control-plane", "kind-worker"], "kind-control-plane"),
        (
            lambda: of_kind("control-plane", "control-plane"),
            ["m1 kind-control-plane", "m2 kind-control-plane2"],
            "kind-control-plane",
        ),
    ],
)
def test_a_config_becomes_valid_machines_with_a_proxy_each_and_one_published_api(make_config, groups, api):
    recorded = planned(make_config())
    assert [" ".join(machine.nodes) for machine in recorded.machines] == groups
    assert [each.name for each in recorded.machines for port in each.ports if port.host_port == 7000] == [api]
    assert all(machine.has_role("proxy") for machine in recorded.machines)
    inside = validated_cluster(LoadedConfig(layout.config_for_containers(recorded), "inside"), Path()).value
    assert len({node.address for node in inside.nodes.values()}) == len(groups)


@pytest.mark.parametrize(
    ("change", "key"),
    [
        ({"apiserver": {"audit": {"policy_file": "/etc/policy.yaml"}}}, "apiserver.audit.policy_file"),
        ({"apiserver": {"audit": {"log_file": "/var/log/audit.log"}}}, "apiserver.audit.log_file"),
        ({"pools": {"web": {"node": {"roles": ["kubelet"]}}}}, "pools"),
        ({"state": {"etcd": {}}}, "state"),
        ({"snapshots": {"enabled": True}}, "snapshots"),
        ({"nodes": {"w1": {"runtime": "docker"}}}, "nodes.w1.runtime"),
        ({"nodes": {"w1": {"address": "10.0.0.1"}}}, "nodes.*.address"),
    ],
)
def test_settings_that_cannot_work_in_containers_are_named(change, key):
    config = msgspec.convert({"nodes": {}, "manifests": ["/app.yaml"]} | change, ClusterConfig)
    assert [line.partition(":")[0] for line in layout.unsupported_settings(config, Path("/data"))] == [key]


def test_a_volume_has_the_identity_and_its_path_may_contain_a_comma():
    recorded = planned(builtin("single"), "/a,b")
    (mount,) = (word for word in resources.container_options(recorded, recorded.machines[0]) if "--mount" in word)
    assert ',"target=/a,b",' in mount and f"volume-label=dev.kubus.cluster={CLUSTER_ID}" in mount


def test_each_bundle_has_only_its_own_secrets_and_the_host_keeps_no_key_file(tmp_path):
    recorded = planned(builtin("ha"))
    found = {name: parse_bundle(text.encode()) for name, text in bundles.generate_bundles(recorded, tmp_path).items()}
    assert [name for name, bundle in found.items() if "ca.key" in bundle.files] == ["m1", "m2", "m3"]
    assert len({bundle.files["ca.crt"] for bundle in found.values()}) == 1
    for name, bundle in found.items():
        assert {actor.partition("@")[2] for actor in bundle.keys.secret} == {name}
        assert bundle.keys.public == found["m1"].keys.public and bundle.config == layout.config_for_containers(recorded)
    assert list(tmp_path.glob("*/*")) == []


def test_a_snapshot_file_holds_every_machine_and_a_damaged_one_is_refused(tmp_path):
    recorded, file = planned(builtin("single")), tmp_path / "saved"
    parts = {name: tmp_path / name for name in ("m1", "w1")}
    for name, path in parts.items():
        path.write_text(name)
    snapshots.pack(file, recorded, parts, {"w2:/data": "removed"})
    with snapshots.unpacked(file) as found:
        assert (found.record, found.left_out) == (recorded, {"w2:/data": "removed"})
        assert {name: path.read_text() for name, path in found.files.items()} == {"m1": "m1", "w1": "w1"}

    snapshots.pack(file, recorded, {"m1": parts["m1"]}, {})
    with pytest.raises(RestoreError, match=r"it lacks w1\.snapshot"), snapshots.unpacked(file):
        pass
    recorded.machines[1].name = "../w1"
    snapshots.pack(file, recorded, {"m1": parts["m1"], "../w1": parts["w1"]}, {})
    with pytest.raises(RestoreError, match="not a valid snapshot"), snapshots.unpacked(file):
        pass


def test_only_the_users_changes_to_a_container_are_copied():
    recorded = planned(msgspec.structs.replace(builtin("single"), manifests=["/site/app.yaml"]), "/home/me/kubus")
    generated = (
        "A /etc/containerd/certs.d,C /etc/containerd,C /etc,A /etc/kubernetes,A /etc/kubernetes/admin.conf,C /home,"
        "A /home/me,A /home/me/kubus,A /host,A /host/site,A /host/site/app.yaml,A /opt/containerd,A /var/log/pods/a,"
        "A /opt/containerd/bin,A /usr/lib/modules,A /var/lib/cni,A /var/lib/cni/results,A /var/lib/kubelet,"
        "A /var/tmp/kubus-0123abcd,A /var/tmp/kubus-0123abcd/pid,A /usr/lib/python3/__pycache__,D /etc/issue"
    )
    assert container_layer.user_changes(generated.split(","), recorded) == ([], [])

    added = ["/data", "/etc/kubernetes/own", "/home/me/db", "/host/db", "/opt/containerd/bin/shim", "/var/tmp/kubus-db"]
    diff = [*generated.split(","), *(f"A {path}" for path in added), "A /data/two", "lines", "C /etc/motd"]
    assert container_layer.user_changes(diff, recorded) == (list(map(Path, added)), [Path("/etc/motd")])


def test_a_copied_file_never_hides_the_programs_of_a_node_and_no_mount_hides_it():
    covered = ["/usr/bin/tool", "/etc/ssl/certs/own.pem", "/opt/kubus/lib/package", "/etc/cni/net.d/own.conf"]
    own = ["/usr/share/nginx", "/usr/src/app", "/usr/local/bin/tool", "/var/log/app", "/opt/data"]
    assert [path for path in (*covered, *own) if container_layer.is_covered_in_node(Path(path))] == covered


def test_a_new_node_gets_only_the_last_volume_of_its_own_name():
    recorded = planned(builtin("single"))
    volumes = [f"{recorded.network}-{name}" for name in ("w-9", "w-10", "w-2-11", "w2-12")]
    assert [recorded.kept_number(name, volumes) for name in ("w", "w-2", "w3")] == [10, 11, None]


def test_pods_get_the_containers_address_although_the_api_server_listens_on_all():
    inside = layout.config_for_containers(planned(builtin("single")))
    assert apiserver_bind(inside, "m1").host == "0.0.0.0"
    assert advertised_address(inside, "m1", apiserver_bind(inside, "m1")) == ("172.30.0.2", 6443)


class Files:
    def share(self, typed: str) -> str:
        return f"<{typed}>"


@pytest.mark.parametrize(
    ("typed", "forwarded"),
    [
        ("logs --name a state -f --tail 3", "logs --follow --tail=3 -- state"),
        ("status --data-dir=elsewhere", "status --"),
        ("image build . . --no-restart -o out", "image build --output=<out> --no-restart -- <.> ."),
        ("image load -- -x", "image import -- <-x>"),
        ("chaos --actor a --actor b -f x", "chaos --actor=a --actor=b --filename=<x> --"),
        ("shell --node w1 ls --name -l", "shell --node=w1 -- ls --name -l"),
        ("trace --off", "trace --off --"),
    ],
)
def test_a_forwarded_command_line_keeps_everything_except_the_cluster_and_shares_its_paths(typed, forwarded):
    context, words = click.Context(kubus), typed.split()
    context.meta[ARGUMENTS_KEY] = list(words)
    while isinstance(context.command, click.Group):
        command = context.command.get_command(context, words.pop(0))
        context = click.Context(command, context, **command.context_settings)
    name, values = invocation.command_name(context), invocation.typed_values(context)
    assert " ".join(invocation.command_line(name, context.command, values, Files())) == forwarded


def commands_for_a_cluster(group: click.Group, prefix: str = "") -> dict[str, click.Command]:
    found, context = {}, click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            found |= commands_for_a_cluster(command, f"{prefix}{name} ")
        elif "data_dir" in [parameter.name for parameter in command.params]:
            found[prefix + name] = command
    return found


def test_each_command_runs_somewhere_or_is_refused():
    available = [name for name in commands_for_a_cluster(kubus) if not {name, name.split()[0]} & REFUSALS.keys()]
    assert sorted(available) == sorted([*routes.ROUTES, *routes.ON_HOST])


@pytest.mark.parametrize("refused", REFUSALS)
def test_the_manual_lists_each_refusal_with_its_advice(refused: str):
    rows = [row for row in limits_of("docker") for line in row.refused if set(refused.split()) <= set(line.split())]
    assert [row.alternatives for row in rows] == [commands_in(REFUSALS[refused])]


@pytest.mark.parametrize("cluster_id", ["", "ab", f"{CLUSTER_ID}\n"])
def test_nothing_is_removed_without_a_whole_identity(cluster_id):
    with pytest.raises(deletion.NotOwnedError):
        deletion.remove_docker_objects(pytest.fail, "volume", cluster_id)


def test_a_moved_data_directory_keeps_its_containers_and_a_copy_gets_none(tmp_path):
    original, other = tmp_path / "original", tmp_path / "other"
    for directory in (original, other):
        directory.mkdir()
        record.save(directory, planned(builtin("single"), str(original)))
    with pytest.raises(ProviderError, match="is a copy"):
        record.load(other)
    original.rename(tmp_path / "moved")
    assert record.load(tmp_path / "moved").cluster_id == CLUSTER_ID


@pytest.mark.parametrize("verb", ["clear", "limit"])
def test_an_empty_variable_does_not_select_the_default_image_cache(monkeypatch, capsys, verb):
    monkeypatch.setenv("KUBUS_IMAGE_CACHE", "")
    with pytest.raises(SystemExit, match="2"):
        routes.ROUTES[f"image cache {verb}"](None)
    assert "is empty" in capsys.readouterr().err
