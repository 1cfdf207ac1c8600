"""Workloads on real clusters: through routes, without root, and with the restrictions of macOS."""

import json
import re

import pytest

import kubus
from kubus.runtime.process import forking
from tests.support import installed
from tests.support.advice import commands_in
from tests.support.cluster import WORKLOAD_RUN_LIMIT_S
from tests.support.ordinary_user import user_session

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

# The server keeps its values in the container, so a partition loses nothing and a kill loses everything.
SERVER = "kubectl create deployment store --image=kubus.local/toolbox:latest -- httpd -f -h /tmp"
PROGRAM = """
import urllib.request
import kubus

direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
workload = kubus.Workload(
    write='kubectl exec $MEMBER -- sh -c "echo $VALUE >>/tmp/values"',
    read=lambda member: direct.open("http://store/values").read(),
    clients=1,
    rate=5,
)
with kubus.connect() as cluster:
    cluster.wait()
    faults = {"faults": ["partition", "kill"], "fault_duration_s": 1, "duration_s": 8, "seed": 1}
    run = cluster.chaos(pods="app=store", workload=workload, shrink=True, **faults)
print(*(step.fault for step in run.steps), run.result, sep="\\n")
"""


def test_a_loss_in_a_rootless_cluster_shrinks_to_its_fault():
    with user_session() as user:
        user.type(f"kubus up --detach && export KUBECONFIG={user.data_dir}/kubeconfig && {SERVER}")
        user.type("kubectl expose deployment store --port 80")
        (user.home / "store.py").write_text(PROGRAM)
        output = user.terminal.type("python store.py 2>&1", limit_s=400)
    print(output)
    assert "for 2 faults" in output
    assert re.search(r"\.\.\.\nkill a Pod with app=store\nfailed: \d+ of \d+ acknowledged writes w\w+ lost", output)


def test_commands_work_where_functions_are_refused(monkeypatch):
    with kubus.temporary_cluster(nodes="real") as cluster:
        cluster.run(*SERVER.split())
        cluster.wait()
        monkeypatch.setattr(forking, "IS_FORK_SAFE", False)
        with pytest.raises(ValueError, match="macOS") as refusal:
            cluster.chaos(pods="app=store", workload=kubus.Workload(lambda db, value: None, lambda db: []))
        (prefix,) = commands_in(str(refusal.value))
        workload = kubus.Workload(f'{prefix} -- sh -c "echo $VALUE >>/tmp/values"', f"{prefix} -- cat /tmp/values")
        assert cluster.chaos(pods="app=store", workload=workload, faults="partition", fault_duration_s=5, duration_s=5)


def test_a_command_without_a_read_calls_a_service_and_an_ingress(tmp_path):
    with kubus.temporary_cluster(nodes="real") as cluster:
        cluster.run(*SERVER.split())
        cluster.kubectl("expose", "deployment/store", "--port=80")
        cluster.kubectl("create", "ingress", "shop", "--rule=shop.test/*=store:80")
        cluster.wait()
        workload = ("--write=curl -s --noproxy '*' http://$HOST/", "--route=service/store", "--route=ingress/shop")
        workload += ("--setup=kubectl exec deployment/store -- touch /tmp/index.html", "--rate=3", "--gap=60")
        faults = ("--pods=app=store", "--faults=pause", "--fault-duration=1", "--duration=1")
        command = installed.command("chaos", *workload, *faults, f"--history={tmp_path}/{{key}}.jsonl")
        cluster.run(*command, timeout_s=WORKLOAD_RUN_LIMIT_S)
    events = map(json.loads, (tmp_path / "set.jsonl").read_text().splitlines())
    assert {each["node"] for each in events if each["type"] == "ok"} == {"service/store", "ingress/shop"}
