"""Tests that a compromised kubelet cannot reach beyond its own Node and Pods."""

import base64

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from kubus.actors.apiserver.admission.plugins.settings import AdmissionSettings
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from tests.actors.apiserver.api_harness import pod, with_account, with_api

PODS = "/api/v1/namespaces/default/pods"
NODES = "/api/v1/nodes"
SECRETS = "/api/v1/namespaces/default/secrets"
KUBELET = Identity("system:node:w1", ("system:nodes", AUTHENTICATED), nodes=frozenset({"w1"}))
REFERENCES = {
    "environment": (
        {"containers": [{"name": "a", "image": "a", "envFrom": [{"secretRef": {"name": "s"}}]}]},
        "secrets",
    ),
    "variable": (
        {"containers": [{"name": "a", "image": "a",
                         "env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "s", "key": "k"}}}]}]},
        "configmaps",
    ),
    "pull secret": ({"imagePullSecrets": [{"name": "s"}]}, "secrets"),
    "projected volume": (
        {"volumes": [{"name": "v", "projected": {"sources": [{"secret": {"name": "s"}}]}}]},
        "secrets",
    ),
    "claim": ({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "s"}}]}, "persistentvolumeclaims"),
    "account": ({"serviceAccountName": "default"}, "a service account"),
}  # fmt: skip


async def registered(api, name: str = "w1") -> dict:
    _, node = await api.post(NODES, {"kind": "Node", "apiVersion": "v1", "metadata": {"name": name}})
    await api.server.barrier.wait_until_fresh()
    return node


def mirror(name: str, node: dict, **spec) -> dict:
    made = pod(name, "w1", **spec)
    made["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "x"}
    owner = {"apiVersion": "v1", "kind": "Node", "name": "w1", "uid": node["metadata"]["uid"], "controller": True}
    made["metadata"]["ownerReferences"] = [owner]
    return made


@with_api()
async def test_mirror_pod_cannot_reference_objects_or_grant_access(api):
    api.server.admission = AdmissionSettings(disabled=frozenset({"ServiceAccount"}))  # it denies some of these first
    await with_account(api)
    node = await registered(api)
    await api.must("POST", SECRETS, {"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "s"}})
    for spec, named in REFERENCES.values():
        status, answer = await api.post(PODS, mirror("m", node, **spec), identity=KUBELET)
        assert status == 403 and answer["message"].endswith(f"can not create pods that reference {named}")
    assert (await api.post(PODS, mirror("m", node), identity=KUBELET))[0] == 201
    # One that somebody else made, or that an earlier version let through, grants nothing either.
    await api.must("POST", PODS, mirror("n", node, imagePullSecrets=[{"name": "s"}]))
    await api.server.barrier.wait_until_fresh()
    assert (await api.get(f"{SECRETS}/s", identity=KUBELET))[0] == 403


@with_api()
async def test_a_mirror_pod_belongs_to_its_node(api):
    await with_account(api)
    node = await registered(api)
    wrong = [
        ({"name": "w2"}, "an owner reference set to itself"),
        ({"kind": "Pod"}, "an owner reference set to itself"),
        ({"controller": False}, "a controller owner reference set to itself"),
        ({"blockOwnerDeletion": True}, "must not set blockOwnerDeletion"),
        ({"uid": "other"}, "UID mismatch"),
    ]
    for change, why in wrong:
        made = mirror("m", node)
        made["metadata"]["ownerReferences"][0] |= change
        status, answer = await api.post(PODS, made, identity=KUBELET)
        assert status == 403 and why in answer["message"]
    del made["metadata"]["ownerReferences"]
    assert (await api.post(PODS, made, identity=KUBELET))[0] == 403


@with_api()
async def test_kubelet_cannot_remove_its_nodes_taints(api):
    await registered(api)
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "x"}
    change = {"metadata": {"ownerReferences": [owner]}}
    status, answer = await api.patch(f"{NODES}/w1", change, identity=KUBELET)
    assert status == 403 and answer["message"].endswith('node "w1" is not allowed to modify ownerReferences')
    assert (await api.delete(f"{NODES}/w1", identity=KUBELET))[0] == 403
    assert (await api.patch(f"{NODES}/w1", {"metadata": {"labels": {"a": "b"}}}, identity=KUBELET))[0] == 200


@with_api()
async def test_kubelet_writes_only_its_own_csinode_and_resource_slices(api):
    def csi_node(name: str) -> dict:
        metadata, spec = {"name": name}, {"drivers": []}
        return {"kind": "CSINode", "apiVersion": "storage.k8s.io/v1", "metadata": metadata, "spec": spec}

    def devices(name: str, node: str) -> dict:
        spec = {"driver": "d.example.com", "nodeName": node, "devices": [],
                "pool": {"name": node, "generation": 1, "resourceSliceCount": 1}}  # fmt: skip
        return {"kind": "ResourceSlice", "apiVersion": "resource.k8s.io/v1", "metadata": {"name": name}, "spec": spec}

    csi_nodes, slices = "/apis/storage.k8s.io/v1/csinodes", "/apis/resource.k8s.io/v1/resourceslices"
    for name in ("w1", "w2"):
        await api.must("POST", slices, devices(f"of-{name}", name))
    await api.server.barrier.wait_until_fresh()
    statuses = [
        (await api.post(csi_nodes, csi_node("w1"), identity=KUBELET))[0],
        (await api.post(csi_nodes, csi_node("w2"), identity=KUBELET))[0],
        (await api.post(slices, devices("new", "w1"), identity=KUBELET))[0],
        (await api.post(slices, devices("newer", "w2"), identity=KUBELET))[0],
        (await api.get(f"{slices}/of-w1", identity=KUBELET))[0],
        (await api.get(f"{slices}/of-w2", identity=KUBELET))[0],
        (await api.delete(f"{slices}/of-w1", identity=KUBELET))[0],
        (await api.delete(f"{slices}/of-w2", identity=KUBELET))[0],
    ]
    assert statuses == [201, 403, 201, 403, 200, 403, 200, 403]


@with_api()
async def test_kubelet_gets_tokens_only_for_its_pods_audiences(api):
    await with_account(api)
    sources = [{"serviceAccountToken": {"path": "t", "audience": "vault"}}]
    inline = {"name": "c", "csi": {"driver": "d.example.com"}}
    driver = {"kind": "CSIDriver", "apiVersion": "storage.k8s.io/v1", "metadata": {"name": "d.example.com"},
              "spec": {"tokenRequests": [{"audience": "cloud"}], "volumeLifecycleModes": ["Ephemeral"]}}  # fmt: skip
    await api.must("POST", "/apis/storage.k8s.io/v1/csidrivers", driver)
    volumes = [{"name": "v", "projected": {"sources": sources}}, inline]
    made = await api.must("POST", PODS, pod("a", "w1", volumes=volumes))
    await api.server.barrier.wait_until_fresh()

    async def request_token(*audiences: str) -> tuple[int, str]:
        bound = {"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": made["metadata"]["uid"]}
        body = {"kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1",
                "spec": {"audiences": list(audiences), "boundObjectRef": bound}}  # fmt: skip
        path = "/api/v1/namespaces/default/serviceaccounts/default/token"
        status, answer = await api.post(path, body, identity=KUBELET)
        return status, answer.get("message", "")

    assert [(await request_token(*wanted))[0] for wanted in ((), ("vault",), ("cloud",))] == [201, 201, 201]
    status, why = await request_token("bank")
    assert status == 403 and 'audience "bank" not found in pod spec volume, system:node:w1 is not authorized' in why
    assert (await request_token("vault", "cloud"))[0] == 403
    role = {"kind": "ClusterRole", "apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "audience"},
            "rules": [{"verbs": ["request-serviceaccounts-token-audience"], "apiGroups": [""],
                       "resources": ["bank"]}]}  # fmt: skip
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "audience"}
    group = {"kind": "Group", "apiGroup": "rbac.authorization.k8s.io", "name": "system:nodes"}
    binding = {"kind": "ClusterRoleBinding", "apiVersion": "rbac.authorization.k8s.io/v1",
               "metadata": {"name": "audience"}, "roleRef": reference, "subjects": [group]}  # fmt: skip
    await api.must("POST", "/apis/rbac.authorization.k8s.io/v1/clusterroles", role)
    await api.must("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
    await api.server.barrier.wait_until_fresh()
    assert (await request_token("bank"))[0] == 201


@with_api()
async def test_kubelet_csr_must_use_its_own_name(api):
    key = ec.generate_private_key(ec.SECP256R1())

    async def create_csr(user: str) -> int:
        names = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:nodes")]
        subject = x509.Name([*names, x509.NameAttribute(NameOID.COMMON_NAME, user)])
        made = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
        request = base64.b64encode(made.public_bytes(serialization.Encoding.PEM)).decode()
        spec = {"request": request, "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
                "usages": ["digital signature", "client auth"]}  # fmt: skip
        body = {"kind": "CertificateSigningRequest", "apiVersion": "certificates.k8s.io/v1",
                "metadata": {"generateName": "c-"}, "spec": spec}  # fmt: skip
        path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
        return (await api.post(path, body, identity=KUBELET))[0]

    assert [await create_csr("system:node:w1"), await create_csr("system:node:w2")] == [201, 403]


@with_api()
async def test_kubelet_can_read_csi_secrets_of_its_pods_volumes(api):
    def volume(name: str, claim: str, **references: dict) -> dict:
        source = {"driver": "d.example.com", "volumeHandle": name, **references}
        spec = {"csi": source, "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"},
                "claimRef": {"namespace": "default", "name": claim}}  # fmt: skip
        return {"kind": "PersistentVolume", "apiVersion": "v1", "metadata": {"name": name}, "spec": spec}

    await with_account(api)
    for name in ("stage", "publish", "attach"):
        await api.must("POST", SECRETS, {"kind": "Secret", "apiVersion": "v1", "metadata": {"name": name}})
    claims = "/api/v1/namespaces/default/persistentvolumeclaims"
    for claim, wanted in (("mine", "stage"), ("other", "publish")):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": claim}
        await api.must(
            "POST",
            claims,
            {"kind": "PersistentVolumeClaim", "apiVersion": "v1", "metadata": {"name": claim}, "spec": spec},
        )
        references = {f"node{wanted.title()}SecretRef": {"namespace": "default", "name": wanted},
                      "controllerPublishSecretRef": {"namespace": "default", "name": "attach"}}  # fmt: skip
        await api.must("POST", "/api/v1/persistentvolumes", volume(claim, claim, **references))
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "mine"}}]
    await api.must("POST", PODS, pod("a", "w1", volumes=volumes))
    await api.server.barrier.wait_until_fresh()
    statuses = [(await api.get(f"{SECRETS}/{name}", identity=KUBELET))[0] for name in ("stage", "publish", "attach")]
    assert statuses == [200, 403, 403]


@with_api()
async def test_kubelet_cannot_change_the_metadata_of_a_claim_through_its_status(api):
    await with_account(api)
    claims = "/api/v1/namespaces/default/persistentvolumeclaims"
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    await api.must("POST", claims, {"metadata": {"name": "c"}, "spec": spec})
    await api.must("POST", PODS, pod("a", "w1", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]))
    await api.server.barrier.wait_until_fresh()
    resized = {"status": {"capacity": {"storage": "2Gi"}}}
    assert (await api.patch(f"{claims}/c/status", resized, identity=KUBELET))[0] == 200
    assert (await api.patch(f"{claims}/c/status", {"metadata": {"finalizers": None}}, identity=KUBELET))[0] == 403
