"""Whatever cannot be recreated comes back after a save, a purge and a restore, or both commands name it."""

import json
import os
import random
import re
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from msgspec import inspect

from kubus.actors.state.snapshots import archive
from kubus.actors.state.snapshots.offline import read_stopped_member
from kubus.api.config import ClusterConfig
from kubus.api.machine.config_files import named_files
from kubus.api.machine.state_inventory import CONFIG_KEYS, ENCRYPTION_KEYS, UNDECLARED, FileKey, Use, classify
from kubus.cluster.backup import saved_files, verification
from kubus.cluster.backup.restore_transaction import RestoreTransaction
from kubus.cluster.up.records import running_config
from kubus.runtime import cluster_time
from tests.kubus.cluster.backup.snapshots import SECRET, SECRET_KEY, configure, encrypted_secret, key_file, rewrite
from tests.support.seeds import tiered

pytestmark = pytest.mark.processes

# Every other key that accepts text must be declared in CONFIG_KEYS. The keys of a pool's node are those of any node.
NOT_FILES = {
    "": "name balancer.bind controllers.disabled.* proxy.healthz_bind_address ingress_classes.* kubernetes_version",
    "apiserver.": "bind extra_names.* authentication.config.* audit.policy.* service_account_issuer api_audiences.*",
    "apiserver.oidc.": "issuer_url client_id username_claim username_prefix groups_claim groups_prefix "
    "required_claims.* signing_algs.*",
    "kind_": "name",
    "dns.": "address upstreamNameservers.* stubDomains.*.*",
    "load_balancer.": "addresses.* class",
    "network.": "pod_cidr service_cidr node_ports node_port_addresses.* domain bridge node_cidr",
    "nodes.*.": "roles.* actors.* labels.* taints.*.* address capacity.* mounts.*.node_path port_mappings.*.address",
    "nodes.*.kubelet.": "eviction_hard.* eviction_soft.* eviction_minimum_reclaim.* system_reserved.* clusterDNS.* "
    "preloaded_images_verification_allowlist.* allowed_unsafe_sysctls.* clusterDomain container_log_max_size "
    "container_runtime_endpoint",  # a socket that Kubus creates inside the node
    "original.": "addresses.* ports.*",
    "registries.*.": "mirrors.* username",
    "registry_proxy.": "url no_proxy.* username",
    "scheduler.": "plugins.* config.* config_file",  # loading a config replaces the file with its content
    "state.": "initial_members.* etcd.bind endpoints.*",
}
MAPPINGS = {"nodes": "m1", "pools": "spare", "registries": "registry.example"}  # every other `*` is a list


def text_keys(schema: inspect.Type, key: str = "") -> Iterator[str]:
    match schema:
        case inspect.StructType():
            for field in schema.fields:
                yield from text_keys(field.type, f"{key}.{field.encode_name}")
        case inspect.UnionType():
            for alternative in schema.types:
                yield from text_keys(alternative, key)
        case inspect.DictType(value_type=item) | inspect.CollectionType(item_type=item):
            yield from text_keys(item, f"{key}.*")
        case inspect.StrType() | inspect.AnyType() | inspect.CustomType():
            yield key[1:]


def test_every_config_key_that_accepts_text_is_declared_or_names_no_file():
    others = {prefix + key for prefix, keys in NOT_FILES.items() for key in keys.split()}
    others |= {key.replace("nodes.*.", "pools.*.node.") for key in others}
    declared = {re.sub(r"(?<=\.config\.).*|0$", "*", declaration.key) for declaration in CONFIG_KEYS}
    assert set(text_keys(inspect.type_info(ClusterConfig))) - others == declared


@pytest.mark.parametrize(
    ("path", "is_recreatable"),
    [
        ("pki/bus/state@m1.key", False),
        ("logs/kubelet@w1.log", True),
        ("logs/audit.log", False),
        ("actors/orders@w1/queue", False),
        ("nodes/w1/containerd/state", True),
        ("nodes/w1/containerd/root/blobs", False),
        ("snapshots.json.81.new", True),
    ],
)
def test_the_most_specific_declaration_applies(path, is_recreatable):
    assert classify(path) is not UNDECLARED and classify(path).is_recreatable == is_recreatable


@pytest.mark.parametrize("path", ["notes", "notes.new", "nodes/w1/notes", "actors/kubelet@w1/notes", "admin/notes"])
def test_an_unknown_path_is_not_recreatable(path):
    assert classify(path) is UNDECLARED and not UNDECLARED.is_recreatable


def set_key(document: dict, key: str, value: str) -> None:
    parts = key.split(".")
    steps = [MAPPINGS.get(parts[at - 1], 0) if part in "*0" else part for at, part in enumerate(parts)]
    for step, following in zip(steps, [*steps[1:], None], strict=True):
        child = value if following is None else [] if following == 0 else {}
        if step == 0 and not document:
            document.append(child)
        document = document[0] if step == 0 else document.setdefault(step, child)


class GeneratedFiles:
    """Creates a file for each declared key, inside or outside the data directory, by an absolute or relative path."""

    def __init__(self, seed: int, data_dir: Path):
        self.random, self.data_dir = random.Random(seed), data_dir
        self.uses: dict[Path, Use] = {}

    def add(self, document: dict, declaration: FileKey, base: Path) -> None:
        place = self.random.choice([".", "etc/deep", "pki", "nodes/m1", "../outside"])
        path = (self.data_dir / place / f"file-{len(self.uses)}.yaml").resolve()
        set_key(document, declaration.key, self.random.choice([str(path), f"./{os.path.relpath(path, base)}"]))
        self.uses[path] = declaration.use
        if declaration.use in (Use.SOCKET, Use.OUTPUT):
            return
        content = {"value": self.random.random()}
        for further in declaration.names if declaration is not ENCRYPTION_KEYS else ():
            self.add(content, further, path.parent if further.is_relative_to_document else self.data_dir)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(key_file() if declaration is ENCRYPTION_KEYS else json.dumps(content))
        path.chmod(self.random.choice([0o600, 0o644, 0o755]))


def stored_objects(data_dir: Path) -> list:
    return read_stopped_member(data_dir / "actors/state@m1").machine.store.current_key_values()


@pytest.mark.parametrize("seed", tiered(range(60)))
def test_save_purge_and_restore_give_back_everything_or_name_it(stopped, kubus, seed):
    data_dir = stopped(objects=[encrypted_secret()])
    config = {
        "nodes": {"m1": {"roles": ["state", "apiserver"], "actors": {"orders": "shop:Orders"}}},
        "apiserver": {"oidc": {"issuer_url": "https://id.example", "client_id": "kubus"}},
        "registry_proxy": {"url": "http://proxy.example"},
    }
    for node in ("nodes.*", "pools.*.node"):
        set_key(config, f"{node}.mounts.*.node_path", "/data")
    generated = GeneratedFiles(seed, data_dir)
    for declaration in CONFIG_KEYS:
        generated.add(config, declaration, data_dir)
    configure(data_dir, **config)
    assert {file.path for file in named_files(running_config(data_dir), data_dir)} == set(generated.uses)
    files = {path: (path.read_bytes(), path.stat().st_mode) for path in generated.uses if path.exists()}
    unsaved = ["notes", "etc/deep/notes", "actors/orders@m1/queue", "logs/audit.log"]
    for name in unsaved:
        (data_dir / name).parent.mkdir(parents=True, exist_ok=True)
        (data_dir / name).write_text("mine")
    objects = stored_objects(data_dir)

    saved = kubus("snapshot save file --volumes")
    kubus("down --purge --yes")
    assert not any(path.exists() for path in (*files, data_dir / "pki") if path.is_relative_to(data_dir))
    restored = kubus("snapshot restore file")

    assert "Warning" not in restored
    assert {path: (path.read_bytes(), path.stat().st_mode) for path in files} == files
    outside = {str(path) for path in files if not path.is_relative_to(data_dir) and generated.uses[path] != Use.COPIED}
    for output in (saved, restored):
        named = set(re.findall(r"^  (\S+)  \(", output, re.MULTILINE))
        assert outside <= named and all(any(map(Path(path).is_relative_to, named)) for path in unsaved)
    assert stored_objects(data_dir) == objects
    assert json.loads(verification.verify(Path("file")).objects[SECRET_KEY])["data"] == SECRET["data"]
    assert (data_dir / "volumes/pv-m1/rows").read_text() == "x" * 2500


def test_a_restore_into_another_directory_uses_no_file_of_the_original(stopped, kubus, tmp_path):
    source, target = stopped(), tmp_path / "deeper" / "target"
    (source / "addons/empty").mkdir(parents=True)
    (source / "security.yaml").write_text("{}")
    (source / "admission.yaml").write_text(f"plugins: [path: {source}/security.yaml]")
    (source / cluster_time.OFFSET_FILE).write_text("3600.0")
    (tmp_path / "policy.yaml").write_text("saved")
    audit = {"policy_file": "../policy.yaml", "log_file": f"{source}/audit/log"}
    apiserver = {"admission": {"config_file": f"{source}/admission.yaml"}, "audit": audit}
    configure(source, apiserver=apiserver, manifests=[f"{source}/addons"])
    kubus("snapshot save file")
    (tmp_path / "policy.yaml").write_text("newer")

    assert "Warning" not in kubus(f"snapshot restore file --data-dir {target}")

    moved = {target / name for name in ("admission.yaml", "security.yaml", "audit/log", "addons")}
    assert {file.path for file in named_files(running_config(target), target)} == {*moved, tmp_path / "policy.yaml"}
    assert (target / "addons/empty").is_dir() and (tmp_path / "policy.yaml").read_text() == "newer"
    assert cluster_time.read_offset_s(target) == 3600


def test_links_large_files_and_odd_names_are_named(stopped, kubus, monkeypatch):
    data_dir = stopped()
    monkeypatch.setattr(saved_files, "MAX_FILE_BYTES", 10_000)
    (data_dir / "pki/large").write_bytes(bytes(10_001))
    (data_dir / "pki/ca.key").unlink()
    (data_dir / "pki/ca.key").symlink_to("../../seed")
    (data_dir / os.fsdecode(b"\xff")).touch()
    (data_dir / "empty").mkdir()
    assert kubus("snapshot save file").partition("cannot be recreated:\n")[2].splitlines() == [
        "  \\xff  (not created by Kubus)",
        "  pki/ca.key  (a link to ../../seed)",
        "  pki/large  (too large)",
    ]


@pytest.fixture
def used_target(stopped, kubus, tmp_path) -> Path:
    """A data directory that has volumes but no cluster, and a snapshot `file` with two files that its config names."""
    data_dir = stopped()
    for name in ("first", "second"):
        (data_dir / name).mkdir()
        (data_dir / name / "app.yaml").write_text("saved")
    configure(data_dir, manifests=["first/app.yaml", "second/app.yaml"])
    kubus("snapshot save file"), kubus("snapshot save full --volumes")
    kubus("snapshot restore full --volumes-only --data-dir new")
    return tmp_path / "new"


def test_a_restore_follows_no_link_and_sets_a_differing_file_aside(used_target, kubus, tmp_path):
    (mine := tmp_path / "outside").mkdir()
    (mine / "app.yaml").write_text("mine")
    (link := used_target / "second").symlink_to(mine)
    before = set(used_target.rglob("*"))
    assert "is a link" in kubus("snapshot restore file --data-dir new", status=1)
    assert set(used_target.rglob("*")) == before and (mine / "app.yaml").read_text() == "mine"
    link.unlink(), mine.rename(link)
    kubus("snapshot restore file --data-dir new")
    assert sorted(path.read_text() for path in used_target.rglob("second/app.yaml")) == ["mine", "saved"]


def test_the_files_of_a_killed_restore_are_written_again(used_target, kubus, monkeypatch):
    with monkeypatch.context() as killed:
        killed.setattr(RestoreTransaction, "commit", lambda self: None)
        kubus("snapshot restore file --data-dir new")
    (used_target / "second/app.yaml").write_text("sav")
    kubus("snapshot restore file --data-dir new")
    assert (used_target / "second/app.yaml").read_text() == "saved"


@pytest.mark.parametrize("name", ["", "..", "../escaped", "ROOT/escaped", "volumes/pv/file", "nul\0"])
@pytest.mark.parametrize("place", ["config file", "local node", "node", "volume"])
def test_names_and_paths_in_a_snapshot_are_validated(stopped, kubus, tmp_path, place, name):
    stopped()
    name = name.replace("ROOT", str(tmp_path))
    config = msgspec.json.encode({"nodes": {name: {"roles": ["state"]}}})
    files, changes = {
        "config file": ([archive.StoredFile(name, 0o600, b"")], {"config_files": [name]}),
        "local node": ([], {"nodes": [name]}),
        "node": ([archive.StoredFile("cluster.json", 0o600, config)], {}),
        "volume": ([], {"volumes": {name: 0}}),
    }[place]
    rewrite(Path("seed"), files=files, **changes)
    assert "is not a valid" in kubus("snapshot restore seed --data-dir new", status=1)
    assert sorted(os.listdir()) == ["data", "seed"]
