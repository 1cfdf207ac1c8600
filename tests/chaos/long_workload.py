"""Workloads on real clusters: the worked example of docs/guides/chaos.md, and a rootless cluster."""

import re
import subprocess

import pytest

import kubus
from kubus.runtime.process import forking
from tests.chaos.long_examples import environment  # noqa: F401
from tests.support.advice import commands_in
from tests.support.ordinary_user import user_session
from tests.support.pages import examples, session

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

# The server keeps its values in the container, so a partition loses nothing and a kill loses everything.
SERVER = "kubectl create deployment store --image=kubus.local/toolbox:latest -- httpd -f -h /tmp"
PROGRAM = """
import urllib.request
import kubus

direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
workload = kubus.Workload(
    write='kubectl exec $MEMBER -- sh -c "echo $VALUE >>/tmp/values"',
    read=lambda member: direct.open(f"http://{member.host}/values").read(),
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
        (user.home / "store.py").write_text(PROGRAM)
        output = user.terminal.type("python store.py 2>&1", limit_s=400)
    print(output)
    assert "for 2 faults" in output
    assert re.search(r"\.\.\.\ndelete a Pod with app=store\nfailed: \d+ of \d+ acknowledged writes w\w+ lost", output)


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


def test_the_guide_finds_replays_and_fixes_a_loss(environment, tmp_path):  # noqa: F811
    deploy, store, find = examples("chaos.md", "Find lost writes")
    replay, fix, verify = examples("chaos.md", "Replay and fix the failure")
    (commands,) = examples("chaos.md", "Use commands instead of Python")
    with kubus.temporary_cluster(nodes="real") as cluster:
        variables = environment | {"KUBUS_DATA_DIR": str(cluster.data_dir), "KUBECONFIG": str(cluster.kubeconfig)}

        def run(script: str) -> str:
            done = subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=variables, stdout=subprocess.PIPE, text=True)
            print(f"$ {script}\n{done.stdout}")
            return done.stdout

        def run_session(block: str) -> str:
            ((command, _),) = session(block.replace("\\\n", ""))
            return run(command)

        run(deploy)
        (tmp_path / "store.py").write_text(store)
        assert "acknowledged writes were lost" in run_session(find)
        assert re.search("failed in [12] of 2 runs", run_session(replay))
        (tmp_path / "store.py").write_text(re.sub(r"def write.*\n.*", fix, store))
        assert "passed in 2 of 2 runs" in run_session(verify)
        assert "\npassed: StatefulSet default/redis" in run(commands)
