"""Records what a client sees in an envtest control plane, in a form that is the same for each run.

expected.yaml has the records of the real etcd and kube-apiserver. tests/judges/differential/long_envtest.py checks that
file.
"""

import base64
import contextlib
import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml

from tests.processes.envtest.control_plane import ADVERTISED, TIMEOUT_S, Client, ControlPlane, TinyCa
from tests.processes.envtest.custom_resources import record_validation
from tests.processes.envtest.validation_rules import record_rules
from tests.support.polling import eventually

EXPECTED_FILE = Path(__file__).with_name("expected.yaml")
DEFAULT = "/api/v1/namespaces/default"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
Record = dict[str, Any]


def expected(name: str) -> Record:
    return yaml.safe_load(EXPECTED_FILE.read_text())[name]


def pod(name: str, **spec: Any) -> Record:
    return {"metadata": {"name": name}, "spec": {"containers": [{"name": "app", "image": "app:1"}], **spec}}


def named(name: str, **metadata: Any) -> Record:
    return {"metadata": {"name": name, **metadata}}


def outcome(response: tuple[int, Any]) -> Any:
    status, body = response
    return status if status < 300 else f"{status} {body['message'] if isinstance(body, dict) else body}"


def record_default_flags(programs: Mapping[str, str], directory: Path) -> Record:
    with ControlPlane(programs, directory, [ADVERTISED]) as plane, webhook_server(plane.directory) as client_config:
        return {
            "initial objects": _initial_objects(plane),
            "no controllers": _without_controllers(plane.admin),
            "quota": _quota(plane.admin),
            "users": _users(plane),
            "tokens": _tokens(plane),
            "admission webhooks": _admission_webhooks(plane.admin, client_config),
            "conversion webhook": _conversion_webhook(plane.admin, client_config),
            "restart": _restart(plane),
        }


def _initial_objects(plane: ControlPlane) -> Record:
    admin = plane.admin
    service = eventually(lambda: admin.get(f"{DEFAULT}/services/kubernetes"), "the Service", TIMEOUT_S)
    endpoints = eventually(lambda: admin.get(f"{DEFAULT}/endpoints/kubernetes"), "its Endpoints", TIMEOUT_S)
    path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    authentication = eventually(lambda: admin.get(path), "the client CA", TIMEOUT_S)
    plurals = ("namespaces", "nodes", "pods", "secrets", "serviceaccounts", "services", "events")
    classes = (
        "storage.k8s.io/v1/storageclasses",
        "networking.k8s.io/v1/ingressclasses",
        "node.k8s.io/v1/runtimeclasses",
    )
    return {
        **{plural: admin.names(f"/api/v1/{plural}") for plural in plurals},
        **{path: admin.names(f"/apis/{path}") for path in (*classes, "scheduling.k8s.io/v1/priorityclasses")},
        "groups": sorted(group["name"] for group in admin.get("/apis")["groups"]),
        "apiservices": admin.names("/apis/apiregistration.k8s.io/v1/apiservices"),
        "configmaps in default": admin.names(f"{DEFAULT}/configmaps"),
        "rules of the aggregated role admin": admin.get(f"{RBAC}/clusterroles/admin").get("rules") or [],
        "cluster IP": service["spec"]["clusterIP"],
        "endpoints": endpoints["subsets"][0]["addresses"],
        "client CA": {
            key: text == (plane.cert_dir / "client-cert-auth-ca.crt").read_text()
            for key, text in authentication["data"].items()
        },
    }


def _without_controllers(admin: Client) -> Record:
    admin.create("/api/v1/namespaces", named("team"))
    team = "/api/v1/namespaces/team"
    created = admin.create(f"{team}/pods", pod("app"))
    node = admin.create("/api/v1/nodes", named("node"))
    owner = admin.create(f"{team}/configmaps", named("owner"))
    admin.create(f"{team}/configmaps", named("dependent", ownerReferences=[_reference_to(owner)]))
    admin.request("DELETE", f"{team}/configmaps/owner")
    admin.create(f"{team}/configmaps", named("foreground"))
    admin.request("DELETE", f"{team}/configmaps/foreground", {"propagationPolicy": "Foreground"})
    admin.create(f"{team}/pods", pod("bound", nodeName="node"))
    deleted = {name: admin.request("DELETE", f"{team}/pods/{name}")[0] for name in ("app", "bound")}
    admin.request("DELETE", team)
    late = named("late")
    refusal = eventually(
        lambda: (r := admin.request("POST", f"{team}/secrets?dryRun=All", late))[0] == 403 and r, "403", TIMEOUT_S
    )
    return {
        "pod": {"spec": created["spec"], "phase": created["status"]["phase"]},
        "node": node["spec"],
        "deleted pods": deleted,
        "remaining pods": admin.names(f"{team}/pods"),
        "namespace": admin.get(team)["status"],
        "create in a terminating namespace": outcome(refusal),
        "configmaps": admin.names(f"{team}/configmaps"),
        "serviceaccounts": admin.names(f"{team}/serviceaccounts"),
    }


def _quota(admin: Client) -> Record:
    """Record how a quota is enforced when only the test writes its status."""
    admin.create("/api/v1/namespaces", named("limited"))
    limited, hard = "/api/v1/namespaces/limited", {"secrets": "0"}
    admin.create(f"{limited}/resourcequotas", named("quota") | {"spec": {"hard": hard}})

    def try_secret() -> str:
        return str(outcome(admin.request("POST", f"{limited}/secrets?dryRun=All", named("secret"))))

    def refusal_with(status: Record, word: str) -> str:
        admin.request("PATCH", f"{limited}/resourcequotas/quota/status", {"status": status})
        return eventually(lambda: word in (found := try_secret()) and found, f"a refusal with {word!r}", TIMEOUT_S)

    return {
        "without status": try_secret(),
        "without usage": refusal_with({"hard": hard}, "unknown"),
        "with usage": refusal_with({"used": hard}, "exceeded"),
    }


def _reference_to(owner: Record, **more: Any) -> Record:
    metadata = owner["metadata"]
    return {"apiVersion": "v1", "kind": owner["kind"], "name": metadata["name"], "uid": metadata["uid"], **more}


def _who(client: Client) -> Record:
    user = client.create("/apis/authentication.k8s.io/v1/selfsubjectreviews", {})["status"]["userInfo"]
    return {"username": user["username"], "groups": sorted(user["groups"])}


def _grant(admin: Client, client: Client, user: str, verbs: list[str], resource: str) -> None:
    name = f"{user}-{verbs[0]}-{resource}".replace(":", "-").replace("/", "-")
    admin.create(
        f"{RBAC}/clusterroles", named(name) | {"rules": [{"apiGroups": [""], "resources": [resource], "verbs": verbs}]}
    )
    binding = {"roleRef": {"kind": "ClusterRole", "name": name}, "subjects": [{"kind": "User", "name": user}]}
    admin.create(f"{RBAC}/clusterrolebindings", named(name) | binding)
    plural, _, subresource = resource.partition("/")
    review = {"spec": {"resourceAttributes": {"verb": verbs[0], "resource": plural, "subresource": subresource}}}
    path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    eventually(lambda: client.create(path, review)["status"]["allowed"], f"the role {name}", TIMEOUT_S)


def _users(plane: ControlPlane) -> Record:
    user, anonymous = plane.add_user("jane", ["developers", "testers"]), plane.client_with_token("")
    kubelet = plane.add_user("system:node:node", ["system:nodes"])
    record = {
        "identity": _who(user),
        "without a role": outcome(user.request("GET", f"{DEFAULT}/secrets")),
        "anonymous": {path: outcome(anonymous.request("GET", path)) for path in ("/readyz", "/version", "/api")},
        "invalid token": outcome(plane.client_with_token("invalid").request("GET", "/api")),
        "kubelet without a role": outcome(kubelet.request("GET", "/api/v1/nodes/node")),
    }
    _grant(plane.admin, user, "jane", ["list"], "secrets")
    _grant(plane.admin, kubelet, "system:node:node", ["create"], "nodes")
    return record | {
        "with a role": outcome(user.request("GET", f"{DEFAULT}/secrets")),
        "kubelet creates another Node": outcome(kubelet.request("POST", "/api/v1/nodes", named("other"))),
    }


def _request_token(plane: ControlPlane, account: str) -> str:
    plane.admin.create(f"{DEFAULT}/serviceaccounts", named(account))
    return plane.admin.create(f"{DEFAULT}/serviceaccounts/{account}/token", {"spec": {}})["status"]["token"]


def _tokens(plane: ControlPlane) -> Record:
    token = _request_token(plane, "operator")
    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    issuer = f"https://127.0.0.1:{plane.port}/"
    return {
        "identity": _who(plane.client_with_token(token)),
        "issuer and audience": [claims["iss"] == issuer, claims["aud"] == [issuer]],
        "discovery": plane.admin.get("/.well-known/openid-configuration")["issuer"] == issuer,
    }


class _WebhookHandler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request, path = review.pop("request"), self.path.partition("?")[0]
        if self.server.respond is not None:
            response = self.server.respond(path, request)
        elif path.endswith("/convert"):
            objects = [
                each | {"apiVersion": request["desiredAPIVersion"], "via": "hook"} for each in request["objects"]
            ]
            response = {"result": {"status": "Success"}, "convertedObjects": objects}
        elif path.endswith("/mutate"):
            seen = {"user": request["userInfo"]["username"], "path": self.requestline.split()[1]}
            patch = json.dumps([{"op": "add", "path": "/data", "value": seen}]).encode()
            response = {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}
        else:
            response = {"allowed": request["name"] != "denied", "status": {"code": 403, "message": "not this name"}}
        body = json.dumps(review | {"response": {"uid": request["uid"]} | response}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments: Any) -> None:
        """Keep the test's output free of request logs."""


@contextlib.contextmanager
def webhook_server(directory: Path, respond: Callable[[str, Record], Record] | None = None) -> Iterator[Record]:
    """Serve webhooks on loopback, and yield a clientConfig. As in envtest, its CA bundle is the serving certificate."""
    TinyCa().write_serving_pair(directory / "tls")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), _WebhookHandler) as server:
        server.respond = respond
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.socket.listen(socket.SOMAXCONN)  # controllers call at the same time
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            bundle = base64.b64encode((directory / "tls.crt").read_bytes()).decode()
            yield {"url": f"https://127.0.0.1:{server.server_port}/", "caBundle": bundle}
        finally:
            server.shutdown()


def _install_webhook(admin: Client, kind: str, client_config: Record, path: str) -> None:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    hook = {
        "name": f"{kind}.example.com",
        "clientConfig": client_config | {"url": client_config["url"] + path},
        "rules": [rule],
        "objectSelector": {"matchLabels": {"hook": "yes"}},
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "timeoutSeconds": 30,
    }
    admin.create(f"{ADMISSION}/{kind}webhookconfigurations", named(kind) | {"webhooks": [hook]})


def _try_config_map(admin: Client, name: str) -> tuple[int, Any]:
    return admin.request("POST", f"{DEFAULT}/configmaps?dryRun=All", named(name, labels={"hook": "yes"}))


def _admission_webhooks(admin: Client, client_config: Record) -> Record:
    _install_webhook(admin, "mutating", client_config, "/mutate")  # some releases of envtest double the slash
    _install_webhook(admin, "validating", client_config, "validate")
    eventually(lambda: _try_config_map(admin, "denied")[0] != 201, "the validating webhook", TIMEOUT_S)
    return {
        "denied": outcome(_try_config_map(admin, "denied")),
        "mutated": eventually(lambda: _try_config_map(admin, "allowed")[1].get("data"), "the mutation", TIMEOUT_S),
    }


def _conversion_webhook(admin: Client, client_config: Record) -> Record:
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"via": {"type": "string"}}}}
    hook = {
        "clientConfig": client_config | {"url": client_config["url"] + "convert"},
        "conversionReviewVersions": ["v1"],
    }
    spec = {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {"name": name, "served": True, "storage": name == "v1", "schema": schema} for name in ("v1", "v2")
        ],
        "conversion": {"strategy": "Webhook", "webhook": hook},
    }
    admin.create(CRDS, named("widgets.example.com") | {"spec": spec})
    for version in ("v1", "v2"):  # envtest also polls discovery
        eventually(lambda version=version: admin.get(f"/apis/example.com/{version}")["resources"], "the CRD", TIMEOUT_S)
    admin.create("/apis/example.com/v1/widgets", named("one") | {"apiVersion": "example.com/v1", "kind": "Widget"})
    converted = admin.get("/apis/example.com/v2/widgets/one")
    return {"apiVersion": converted["apiVersion"], "via": converted["via"]}


def _restart(plane: ControlPlane) -> Record:
    token, uid = _request_token(plane, "survivor"), plane.admin.get(DEFAULT)["metadata"]["uid"]
    status = plane.stop("kube-apiserver")
    plane.stop("etcd")
    plane.start()
    client = plane.client_with_token(token)
    return {
        "exit status of kube-apiserver": status,
        "same default namespace": plane.admin.get(DEFAULT)["metadata"]["uid"] == uid,
        "token": eventually(lambda: _who(client), "the token", TIMEOUT_S)["username"],
        "custom resources": eventually(lambda: plane.admin.names("/apis/example.com/v1/widgets"), "CRs", TIMEOUT_S),
        "namespace": plane.admin.get("/api/v1/namespaces/team")["status"],
        "configmaps": plane.admin.names("/api/v1/namespaces/team/configmaps"),
    }


def record_appended_flags(programs: Mapping[str, str], directory: Path) -> Record:
    """Record the effects of flags that suites commonly append."""
    audit_log = directory / "audit.log"
    audit_log.unlink(missing_ok=True)
    rule = {"level": "Metadata", "users": ["robot"], "resources": [{"resources": ["secrets"]}]}
    policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": [rule]}
    (directory / "policy.json").write_text(json.dumps(policy))
    (directory / "tokens.csv").write_text("secret,robot,1,robots\n")
    flags = [
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--api-audiences=operators",
        "--audit-policy-file=../policy.json",
        f"--audit-log-path={audit_log}",
        "--authorization-mode=Node",
        "--disable-admission-plugins=TaintNodesByCondition,Priority,DefaultTolerationSeconds,NamespaceLifecycle",
        "--disable-admission-plugins=StorageObjectInUseProtection,PodSecurity,ValidatingAdmissionWebhook",
        "--enable-admission-plugins=OwnerReferencesPermissionEnforcement,NodeRestriction,AlwaysPullImages",
        "--event-ttl=1m",
        "--feature-gates=WatchList=true,InPlacePodVerticalScaling=true",
        "--runtime-config=resource.k8s.io/v1=true",
        "--service-cluster-ip-range=10.217.0.0/16,fd00:10:96::/112",
        "--service-node-port-range=20000-20010",
        "--token-auth-file=../tokens.csv",
        "-v",
        "4",
    ]
    with ControlPlane(programs, directory, flags) as plane, webhook_server(plane.directory) as client_config:
        robot = plane.client_with_token("secret")
        robot.request("GET", f"{DEFAULT}/secrets/audited")
        events = eventually(lambda: audit_log.exists() and audit_log.read_text().splitlines(), "audit", TIMEOUT_S)
        token = _request_token(plane, "operator")
        return {
            "static token": _who(robot),
            "audit": [{key: json.loads(line)[key] for key in ("verb", "requestURI", "stage")} for line in events],
            "audiences": json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["aud"],
            "network": _network(plane.admin),
            "plugins": _switched_plugins(plane, client_config),
            "owner references": _owner_references(plane.admin, robot),
        }


def _network(admin: Client) -> Record:
    spec = {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "ports": [{"port": 80, "nodePort": 20005}]}
    service = eventually(lambda: admin.get(f"{DEFAULT}/services/kubernetes"), "the Service", TIMEOUT_S)
    return {
        "cluster IP": service["spec"]["clusterIP"],
        "families": admin.create(f"{DEFAULT}/services", named("web") | {"spec": spec})["spec"]["ipFamilies"],
        "endpoints": admin.names(f"{DEFAULT}/endpoints"),
    }


def _switched_plugins(plane: ControlPlane, client_config: Record) -> Record:
    admin, kubelet = plane.admin, plane.add_user("system:node:node", ["system:nodes"])
    admin.create("/api/v1/namespaces", named("strict", labels={"pod-security.kubernetes.io/enforce": "restricted"}))
    claim = named("claim") | {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}}
    _install_webhook(admin, "validating", client_config, "validate")
    _install_webhook(admin, "mutating", client_config, "mutate")
    eventually(lambda: _try_config_map(admin, "allowed")[1].get("data"), "the mutation", TIMEOUT_S)
    return {
        "pod": admin.create("/api/v1/namespaces/strict/pods", pod("app", priorityClassName="missing"))["spec"],
        "node": kubelet.create("/api/v1/nodes", named("node"))["spec"],
        "kubelet creates another Node": outcome(kubelet.request("POST", "/api/v1/nodes", named("other"))),
        "finalizers": admin.create(f"{DEFAULT}/persistentvolumeclaims", claim)["metadata"].get("finalizers"),
        "missing namespace": outcome(admin.request("POST", "/api/v1/namespaces/missing/secrets", named("secret"))),
        "validating webhook": outcome(_try_config_map(admin, "denied")),
    }


def _owner_references(admin: Client, robot: Client) -> Record:
    owner = admin.create(f"{DEFAULT}/configmaps", named("owner"))
    plain, blocking = _reference_to(owner), _reference_to(owner, blockOwnerDeletion=True)

    def create(name: str, reference: Record) -> Any:
        return outcome(robot.request("POST", f"{DEFAULT}/secrets", named(name, ownerReferences=[reference])))

    def patch(metadata: Record) -> Any:
        return outcome(robot.request("PATCH", f"{DEFAULT}/secrets/plain", {"metadata": metadata}))

    _grant(admin, robot, "robot", ["create", "patch"], "secrets")
    record = {
        "create": create("plain", plain),
        "create blocking": create("blocking", blocking),
        "unknown owner": create("unknown", blocking | {"kind": "Unknown"}),
        "change labels": patch({"labels": {"a": "b"}}),
        "remove": patch({"ownerReferences": None}),
    }
    _grant(admin, robot, "robot", ["update"], "configmaps/finalizers")
    _grant(admin, robot, "robot", ["delete"], "secrets")
    return record | {"with permissions": [create("blocking", blocking), patch({"ownerReferences": [blocking]})]}


RECORDERS = {
    "default flags": record_default_flags,
    "appended flags": record_appended_flags,
    "custom resource validation": record_validation,
    "validation rules": record_rules,
}
