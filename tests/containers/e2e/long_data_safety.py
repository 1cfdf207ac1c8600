"""Runs the table of `data_safety.py` on shared, private, rootless and Docker nodes.

Each canary survives a scenario, or the command that deleted it or left it out has named it. Canaries are read as an
application reads them, and a Pod whose persistent volume is gone must wait and say why.
"""

import contextlib
import json
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from string import Template

import pytest

from tests.containers.e2e.data_safety import EVERYTHING, ON_THE_MACHINE_IF_SHARED, SCENARIOS, STORAGE, UP, steps_of
from tests.support.docker_desktop import LIMIT_S, laptop_with_docker_desktop
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Machine

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

WAIT_S = 120.0
PERSISTENT = [name for name, storage in STORAGE.items() if storage.form in ("claim", "hostPath", "local")]
INLINE = [name for name, storage in STORAGE.items() if storage.form == "inline"]
KEEPER = "import kubus\n\nclass Keeper(kubus.Actor):\n    pass\n"
# The provider has no pools, and the nodes of kind are never shared.
CASES = [
    (nodes, name)
    for nodes in ("shared", "private", "rootless", "docker")
    for name, scenario in SCENARIOS.items()
    if (nodes, scenario.cluster) not in (("docker", "pool"), ("shared", "kind"))
]


class Site:
    """A user's shell, and a cluster with canaries. A cluster that has lost nothing serves the next scenario too."""

    def __init__(self, nodes: str, shell, home: Path):
        self.nodes, self._shell, self._home = nodes, shell, home
        self.variables = {"TOP": f"{home}/machine" if nodes == "shared" else "/mnt", "KUBECONFIG": f"{home}/config"}
        self.variables |= {"KUBUS_PROVIDER": "docker"} if nodes == "docker" else {}
        self.variables["DISK_CLASS"] = "standard" if nodes == "rootless" else "virtual-disk"  # which needs root
        self.intact_cluster = self._value = ""

    def run(self, line: str, text: str = "", *, check: bool = True) -> subprocess.CompletedProcess[str]:
        words, variables = self._shell.inside(["bash", "-ec", line]), self._shell.environment() | self.variables
        streams = {"input": text, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(words, env=variables, cwd=self._home, text=True, timeout=LIMIT_S, **streams)
        assert not check or done.returncode == 0, f"$ {line}\n{done.stdout}"
        return done

    def expand(self, text: str) -> str:
        return Template(text).safe_substitute(self.variables)

    def select(self, cluster: str) -> None:
        self.variables["KUBUS_NAME"] = cluster
        self.run("rm -f config; kubus kubeconfig -o config")

    def purge(self) -> None:
        self.run(
            "for name in main copy kind-kind; do kubus down --purge --yes --name $name; done; rm -rf machine saved"
        )

    def create(self, cluster: str) -> None:
        self.purge()
        self.variables |= {"KUBUS_NAME": "kind-kind" if cluster == "kind" else "main", "NODE": "w2"}
        if cluster == "kind":
            self.run("kubus kind create cluster")
            self.variables["NODE"] = "kind-control-plane"
        else:
            self.run("cat >keeper.py", KEEPER)
            for file, is_private in (("cluster", self.nodes != "shared"), ("toggled", self.nodes == "shared")):
                self.run(f"cat >{file}.yaml", cluster_config(is_private=is_private, has_pool=cluster == "pool"))
            self.run(f"{UP} --config cluster.yaml")
        self.select(self.variables["KUBUS_NAME"])
        if cluster == "pool":
            names = "kubectl get nodes --selector kubus.io/pool -o jsonpath={.items[0].metadata.name}"
            self.variables["NODE"] = self.run(names).stdout
        self.plant()

    def plant(self) -> None:
        self._value = uuid.uuid4().hex
        self.run(f"mkdir -p image; echo {self._value} >image/canary; kubus image build image canary:1")
        self.run(f"kubectl create secret generic secret --from-literal canary={self._value}")
        self.run(f"kubus shell --node $NODE mkdir -p {STORAGE['local-pv'].path}")
        objects = [each for name in PERSISTENT for each in persistent_objects(name)]
        objects.append(deployment("inline", {name: {"hostPath": {"path": STORAGE[name].path}} for name in INLINE}))
        self.run("kubectl apply -f -", self.expand("\n".join(map(json.dumps, objects))))
        self.run(f"kubectl wait --for condition=Available deployment --all --timeout {WAIT_S}s")
        for name, storage in STORAGE.items():
            if storage.form not in ("object", "image"):
                self._in_storage(name, f"mkdir -p $place; echo {self._value} >$place/canary")

    def has_canary(self, name: str) -> bool:
        if STORAGE[name].form == "image":
            return "canary:1" in self.run("kubus image list").stdout
        if STORAGE[name].form == "object":
            return self._value in self.run("kubectl get secret secret -o jsonpath={.data.canary} | base64 -d").stdout
        output = eventually(lambda: self._in_storage(name, "cat $place/canary; echo"), f"{name} is read", WAIT_S)
        return self._value in output

    def check_canaries(self, lost: frozenset[str]) -> None:
        waiting = lost.intersection(PERSISTENT)
        assert {name for name in EVERYTHING - waiting if not self.has_canary(name)} == lost - waiting
        for name in waiting:
            advice = f"kubectl annotate pvc -n default {name} volumes.kubus.dev/accept-data-loss=true"
            events = "kubectl get events --field-selector involvedObject.kind=Pod"
            eventually(lambda: advice in self.run(events).stdout, f"the Pod of {name} says why it waits", WAIT_S)  # noqa: B023
            assert self.run(f"kubectl exec deploy/{name} -- true", check=False).returncode
            self.run(advice)
        assert not any(map(self.has_canary, waiting))

    def _in_storage(self, name: str, script: str) -> str:
        if STORAGE[name].form == "file":
            command, place = "kubus shell --node $NODE", self.expand(STORAGE[name].path)
        else:
            command, place = f"kubectl exec deploy/{name if name in PERSISTENT else 'inline'} --", f"/{name}"
        return self.run(f"{command} sh -c 'place={place}; {script}'").stdout


def cluster_config(*, is_private: bool, has_pool: bool) -> str:
    worker = {"roles": ["kubelet", "proxy", "dns"], "own_network": True}
    nodes = {"m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]}, "w1": worker}
    nodes |= {} if has_pool else {"w2": worker | {"actors": {"keeper": "keeper:Keeper"}}}
    pools = {"extra": {"node": {"roles": ["kubelet"]}, "count": 1}} if has_pool else {}
    return json.dumps({"nodes": nodes, "pools": pools, "private_host_paths": is_private})


def persistent_objects(name: str) -> Iterator[dict]:
    storage, base = STORAGE[name], {"apiVersion": "v1", "metadata": {"name": name}}
    spec = {"accessModes": ["ReadWriteOnce"]} | ({} if storage.form == "claim" else {"storageClassName": name})
    spec |= {"storageClassName": "$DISK_CLASS"} if name == "disk" else {}
    yield base | {"kind": "PersistentVolumeClaim", "spec": spec | {"resources": {"requests": {"storage": "1Mi"}}}}
    if storage.form == "local":
        on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["$NODE"]}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}}
    if storage.form != "claim":
        source = {"capacity": {"storage": "1Mi"}, storage.form: {"path": storage.path}}
        yield base | {"kind": "PersistentVolume", "spec": spec | source}
    yield deployment(name, {name: {"persistentVolumeClaim": {"claimName": name}}})


def deployment(name: str, volumes: dict[str, dict]) -> dict:
    container = {"name": "main", "image": "kubus.local/toolbox:latest", "command": ["sleep", "infinity"]}
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": "$NODE"},
        "terminationGracePeriodSeconds": 1,
        "containers": [container | {"volumeMounts": [{"name": each, "mountPath": f"/{each}"} for each in volumes]}],
        "volumes": [{"name": each, **source} for each, source in volumes.items()],
    }
    labels = {"app": name}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    need_real()
    with contextlib.ExitStack() as stack:
        if request.param in ("rootless", "docker"):
            shell = stack.enter_context(user_session() if request.param == "rootless" else laptop_with_docker_desktop())
            created = Site(request.param, shell, shell.home)
        else:
            shell = Machine(real=True)
            stack.callback(shell.forget)
            shell.data_dir.chmod(0o755)  # the control plane runs as another user
            created = Site(request.param, shell, shell.data_dir)
        stack.callback(created.purge)
        yield created


@pytest.mark.parametrize(("site", "name"), CASES, indirect=["site"], scope="module")
def test_each_canary_survives_or_is_named(site: Site, name: str):
    scenario = SCENARIOS[name]
    reusable, site.intact_cluster = site.intact_cluster, ""
    if reusable != scenario.cluster:
        site.create(scenario.cluster)
    if site.nodes == "docker" and scenario.needs_native:
        assert site.run(scenario.needs_native, check=False).returncode
        scenario = scenario._replace(steps=(), lost=frozenset())
    safe = ON_THE_MACHINE_IF_SHARED if site.nodes == "shared" else frozenset()
    for step in steps_of(scenario):
        output = site.run(step.line).stdout
        losses = lines_about_losses(output)
        assert {each for each in step.loses - safe if site.expand(STORAGE[each].named_by) not in losses} == set(), (
            output
        )
    if scenario.lost == EVERYTHING:
        assert site.variables["KUBUS_NAME"] not in site.run("kubus list").stdout
        return
    site.select("main")
    if name == "fork" and scenario.steps:
        site.check_canaries(frozenset())
        site.select("copy")
    site.check_canaries(scenario.lost - safe)
    site.intact_cluster = "" if scenario.lost else scenario.cluster


def lines_about_losses(output: str) -> str:
    """Return the messages that announce a deletion or an omission, with the lists below them."""
    messages = output.replace("\n ", " ").splitlines()
    announcements = ("This deletes", "Not included", "Not restored", "the copy does not have")
    return "\n".join(message for message in messages if any(each in message for each in announcements))
