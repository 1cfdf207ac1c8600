"""A CI job that uses Kubus as kind: the steps of the GitHub Action, and then a project's commands."""

import json
import re
import shlex
from pathlib import Path

import jwt
import yaml

from tests.support.pages import ROOT, examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

NODE = "dev-control-plane"
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeSelector: {ingress-ready: "true", node-role.kubernetes.io/control-plane: ""}
  volumes: [{name: site, hostPath: {path: /site}}]
  containers:
    - name: web
      image: kubus.local/toolbox:latest
      command: [sh, -c, "echo started; exec httpd -f -p 80 -h /site"]
      ports: [{containerPort: 80, hostPort: 80}]
      volumeMounts: [{name: site, mountPath: /site}]
"""


def action_variables(inputs: dict[str, str], directory: Path, runner: str = "self-hosted") -> dict[str, str]:
    """Return the variables with which GitHub's runner starts the action. Its files are in `directory`."""
    declared = yaml.safe_load((ROOT / "action.yml").read_text())["inputs"]
    assert inputs.keys() <= declared.keys()
    values = {name: spec.get("default", "") for name, spec in declared.items()} | inputs
    files = {f"GITHUB_{name.upper()}": str(directory / name) for name in ("path", "env", "state", "output")}
    variables = {f"INPUT_{name.upper()}": value for name, value in values.items()}
    return variables | files | {"RUNNER_ENVIRONMENT": runner, "RUNNER_TEMP": str(directory)}


def action_command(inputs: dict[str, str], directory: Path, step: str, runner: str = "self-hosted") -> str:
    """Return a command line that runs a function of the action, with the state that earlier ones have saved."""
    variables = [f"{name}={value}" for name, value in action_variables(inputs, directory, runner).items()]
    state = f"$(sed s/^/STATE_/ {directory}/state)" if step == "clean_up" else ""
    return f"env {shlex.join(variables)} {state} bash {ROOT}/.github/action/steps.sh {step}"


def run_job(terminal: Terminal) -> None:
    """Create, use and delete the cluster `dev`. The caller checks what is left of it."""
    run = terminal.type
    (config,), (workflow,) = examples("kind.md", "Config files"), examples("kind.md", "Replace helm/kind-action")
    _, action, *steps = yaml.safe_load(workflow)["jobs"]["test"]["steps"]
    run(f"mkdir site runner && echo hello >site/index.html && echo {shlex.quote(config)} >kind.yaml")
    # This network has no package index. tests/judges/apps/long_kind_action.py runs the step with pip.
    run('ln -s "$(dirname "$(which kubus)")/.." runner/kubus')
    runner = terminal.folder / "runner"
    try:
        run(action_command(action["with"], runner, "set_up"))
        for step in steps:
            run(f"(PATH=$(cat runner/path):$PATH; {step['run']})")
        run("export KIND_CLUSTER_NAME=dev")
        assert "already exist" in run("! kubus kind create cluster 2>&1")
        _check_settings(terminal)
        _check_system_objects(terminal)
        _check_static_pods(terminal)
        _check_images(terminal)
        run(f"kubus kind export logs logs && grep started logs/{NODE}/pods/default_web_*/web/0.log")
        run("kubus kind get kubeconfig >printed && kubus kind export kubeconfig --kubeconfig exported")
        assert re.search(r"^kind-dev +Running +containerd", run("kubus list"), re.M)
    finally:
        run(action_command(action["with"] | {"kubeconfig": "printed"}, runner, "clean_up"))
    assert "kind-dev" not in run("cat printed exported ~/.kube/config")
    assert run("kubus kind get clusters") == ""


def _check_settings(terminal: Terminal) -> None:
    run = terminal.type
    assert run("kubectl config current-context") == "kind-dev\n"
    assert run("kubus kind get nodes") == f"{NODE}\n"
    assert json.loads(run("kubectl get --raw /version"))["minor"] == "33"
    run(f"echo {shlex.quote(POD)} | kubectl create --validate=false -f -")
    run("kubectl wait --for=condition=Ready pod/web --timeout=55s")
    request = "curl -s --max-time 5 --noproxy '*' http://127.0.0.1:8080/ || true"
    eventually(lambda: run(request) == "hello\n", "the mapped port serves the mounted file")
    assert "HostPortNotForwarded" not in run("kubectl get events")
    token = run("kubectl exec web -- cat /var/run/secrets/kubernetes.io/serviceaccount/token")
    claims = jwt.decode(token, options={"verify_signature": False})
    assert (claims["iss"], claims["aud"]) == ("https://issuer.example", ["tests"])
    review = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}})
    assert json.loads(run(f"echo '{review}' | kubectl create --validate=false -o json -f -"))["status"]["authenticated"]


def _check_system_objects(terminal: Terminal) -> None:
    run, system = terminal.type, "kubectl -n kube-system"
    edit = "sed 's/^    *ready$/&\\n        rewrite name api.test kubernetes.default.svc.cluster.local/'"
    run(f"{system} get configmap coredns -o yaml | {edit} | kubectl apply -f -")
    assert "has no effect" in run(f"{system} rollout restart deployment/coredns 2>&1")
    for workload in ("deployment/coredns", "daemonset/kube-proxy", "daemonset/kindnet"):
        run(f"{system} rollout status {workload} --timeout=30s")
    address = run("kubectl get service kubernetes -o jsonpath='{.spec.clusterIP}'").strip()
    lookup = "kubectl exec web -- nslookup -type=a api.test. || true"
    eventually(lambda: f"Address: {address}\n" in run(lookup), "the rewritten name resolves")


def _check_static_pods(terminal: Terminal) -> None:
    manifest = "kubectl run still --image kubus.local/toolbox:latest --dry-run=client -o yaml -- sleep 600"
    shell = f"kubus shell --name kind-dev --node {NODE} --"
    terminal.type(f"{manifest} | {shell} tee /etc/kubernetes/manifests/still.yaml")
    eventually(lambda: f"still-{NODE}" in terminal.type("kubectl get pods"), "the static Pod has a mirror Pod")


def _check_images(terminal: Terminal) -> None:
    """A script stands in for Docker's client, which the command only asks to save an image."""
    run = terminal.type
    run("for name in a b c; do kubus image build site $name:1 -o $name:1.tar; done")
    run("""mkdir engine && printf '#!/bin/sh\\n[ $1 = save ] && cat $2.tar' >engine/docker && chmod +x engine/docker""")
    run("PATH=$PWD/engine:$PATH kubus kind load docker-image a:1 b:1")
    run(f"kubus kind load image-archive c:1.tar --nodes {NODE}")
    assert re.findall(r"library/(\w):1", run("kubus image list --name kind-dev")) == ["a", "b", "c"]
