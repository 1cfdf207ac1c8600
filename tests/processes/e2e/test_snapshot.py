"""Restoring a deleted cluster from a snapshot, and rejecting invalid snapshot files."""

import json
import re

import pytest

from kubus.actors.state.wal.data_dir import Storage
from kubus.runtime.system.disk import DirectoryDisk
from tests.support import etcd_programs
from tests.support.cluster import SIMULATED_CONFIG, Cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

KINDS = "namespaces,configmaps,secrets,serviceaccounts,deployments,replicasets,services,roles,clusterroles"
ONE = SIMULATED_CONFIG + "state: {etcd: {port: 0}}\n"
THREE = ONE.replace("  w1:\n", "  m2:\n    roles: [state]\n  m3:\n    roles: [state]\n  w1:\n")


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    """A snapshot of a cluster that has been deleted, with the cluster's objects at that time."""
    directory = tmp_path_factory.mktemp("snapshot")
    cluster = Cluster(real=False, config=ONE)
    try:
        cluster.up()
        yield _fill_and_save(cluster, directory / "cluster.snapshot")
    finally:
        cluster.purge()
        cluster.forget()


def _fill_and_save(cluster, file):
    cluster.kubectl("create", "deployment", "web", "--image=kubus.local/pause", "--replicas=3")
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=30s")
    for value in range(3):
        cluster.kubectl("delete", "configmap", "counter", "--ignore-not-found")
        cluster.kubectl("create", "configmap", "counter", f"--from-literal=value={value}")
    cluster.kubectl("create", "secret", "generic", "password", "--from-literal=p=secret")
    token = cluster.kubectl("create", "token", "default").strip()
    seen = objects(cluster)
    by_etcdctl(cluster, "snapshot", "save", str(file.with_name("of-etcdctl")))
    output = cluster.kubus("snapshot", "save", str(file)).stdout
    revision = int(re.search(r"revision (\d+)", output)[1])
    kubeconfig = (cluster.data_dir / "kubeconfig").read_text()
    cluster.kubectl("create", "configmap", "too-late")
    cluster.kubus("down", "--purge", limit_s=90)
    assert not cluster.data_dir.exists()
    return cluster, file, seen, revision, token, kubeconfig


def by_etcdctl(cluster, *words):
    """Run etcdctl against the state actor."""
    keys = cluster.data_dir / "pki" / "etcd"
    url = json.loads(cluster.kubus("call", "state@m1", "state.status").stdout)["etcd_url"]
    tls = [f"--cacert={keys / 'ca.crt'}", f"--cert={keys / 'client.crt'}", f"--key={keys / 'client.key'}"]
    return cluster.run(etcd_programs.need("etcdctl"), f"--endpoints={url}", *tls, *words).stdout


def test_a_snapshot_by_etcdctl_holds_the_objects_and_no_keys(saved, tmp_path):
    cluster, file, seen, *_ = saved
    data_dir = tmp_path / "data"
    words = ("snapshot", "restore", str(file.with_name("of-etcdctl")), "--data-dir", str(data_dir))
    assert "specify one with --config" in cluster.kubus(*words, status=1).stderr
    assert "contain no keys" in cluster.kubus(*words, "--config", str(cluster.config)).stdout
    assert not (data_dir / "pki").exists()
    storage = Storage(DirectoryDisk(data_dir / "actors" / "state@m1"), 1 << 20, "state@m1")
    keys = {kv.key for kv in storage.recover().machine.store.current_key_values()}
    storage.close()
    assert {b"/registry/configmaps/default/counter", b"/registry/secrets/default/password"} <= keys


def objects(cluster):
    """Return the objects with their UIDs, revisions and content, without the fields that change by themselves."""
    found = {}
    for item in cluster.get(KINDS, "-A")["items"]:
        meta = item["metadata"]
        content = {key: value for key, value in item.items() if key != "status"}
        found[item["kind"], meta.get("namespace", ""), meta["name"]] = content
    return found


def test_restore_brings_back_the_saved_objects(saved):
    cluster, file, seen, revision, token, kubeconfig = saved
    assert file.stat().st_mode & 0o077 == 0
    output = cluster.kubus("snapshot", "restore", str(file)).stdout
    assert f"revision {revision}" in output
    cluster.up()
    cluster.kubectl("create", "configmap", "too-late")
    assert "stop it first" in cluster.kubus("snapshot", "restore", str(file), status=1).stderr
    cluster.kubus("down")
    assert "The replaced data is in" in cluster.kubus("snapshot", "restore", str(file)).stdout
    cluster.up()
    assert objects(cluster) == seen
    assert cluster.get("configmap", "counter")["data"] == {"value": "2"}
    eventually(lambda: cluster.get("deployment", "web")["status"].get("readyReplicas") == 3, "pods run again")
    assert pki_of(cluster.data_dir / "kubeconfig") == authority_in(kubeconfig)
    with_token = cluster.kubectl("auth", "whoami", f"--token={token}", "--client-certificate=", "--client-key=")
    assert "system:serviceaccount:default:default" in with_token
    made = cluster.get("configmap", cluster.kubectl("create", "configmap", "new", "-o", "name").strip().split("/")[1])
    assert int(made["metadata"]["resourceVersion"]) > revision
    cluster.kubus("down", "--purge", limit_s=90)


def pki_of(path):
    return authority_in(path.read_text())


def authority_in(kubeconfig):
    return re.search(r"certificate-authority-data: (\S+)", kubeconfig)[1]


def test_snapshot_of_one_member_restores_several(saved):
    cluster, file, seen, *_ = saved
    cluster.config.write_text(THREE)
    output = cluster.kubus("snapshot", "restore", str(file), "--config", str(cluster.config)).stdout
    assert "state@m1, state@m2, state@m3 (of 3 in total)" in output
    cluster.up()
    assert objects(cluster) == seen
    members = json.loads(cluster.kubus("member", "list", "-o", "json").stdout)
    assert [each["votes"] for each in members] == [True, True, True]
    cluster.kubus("kill", "state@m1", "--signal", "KILL")
    cluster.kubectl("create", "configmap", "after")
    written = int(cluster.get("configmap", "after")["metadata"]["resourceVersion"])
    eventually(lambda: all(revision >= written for revision in applied(cluster)), "all members follow")
    cluster.kubus("down", "--purge", limit_s=90)


def applied(cluster):
    names = [f"state@m{number}" for number in (1, 2, 3)]
    return [json.loads(cluster.kubus("call", name, "state.status").stdout)["revision"] for name in names]


def test_invalid_snapshot_files_are_rejected(saved, tmp_path):
    cluster, file, *_ = saved
    good = file.read_bytes()
    damaged = bytearray(good)
    damaged[len(good) // 2] ^= 1
    refused = {
        "not a Kubus snapshot": b"x" * 5000,
        "checksum mismatch": bytes(damaged),
    }
    for words, content in refused.items():
        bad = tmp_path / "bad"
        bad.write_bytes(content)
        assert words in cluster.kubus("snapshot", "restore", str(bad), status=1).stderr
        assert not (cluster.data_dir / "pki").exists()
    stopped = cluster.kubus("snapshot", "save", str(tmp_path / "none"), status=3).stderr
    assert "no Kubus cluster is running" in stopped
