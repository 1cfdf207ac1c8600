"""The default FlowSchemas and PriorityLevelConfigurations, with the same values as in Kubernetes.

`exempt` and `catch-all` are mandatory. They apply even if their objects are missing, and are restored when changed or
deleted. The others are suggested. They are created once, and updated while they have the autoupdate annotation.
"""

from kubus.api import features
from kubus.api.meta import Object

AUTOUPDATE_ANNOTATION = "apf.kubernetes.io/autoupdate-spec"
API_VERSION = "flowcontrol.apiserver.k8s.io/v1"


_ALL_RESOURCES: list[Object] = [
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": True, "namespaces": ["*"]}
]
_ALL_PATHS: list[Object] = [{"verbs": ["*"], "nonResourceURLs": ["*"]}]


def _priority_level(name: str, spec: Object) -> Object:
    annotations = {AUTOUPDATE_ANNOTATION: "true"}
    metadata = {"name": name, "annotations": annotations}
    return {"kind": "PriorityLevelConfiguration", "apiVersion": API_VERSION, "metadata": metadata, "spec": spec}


def _limited_priority_level(name: str, shares: int, lendable: int, queuing: tuple[int, int, int] | None) -> Object:
    """Return a PriorityLevelConfiguration of type Limited. If `queuing` is None, it rejects excess requests."""
    response: Object = {"type": "Reject"}
    if queuing is not None:
        queues, hand, length = queuing
        response = {"type": "Queue", "queuing": {"queues": queues, "handSize": hand, "queueLengthLimit": length}}
    limited = {"nominalConcurrencyShares": shares, "lendablePercent": lendable, "limitResponse": response}
    return _priority_level(name, {"type": "Limited", "limited": limited})


def _flow_schema(name: str, precedence: int, level: str, rules: list[Object], by: str = "ByUser") -> Object:
    spec: Object = {"priorityLevelConfiguration": {"name": level}, "matchingPrecedence": precedence, "rules": rules}
    if by:
        spec["distinguisherMethod"] = {"type": by}
    metadata = {"name": name, "annotations": {AUTOUPDATE_ANNOTATION: "true"}}
    return {"kind": "FlowSchema", "apiVersion": API_VERSION, "metadata": metadata, "spec": spec}


def _policy_rule(
    subjects: list[Object], resources: list[Object] | None = None, paths: list[Object] | None = None
) -> Object:
    rule: Object = {"subjects": subjects}
    if resources:
        rule["resourceRules"] = resources
    if paths:
        rule["nonResourceRules"] = paths
    return rule


def _match_all_rules(*subjects: Object) -> list[Object]:
    return [_policy_rule(list(subjects), _ALL_RESOURCES, _ALL_PATHS)]


def _resource_rule(verbs: list[str], group: str, resources: list[str], *, cluster: bool = False) -> Object:
    rule: Object = {"verbs": verbs, "apiGroups": [group], "resources": resources, "namespaces": ["*"]}
    if cluster:
        rule["clusterScope"] = True
    return rule


def _user_subject(name: str) -> Object:
    return {"kind": "User", "user": {"name": name}}


def _group_subject(name: str) -> Object:
    return {"kind": "Group", "group": {"name": name}}


def _service_account_subject(name: str) -> Object:
    return {"kind": "ServiceAccount", "serviceAccount": {"namespace": "kube-system", "name": name}}


_ALL_USERS = (_group_subject("system:unauthenticated"), _group_subject("system:authenticated"))
_CONTROLLERS, _SCHEDULER = _user_subject("system:kube-controller-manager"), _user_subject("system:kube-scheduler")
_LEADER_ELECTION_VERBS = ["get", "create", "update"]
_LEASES = _resource_rule(_LEADER_ELECTION_VERBS, "coordination.k8s.io", ["leases"])
_NODES = _group_subject("system:nodes")
_NODE_HEARTBEATS = [
    _resource_rule(["*"], "", ["nodes", "nodes/status"], cluster=True),
    _resource_rule(["*"], "coordination.k8s.io", ["leases"]),
]
_ENDPOINTS_RULE = _policy_rule(
    [_CONTROLLERS, *map(_service_account_subject, ("endpoint-controller", "endpointslicemirroring-controller"))],
    [_resource_rule(_LEADER_ELECTION_VERBS, "", ["endpoints"])],
)
_PROBE_PATHS = [{"verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"]}]

MANDATORY_LEVELS: tuple[Object, ...] = (
    _priority_level("exempt", {"type": "Exempt", "exempt": {"nominalConcurrencyShares": 0, "lendablePercent": 0}}),
    _limited_priority_level("catch-all", 5, 0, None),
)
MANDATORY_SCHEMAS: tuple[Object, ...] = (
    _flow_schema("exempt", 1, "exempt", _match_all_rules(_group_subject("system:masters")), by=""),
    _flow_schema("catch-all", 10_000, "catch-all", _match_all_rules(*_ALL_USERS)),
)
SUGGESTED_LEVELS: tuple[Object, ...] = (
    _limited_priority_level("system", 30, 33, (64, 6, 50)),
    _limited_priority_level("node-high", 40, 25, (64, 6, 50)),
    _limited_priority_level("leader-election", 10, 0, (16, 4, 50)),
    _limited_priority_level("workload-high", 40, 50, (128, 6, 50)),
    _limited_priority_level("workload-low", 100, 90, (128, 6, 50)),
    _limited_priority_level("global-default", 20, 50, (128, 6, 50)),
)
SUGGESTED_SCHEMAS: tuple[Object, ...] = (
    _flow_schema("probes", 2, "exempt", [_policy_rule(list(_ALL_USERS), None, _PROBE_PATHS)], by=""),
    _flow_schema(
        "system-leader-election",
        100,
        "leader-election",
        [_policy_rule([_CONTROLLERS, _SCHEDULER, _service_account_subject("*")], [_LEASES])],
    ),
    _flow_schema("system-node-high", 400, "node-high", [_policy_rule([_NODES], _NODE_HEARTBEATS)]),
    _flow_schema("system-nodes", 500, "system", _match_all_rules(_NODES)),
    _flow_schema("kube-controller-manager", 800, "workload-high", _match_all_rules(_CONTROLLERS), by="ByNamespace"),
    _flow_schema("kube-scheduler", 800, "workload-high", _match_all_rules(_SCHEDULER), by="ByNamespace"),
    _flow_schema(
        "kube-system-service-accounts",
        900,
        "workload-high",
        _match_all_rules(_service_account_subject("*")),
        by="ByNamespace",
    ),
    _flow_schema("service-accounts", 9000, "workload-low", _match_all_rules(_group_subject("system:serviceaccounts"))),
    _flow_schema("global-default", 9900, "global-default", _match_all_rules(*_ALL_USERS)),
)
_LEGACY_SCHEMAS = (  # for leader election with Endpoints or ConfigMaps
    _flow_schema("endpoint-controller", 150, "workload-high", [_ENDPOINTS_RULE]),
    _flow_schema(
        "workload-leader-election",
        200,
        "leader-election",
        [
            _policy_rule(
                [_service_account_subject("*")],
                [_resource_rule(_LEADER_ELECTION_VERBS, "", ["endpoints", "configmaps"]), _LEASES],
            )
        ],
    ),
)


def suggested_schemas() -> tuple[Object, ...]:
    """Return the suggested FlowSchemas of the cluster's Kubernetes version."""
    return SUGGESTED_SCHEMAS if retired_schemas() else SUGGESTED_SCHEMAS + _LEGACY_SCHEMAS


def retired_schemas() -> tuple[Object, ...]:
    """Return the FlowSchemas that only earlier Kubernetes versions suggest."""
    return _LEGACY_SCHEMAS if features.enabled("LeaseOnlyLeaderElection") else ()


def default_objects() -> list[Object]:
    """Return the default PriorityLevelConfigurations, followed by the default FlowSchemas."""
    return [*MANDATORY_LEVELS, *SUGGESTED_LEVELS, *MANDATORY_SCHEMAS, *suggested_schemas()]


def is_mandatory(obj: Object) -> bool:
    """Return whether a FlowSchema or priority level is one that must always exist."""
    return obj["metadata"]["name"] in ("exempt", "catch-all")
