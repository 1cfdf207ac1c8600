"""The upgrade and the rollback of docs/guides/upgrades.md, for any kind of cluster."""

from collections.abc import Callable
from pathlib import Path

from tests import releases
from tests.support.pages import ROOT, examples
from tests.support.polling import eventually

(UPGRADE,) = examples("upgrades.md", "One machine")
(ROLLBACK,) = examples("upgrades.md", "Rollback")
WAIT_S = 120
CONFIG = (ROOT / "configs/single.yaml").read_text()
DATABASE = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: kubus.local/toolbox:latest
        command: [sleep, infinity]
        volumeMounts: [{name: data, mountPath: /data}]
"""
VOLUME_TYPES = "kubectl get pv -o jsonpath='{range .items[*]}{.spec.claimRef.name} {.spec.hostPath.type};{end}'"


def check_files_survive(run: Callable[[str], str], home: Path, flags: str = "", *, closes: bool = False) -> None:
    """`run` types a line in a new shell in `home`. The cluster is left running with the previous release.

    With `closes`, the cluster is closed to other hosts between the upgrade and the rollback.
    """
    (home / "previous").mkdir()
    previous = f"export PATH={releases.earlier(releases.LATEST, home / 'previous').programs}:$PATH; "

    def follow(example: str, before: str, after: str) -> str:
        head, tail = example.split("pip install")
        return run(before + head) + run(after + tail.partition("\n")[2])

    def has_rows(*rows: str) -> None:
        read = "kubectl exec db-0 -- cat /data/rows"
        eventually(lambda: run(read).split() == list(rows), f"the Pod reads {rows}", WAIT_S)

    def roll_out(command: str) -> None:
        run(f"{command}; kubectl rollout status statefulset/db --timeout={WAIT_S}s")

    run(f"{previous}kubus up --detach {flags}; kubus kubeconfig -o kubeconfig")
    roll_out(f"kubectl apply -f - <<END{DATABASE}END\ntrue")
    run("kubectl exec db-0 -- sh -c 'echo before >>/data/rows'")

    follow(UPGRADE, previous, "")
    has_rows("before")
    roll_out("kubectl delete pod db-0; kubectl scale statefulset/db --replicas=2")
    for pod in ("db-0", "db-1"):
        eventually(lambda pod=pod: run(f"kubectl exec {pod} -- sh -c 'echo after >>/data/rows; echo ok'"), pod, WAIT_S)
    assert set(run(VOLUME_TYPES).split(";")) == {"data-db-0 Directory", "data-db-1 ", ""}
    assert "add --yes" in run("! kubus down --purge 2>&1")

    rollback = ROLLBACK
    if closes:
        (home / "open.yaml").write_text(CONFIG)
        (home / "closed.yaml").write_text(CONFIG + "network: {serve_other_hosts: false}\n")
        assert "Only this machine" in run("kubus down; kubus up --detach --config closed.yaml; kubus status")
        start = "kubus up --detach"
        rollback = ROLLBACK.replace(start, f"{start} 2>&1 | grep serve_other_hosts; {start} --config open.yaml")
    output = follow(rollback, "", previous)
    assert "(claim default/data-db-1)" in output.partition("whose claims the snapshot lacks")[2], output
    has_rows("before", "after")
    assert run("kubectl get pvc -o name").split() == ["persistentvolumeclaim/data-db-0"]
    assert "keep running" not in run(f"{previous}kubus status 2>&1")
    assert "default/data-db-1" in run("kubus down --purge --dry-run")
