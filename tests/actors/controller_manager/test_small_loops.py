"""Tests for the small controllers, each of which must converge after a crash and then stop writing."""

import base64
import datetime
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from kubus.actors.controller_manager.auth.certificates.approver import CsrApprovingController
from kubus.actors.controller_manager.auth.certificates.cleaner import CsrCleanerController
from kubus.actors.controller_manager.auth.certificates.signer_controller import CsrSigningController
from kubus.actors.controller_manager.auth.certificates.signers import API_CLIENT_SIGNER, KUBELET_CLIENT_SIGNER
from kubus.actors.controller_manager.auth.clusterrole_aggregation import ClusterRoleAggregationController
from kubus.actors.controller_manager.auth.serviceaccount import RootCaPublisher, ServiceAccountController
from kubus.actors.controller_manager.auth.tokens.bootstrap import TokenCleaner
from kubus.actors.controller_manager.auth.tokens.service_account import (
    ACCOUNT_NAME_ANNOTATION,
    SECRET_TYPE,
    ServiceAccountTokenController,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.garbage_collector.controller import GarbageCollector
from kubus.actors.controller_manager.namespace.controller import NamespaceController
from kubus.actors.controller_manager.nodes.node_ipam import NodeIpamController
from kubus.actors.controller_manager.nodes.node_lifecycle.controller import NodeLifecycleController
from kubus.actors.controller_manager.nodes.pod_gc import PodGcController
from kubus.actors.controller_manager.nodes.taint_eviction import TaintEvictionController
from kubus.actors.controller_manager.resource_quota.controller import ResourceQuotaController
from kubus.actors.controller_manager.workloads.replicaset.controller import ReplicationControllerController
from kubus.actors.controller_manager.workloads.ttl_after_finished import TtlAfterFinishedController
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.meta import rfc3339
from kubus.cluster.keys.pki import RenewalOptions, ensure_pki
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver.certificates_of import request_pem, signing_request
from tests.actors.controller_manager.api_server import Faults, FaultyApiServer
from tests.actors.controller_manager.objects import job
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

Object = dict[str, Any]

FAULTS = {"conflict": 0.1, "lost_request": 0.1, "lost_answer": 0.1, "crash": 0.05}
STEPS = 400
CSRS = "certificatesigningrequests.certificates.k8s.io"
ROLES = "clusterroles.rbac.authorization.k8s.io"


class Case(NamedTuple):
    """A test case in which `begin` creates the objects and `is_done` checks the final state."""

    controllers: tuple[type[Controller], ...]
    begin: Callable[[FaultyApiServer], Any]
    is_done: Callable[[FaultyApiServer], bool]


def node(name: str, **spec: Any) -> Object:
    ready = [{"type": "Ready", "status": "True", "lastHeartbeatTime": "2024-01-01T00:00:00Z"}]
    return {"metadata": {"name": name}, "spec": spec, "status": {"conditions": ready}}


def pod(name: str, on: str, **spec: Any) -> Object:
    containers = [{"name": "c", "image": "c:1"}]
    return {"metadata": {"name": name, "namespace": "default"}, "spec": {"nodeName": on, "containers": containers}
            | spec}  # fmt: skip


def namespaces(world: FaultyApiServer) -> None:
    world.put("namespaces", {"metadata": {"name": "other"}})


def tainted(world: FaultyApiServer) -> None:
    world.put("nodes", node("w0", taints=[{"key": "off", "effect": "NoExecute"}]))
    world.put("pods", pod("leaves", "w0"))
    world.put(
        "pods",
        pod("leaves-later", "w0", tolerations=[{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30}]),
    )
    world.put("pods", pod("stays", "w0", tolerations=[{"operator": "Exists"}]))


def subnets(world: FaultyApiServer) -> set[str]:
    return {found["spec"].get("podCIDR") for found in world.all("nodes")} - {None}


def ended_job(world: FaultyApiServer) -> None:
    now = rfc3339(world.clock.wall())
    done = [{"type": kind, "status": "True", "lastTransitionTime": now} for kind in ("SuccessCriteriaMet", "Complete")]
    status = {"conditions": done, "startTime": now, "completionTime": now}
    world.put("jobs.batch", job(ttlSecondsAfterFinished=30) | {"status": status})


def rule(verb: str) -> Object:
    return {"apiGroups": [""], "resources": ["pods"], "verbs": [verb]}


def roles(world: FaultyApiServer) -> None:
    world.put(ROLES, {"metadata": {"name": "all"}, "rules": [],
                      "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"to": "all"}}]}})  # fmt: skip
    for name in ("a", "b"):
        world.put(ROLES, {"metadata": {"name": name, "labels": {"to": "all"}}, "rules": [rule(name)]})


def quota(world: FaultyApiServer) -> None:
    world.put("resourcequotas", {"metadata": {"name": "q", "namespace": "default"}, "spec": {"hard": {"pods": "9"}}})
    for number in range(3):
        world.put("pods", pod(f"p{number}", "w0"))


def expired_token(world: FaultyApiServer) -> None:
    world.put("namespaces", {"metadata": {"name": "kube-system"}})
    expiration = base64.b64encode(rfc3339(world.clock.wall() + 60).encode()).decode()
    metadata = {"name": "bootstrap-token-abcdef", "namespace": "kube-system"}
    world.put("secrets", {"metadata": metadata, "data": {"expiration": expiration}})


def kubelets_that_join(world: FaultyApiServer) -> None:
    for number in (1, 2):
        pem = request_pem(f"system:node:w{number}", ("system:nodes",))
        world.put(CSRS, signing_request(f"w{number}", KUBELET_CLIENT_SIGNER, pem))


def is_signed(csr: Object) -> bool:
    return bool((csr.get("status") or {}).get("certificate"))


def approved_and_unreadable(world: FaultyApiServer) -> None:
    approved = {"type": "Approved", "status": "True", "lastUpdateTime": rfc3339(world.clock.wall())}
    world.put(CSRS, signing_request("odd", API_CLIENT_SIGNER, request_pem("ada", ())))
    world.edit(CSRS, "odd", {"status": {"conditions": [approved]}}, "approval")
    world.edit_stored(CSRS, "odd", {"spec": {"request": base64.b64encode(b"no request").decode()}})


def accounts_with_tokens(world: FaultyApiServer) -> None:
    world.put("serviceaccounts", {"metadata": {"name": "robot", "namespace": "default"}})
    for name in ("robot", "gone"):
        metadata = {"name": name, "namespace": "default", "annotations": {ACCOUNT_NAME_ANNOTATION: name}}
        world.put("secrets", {"metadata": metadata, "type": SECRET_TYPE})


def deleted_namespace(world: FaultyApiServer) -> None:
    for name in ("going", "staying"):
        world.put("namespaces", {"metadata": {"name": name}, "spec": {"finalizers": ["kubernetes"]}})
        for resource in ("configmaps", "secrets", "pods"):
            for number in range(2):
                metadata = {"name": f"a{number}", "namespace": name}
                world.put(resource, (pod("", "") if resource == "pods" else {}) | {"metadata": metadata})
    world.remove("namespaces", world.objects["namespaces"]["going"])


def namespaces_used(world: FaultyApiServer) -> list[set[str]]:
    used = [{found["metadata"]["namespace"] for found in world.all(one)} for one in ("configmaps", "secrets", "pods")]
    return [{found["metadata"]["name"] for found in world.all("namespaces")} - {"default"}, *used]


def replicated(world: FaultyApiServer) -> None:
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "c:1"}]}}
    spec = {"replicas": 3, "selector": labels, "template": template}
    world.put("replicationcontrollers", {"metadata": {"name": "web", "namespace": "default"}, "spec": spec})


CASES = {
    "accounts": Case(
        (ServiceAccountController, RootCaPublisher),
        namespaces,
        lambda world: len(world.all("serviceaccounts")) == len(world.all("configmaps")) == 2,
    ),
    "subnets": Case(
        (NodeIpamController,),
        lambda world: [world.put("nodes", node(f"w{number}")) for number in range(5)],
        lambda world: len(subnets(world)) == 5,
    ),
    "taints": Case(
        (TaintEvictionController,),
        tainted,
        lambda world: [found["metadata"]["name"] for found in world.all("pods")] == ["stays"],
    ),
    "pods of a node that is gone": Case(
        (PodGcController,),
        lambda world: [world.put("nodes", node("w0")), world.put("pods", pod("a", "w0")),
                       world.put("pods", pod("b", "gone"))],
        lambda world: [found["metadata"]["name"] for found in world.all("pods")] == ["a"],
    ),
    "a silent node": Case(
        (NodeLifecycleController,),
        lambda world: world.put("nodes", node("w0")),
        lambda world: world.all("nodes")[0]["status"]["conditions"][0]["status"] == "Unknown",
    ),
    "jobs after their end": Case(
        (TtlAfterFinishedController, GarbageCollector), ended_job, lambda world: not world.all("jobs.batch")
    ),
    "aggregated roles": Case(
        (ClusterRoleAggregationController,),
        roles,
        lambda world: world.objects[ROLES]["all"]["rules"] == [rule("a"), rule("b")],
    ),
    "a namespace that is deleted": Case(
        (NamespaceController,), deleted_namespace, lambda world: namespaces_used(world) == [{"staying"}] * 4
    ),
    "replicas of a ReplicationController": Case(
        (ReplicationControllerController,),
        replicated,
        lambda world: world.all("replicationcontrollers")[0]["status"]["readyReplicas"] == len(world.all("pods")) == 3,
    ),
    "quotas": Case(
        (ResourceQuotaController,),
        quota,
        lambda world: world.all("resourcequotas")[0]["status"]["used"] == {"pods": "3"},
    ),
    "certificate requests": Case(
        (CsrCleanerController,),
        lambda world: world.put(CSRS, signing_request("old", API_CLIENT_SIGNER, request_pem("ada", ()))),
        lambda world: not world.all(CSRS),
    ),
    "bootstrap tokens": Case((TokenCleaner,), expired_token, lambda world: not world.all("secrets")),
    "certificates of nodes": Case(
        (CsrApprovingController, CsrSigningController),
        kubelets_that_join,
        lambda world: [len(found["status"]["conditions"]) for found in world.all(CSRS) if is_signed(found)] == [1, 1],
    ),
    "certificates that are not to be had": Case(
        (CsrApprovingController, CsrSigningController),
        approved_and_unreadable,
        lambda world: [one["type"] for one in world.all(CSRS)[0]["status"]["conditions"]] == ["Approved", "Failed"],
    ),
    "tokens of accounts": Case(
        (ServiceAccountTokenController,),
        accounts_with_tokens,
        lambda world: [found["metadata"]["name"] for found in world.all("secrets")] == ["robot"]
        and world.all("secrets")[0]["data"].keys() == {"ca.crt", "namespace", "token"},
    ),
}  # fmt: skip


@pytest.fixture(scope="module")
def data_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    found = tmp_path_factory.mktemp("data")
    began = datetime.datetime.fromtimestamp(ManualClock().wall(), datetime.UTC)
    ensure_pki(found, ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])}), RenewalOptions(began))
    return found


@pytest.mark.parametrize("seed", tiered(range(3)))
@pytest.mark.parametrize("name", CASES)
def test_controller_converges_after_crashes_and_stops_writing(name, seed, data_dir):
    case = CASES[name]
    simulation = Simulation(seed, [*case.controllers], **FAULTS)
    simulation.data_dir = data_dir
    case.begin(simulation.world)
    simulation.run_long(STEPS)
    simulation.world.faults = Faults(simulation.rng)
    simulation.run_long(STEPS)
    assert case.is_done(simulation.world), simulation.world.objects
    writes = simulation.world.writes
    simulation.run_long(STEPS)
    assert simulation.world.writes == writes
