"""The parts of the default RBAC policy that depend on a feature gate or on the Kubernetes version."""

from kubus.actors.apiserver.resources.bootstrap.rules import Rule, policy_rule
from kubus.api import features

_DRA, _DRA_GROUP = "DynamicResourceAllocation", "resource.k8s.io"
_SCHEDULER, _CONTROLLER = "system:kube-scheduler", "system:controller:"

_ROLE_GATES = {
    "system:cluster-trust-bundle-discovery": "ClusterTrustBundle",
    f"{_CONTROLLER}kube-apiserver-serving-clustertrustbundle-publisher": "ClusterTrustBundle",
    f"{_CONTROLLER}podcertificaterequestcleaner": "PodCertificateRequest",
    f"{_CONTROLLER}storage-version-migrator-controller": "StorageVersionMigrator",
    f"{_CONTROLLER}device-taint-eviction-controller": "DRADeviceTaints",
    f"{_CONTROLLER}resource-claim-controller": _DRA,
    f"{_CONTROLLER}selinux-warning-controller": "SELinuxChangePolicy",
    f"{_CONTROLLER}service-cidrs-controller": "MultiCIDRServiceAllocator",
    f"{_CONTROLLER}volumeattributesclass-protection-controller": "VolumeAttributesClass",
}
# (gate, roles, API group, resources or URLs, verbs) of the permissions that need a gate. Empty resources or verbs match
# all.
_PERMISSION_GATES = (
    (_DRA, f"edit view system:node {_SCHEDULER}", _DRA_GROUP, "", ""),
    (_DRA, _SCHEDULER, "", "pods/finalizers", ""),
    ("DRAExtendedResource", _SCHEDULER, _DRA_GROUP, "resourceclaims", "create delete"),
    ("DRAResourceClaimGranularStatusAuthorization", f"{_SCHEDULER} {_CONTROLLER}resource-claim-controller", _DRA_GROUP,
     "resourceclaims/binding", ""),
    ("DRADeviceTaintRules", f"{_SCHEDULER} {_CONTROLLER}device-taint-eviction-controller", _DRA_GROUP,
     "devicetaintrules devicetaintrules/status", ""),
    ("ClusterTrustBundle", "system:node", "certificates.k8s.io", "clustertrustbundles", ""),
    ("PodCertificateRequest", "system:node", "certificates.k8s.io", "podcertificaterequests", ""),
    ("ComponentFlagz", "system:monitoring", "", "/flagz", ""),
    ("ComponentStatusz", "system:monitoring", "", "/statusz", ""),
    ("KubeletFineGrainedAuthz", "system:kubelet-api-admin", "", "nodes/configz nodes/healthz nodes/pods", ""),
    ("KubeletServiceAccountTokenForCredentialProviders", "system:node", "", "serviceaccounts", ""),
    ("MultiCIDRServiceAllocator", "system:node-proxier", "networking.k8s.io", "servicecidrs", ""),
    ("RbacClaimsForUsers", "edit view", _DRA_GROUP, "", ""),
    ("RbacNodeMetrics", "system:monitoring", "", "nodes/metrics", ""),
    ("RbacEventsGroup", "edit view system:node", "events.k8s.io", "", ""),
    ("RbacVolumeControllers", f"{_CONTROLLER}pvc-protection-controller", "", "persistentvolumeclaims/status", ""),
)  # fmt: skip
_FORMER_SERVICE_READERS = (f"{_CONTROLLER}expand-controller", f"{_CONTROLLER}persistent-volume-binder")


def for_current_features(roles: dict[str, list[Rule]]) -> dict[str, list[Rule]]:
    """Return the rules by role name, without the roles and permissions whose gate is off."""
    roles = {
        name: rules for name, rules in roles.items() if name not in _ROLE_GATES or features.enabled(_ROLE_GATES[name])
    }
    for gate, names, group, targets, verbs in _PERMISSION_GATES:
        if not features.enabled(gate):
            for name in roles.keys() & names.split():
                roles[name] = [rest for rule in roles[name] for rest in _without(rule, group, targets, verbs)]
    if not features.enabled("RbacVolumeControllers"):
        for name in roles.keys() & _FORMER_SERVICE_READERS:
            roles[name] = [*roles[name], policy_rule("get", "services")]
    if _SCHEDULER in roles and features.enabled(_DRA) and not features.enabled("RbacSchedulerFinalizers"):
        roles[_SCHEDULER] = [*roles[_SCHEDULER], policy_rule("get list patch watch", "pods/finalizers")]
    return roles


def _without(rule: Rule, group: str, targets: str, verbs: str) -> list[Rule]:
    """Return rules that allow what a rule allows, except for the given verbs on the given targets."""
    key = "resources" if "resources" in rule else "nonResourceURLs"
    removed = {"apiGroups": [group], key: targets.split() or rule[key], "verbs": verbs.split() or rule["verbs"]}
    remainders, overlap = [], rule
    for part, values in removed.items():
        present = rule.get(part, [""])
        if not set(present) & set(values):
            return [rule]
        if others := [value for value in present if value not in values]:
            remainders.append(overlap | {part: others})
            overlap = overlap | {part: [value for value in present if value in values]}
    return remainders
