"""Tests `kubus envtest -- COMMAND`, and the paths for the Go module, on one control plane that a Makefile starts.

long_go.py runs real Go suites.
"""

import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import grpc
import pytest

from kubus.api.etcd.proto import rpc_pb2
from kubus.cluster.redirection.redirection import NO_CLUSTER
from tests.processes.envtest.contract import DEFAULT, named, pod
from tests.processes.envtest.control_plane import TIMEOUT_S, Client, ControlPlane, programs_in
from tests.support import installed, pages
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

# The recipe prints the environment of a suite, and waits while the test starts the programs in that environment.
MAKEFILE = """
VERSION = $(shell echo 1.33)
test:
\t@KUBEBUILDER_ASSETS="$(shell sh setup-envtest use $(VERSION) -p path)" python -c "$$PRINT_ENVIRONMENT"; cat
"""
CONFIG_MAPS = f"{DEFAULT}/configmaps"


def control(admin: Client, operation: str, **arguments: object) -> dict:
    status, body = admin.request("POST", f"/kubus/v1/{operation}", arguments)
    assert status == 200, body
    return body


@pytest.mark.skipif(not shutil.which("make"), reason="make is not installed")
def test_a_makefile_runs_on_kubus_with_the_selected_controllers(tmp_path: Path, monkeypatch):
    (tmp_path / "Makefile").write_text(MAKEFILE)
    (tmp_path / "setup-envtest").write_text('[ "$ENVTEST_USE_ENV" ] && echo "$KUBEBUILDER_ASSETS"')
    monkeypatch.setenv("PRINT_ENVIRONMENT", "import json, os; print(json.dumps(dict(os.environ)))")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache with spaces"))
    monkeypatch.setenv("PATH", installed.search_path())
    (example,) = pages.examples("envtest.md", "Run the built-in controllers")
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(shlex.split(example), cwd=tmp_path, text=True, **pipes) as command:
        for name, value in json.loads(next(line for line in command.stdout if line.startswith("{"))).items():
            monkeypatch.setenv(name, value)
        assert NO_CLUSTER in Path(os.environ["KUBECONFIG"]).read_text()
        programs = {"etcd": os.environ["TEST_ASSET_ETCD"], "kube-apiserver": os.environ["TEST_ASSET_KUBE_APISERVER"]}
        assert programs == programs_in(Path(os.environ["KUBEBUILDER_ASSETS"]))
        with ControlPlane(programs, tmp_path) as plane:
            assert plane.admin.get("/version")["minor"] == "33"
            assert plane.admin.request("GET", "/apis/batch/v1beta1/cronjobs")[0] == 404
            check_etcd_api(plane)
            check_only_selected_controllers_run(plane.admin)
            check_faults(plane)
            check_time_and_history(plane.admin)
            assert [plane.stop("kube-apiserver"), plane.stop("etcd")] == [0, 0]
        summary = command.communicate(timeout=TIMEOUT_S)[1]
    assert command.returncode == 0
    assert "1 control plane ran on Kubus as Kubernetes 1.33 (requested by the Makefile)" in summary
    assert "the suite requested cronjobs in batch/v1beta1, which was not served" in summary


def check_etcd_api(plane: ControlPlane) -> None:
    key = b"/registry/example.com/things/one"
    with grpc.insecure_channel(f"127.0.0.1:{plane.etcd_port}", [("grpc.enable_http_proxy", 0)]) as channel:
        put = rpc_pb2.PutRequest(key=key, value=b"k8s\0").SerializeToString()
        channel.unary_unary("/etcdserverpb.KV/Put")(put, TIMEOUT_S, wait_for_ready=True)
        reply = channel.unary_unary("/etcdserverpb.KV/Range")(rpc_pb2.RangeRequest(key=key).SerializeToString())
    assert rpc_pb2.RangeResponse.FromString(reply).kvs[0].value == b"k8s\0"


def check_only_selected_controllers_run(admin: Client) -> None:
    team = admin.create("/api/v1/namespaces", named("team"))
    owner = {"apiVersion": "v1", "kind": "Namespace", "name": "team", "uid": team["metadata"]["uid"]}
    admin.create(CONFIG_MAPS, named("owned", ownerReferences=[owner]))
    admin.create("/api/v1/namespaces/team/pods", pod("app"))
    job = named("job") | {"spec": {"template": pod("job", restartPolicy="Never")}}
    admin.create("/apis/batch/v1/namespaces/default/jobs", job)
    admin.request("DELETE", "/api/v1/namespaces/team")
    eventually(lambda: not admin.names(CONFIG_MAPS), "the deletion of the namespace and its dependent", TIMEOUT_S)
    control(admin, "settle", seconds=0.01)
    assert [admin.names(f"/api/v1/{plural}") for plural in ("pods", "nodes", "serviceaccounts")] == [[], [], []]


def check_faults(plane: ControlPlane) -> None:
    admin, operator = plane.admin, plane.add_user("operator", ["system:masters"])
    target = {"user": "operator", "verb": "create", "resource": "configmaps"}
    control(admin, "faults/add", **target, code=429, times=1)
    lost = control(admin, "faults/add", **target, code=504, afterWrite=True)
    admin.create(CONFIG_MAPS, named("other-user"))
    operator.create(f"{DEFAULT}/secrets", named("other-resource"))
    assert [operator.request("POST", CONFIG_MAPS, named("lost"))[0] for _ in range(3)] == [429, 504, 409]
    assert control(admin, "faults/get", **lost) == {"hits": 1}
    control(admin, "faults/remove", **lost)
    operator.create(CONFIG_MAPS, named("later"))
    for wrong in ({"resource": "deployments"}, {"code": 200}, {"verb": "watch", "afterWrite": True}, {"user": ""}):
        assert admin.request("POST", "/kubus/v1/faults/add", target | wrong)[0] == 400
    assert plane.add_user("guest").request("POST", "/kubus/v1/faults/add", target)[0] == 403


def check_time_and_history(admin: Client) -> None:
    admin.create(f"{DEFAULT}/events", named("old") | {"involvedObject": {"namespace": "default"}})
    now = control(admin, "advance", seconds=2 * 3600)["time"]
    assert admin.names(f"{DEFAULT}/events") == []
    assert admin.create(CONFIG_MAPS, named("future"))["metadata"]["creationTimestamp"] >= now[:19]
    assert "created by operator" in control(admin, "history", resource="cm", namespace="default", name="lost")["text"]


@pytest.mark.parametrize(("script", "status"), [("exit 0", 1), ("exit 7", 7)])
def test_a_command_that_does_not_use_kubus_fails(script: str, status: int, tmp_path: Path):
    command = installed.command("envtest", "--dir", str(tmp_path), "--", "sh", "-c", script)
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == status and "Kubus was not used" in done.stderr
