"""Checks of the last config in nodes.md, for root and for an ordinary user."""

import json
import re
import shlex

from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

OBJECTS = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 0
  volumes:
    - {name: root, hostPath: {path: /}}
    - {name: mnt, hostPath: {path: /mnt, type: Directory}}
    - {name: work, hostPath: {path: $PWD/precious}}
  containers:
    - name: web
      image: kubus.local/toolbox:latest
      command: [sh, -c, "rm -f /work/file; echo pod >/work/new; exec httpd -f -p 80 -h /site"]
      ports: [{containerPort: 80, hostPort: 80}, {containerPort: 53, hostPort: 5300, protocol: UDP}]
      volumeMounts:
        - {name: root, mountPath: /node}
        - {name: mnt, mountPath: /site, subPath: site/public}
        - {name: work, mountPath: /work}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
"""
SCHEDULER = "-n kube-system pod/kube-scheduler-main"


def start(terminal: Terminal) -> str:
    """Start the cluster and its Pod, and return the output of `kubus up`."""
    run, (config,) = terminal.type, examples("nodes.md", "Settings of kind and kubeadm")
    run("mkdir -p site/public precious && echo hello >site/public/index.html && touch precious/file")
    run(f"cat >cluster.yaml <<END\n{config.replace('/srv', '$PWD')}\nEND")
    output = run("kubus up --config cluster.yaml --detach")
    run(re.findall("export KUBECONFIG=.*", output)[0])
    run(f"kubectl create --validate=false -f - <<END\n{OBJECTS}\nEND")
    run("kubectl wait --for=condition=Ready pod/web --timeout=55s || { kubectl describe pod web; false; }")
    return output


def fetch(terminal: Terminal, address: str) -> str:
    return terminal.type(f"curl -sk --max-time 2 --noproxy '*' {address} || echo failed $?")


def check_ports(terminal: Terminal, up_output: str) -> None:
    eventually(lambda: fetch(terminal, "127.0.0.1:8080") == "hello\n", "the hostPort is mapped")
    eventually(lambda: fetch(terminal, "127.0.0.2:8081") == "hello\n", "the node port is mapped at every address")
    assert fetch(terminal, "127.0.0.2:8080") == "failed 7\n"
    (port,) = re.findall(r"Forwarding 127.0.0.1:(\d+)/UDP to main:5300", up_output)
    # The toolbox has no UDP server, but the Pod's kernel counts the datagrams for closed ports.
    send = f"echo >/dev/udp/127.0.0.1/{port}; kubectl exec web -- grep '^Udp: [0-9]' /proc/net/snmp"
    eventually(lambda: terminal.type(send).split()[2] != "0", "a datagram reaches the Pod")


def check_host_paths(terminal: Terminal) -> None:
    script = "cat /node$0/precious/new /node/mnt/site/public/index.html; touch /site/a /node/mnt/site/b 2>&1; true"
    output = terminal.type(f"kubectl exec web -- sh -c {shlex.quote(script)} $PWD")
    assert output.startswith("pod\nhello\n") and output.count("Read-only file system") == 2
    assert terminal.type("ls precious") == "file\n"


def check_mirror_pods(terminal: Terminal) -> None:
    run = terminal.type
    run(f"kubectl wait {SCHEDULER} --for=condition=Ready")
    first_log = run(f"kubectl logs {SCHEDULER}")
    assert '"actor": "scheduler@m1"' in first_log
    run(f"kubus kill scheduler@m1 && kubectl wait {SCHEDULER} --for=jsonpath='{{..restartCount}}'=1")
    run(f"kubectl delete {SCHEDULER} && kubectl wait {SCHEDULER} --for=create")
    pod = json.loads(run(f"kubectl wait {SCHEDULER} --for=condition=Ready -o json"))
    (status,) = pod["status"]["containerStatuses"]
    assert (status["restartCount"], status["lastState"]["terminated"]["exitCode"]) == (1, 137)
    assert run(f"kubectl logs {SCHEDULER} --previous").startswith(first_log)
    assert first_log not in run(f"kubectl logs {SCHEDULER}")
    assert "has no container" in run(f"! kubectl exec {SCHEDULER} -- true 2>&1")
    targets = run("kubectl get -n kube-system endpoints/kube-scheduler -o jsonpath='{..ip}'")
    assert len(targets.split()) == 1


def check_cluster_info(terminal: Terminal, up_output: str) -> None:
    server = re.findall(r"https://[\d.:]+", up_output)[0]
    config_map = json.loads(fetch(terminal, f"{server}/api/v1/namespaces/kube-public/configmaps/cluster-info"))
    ca = terminal.type("kubectl config view --flatten --minify -o jsonpath='{..certificate-authority-data}'")
    assert f"certificate-authority-data: {ca}\n" in config_map["data"]["kubeconfig"]


def check_all(terminal: Terminal, up_output: str) -> None:
    check_ports(terminal, up_output)
    check_host_paths(terminal)
    check_mirror_pods(terminal)
    check_cluster_info(terminal, up_output)


def check_restart(terminal: Terminal) -> None:
    """Start again with a port in use, and then without mirror Pods and cluster-info."""
    run = terminal.type
    run("kubus down && sed -i '/^mirror_pods/d; /^cluster_info/d' cluster.yaml")
    assert fetch(terminal, "127.0.0.1:8080") == "failed 7\n"
    holder = "import os, socket, sys; held = socket.create_server(('127.0.0.1', 8081)); os.system(sys.argv[1])"
    refusal = run(f"python -c {shlex.quote(holder)} 'kubus up --detach' 2>&1")
    assert "nodes.main.port_mappings: cannot listen on 0.0.0.0:8081/TCP" in refusal
    run("kubus up --config cluster.yaml --detach")
    eventually(lambda: fetch(terminal, "127.0.0.1:8080") == "hello\n", "the port is mapped again")
    eventually(lambda: not run("kubectl get pods -n kube-system -o name"), "the mirror Pods are deleted")
    assert not re.search("cluster-?info", run("kubectl get configmaps,roles,rolebindings -n kube-public"))
    run("kubus node add extra")
