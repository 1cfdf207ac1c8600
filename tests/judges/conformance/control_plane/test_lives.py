"""sig-api-machinery, sig-auth, sig-network, sig-apps: discovery, all verbs and the status of resources."""

import base64

import pytest

from kubus.actors.apiserver.storage.allocation.service_ip_repair import DELETION_GRACE_S
from tests.actors.apiserver.certificates_of import CLIENT, request_pem
from tests.judges.conformance.access import Object
from tests.judges.conformance.lives import Life, goes_through, is_discovered, status_of_one
from tests.judges.conformance.pods import Space, container, pod
from tests.processes.e2e.conversion_webhook import self_signed

pytestmark = pytest.mark.sweep


FLOW, ADMISSION, NETWORKING = (
    "flowcontrol.apiserver.k8s.io/v1",
    "admissionregistration.k8s.io/v1",
    "networking.k8s.io/v1",
)
MATCH = {
    "resourceRules": [{"apiGroups": ["example"], "apiVersions": ["*"], "operations": ["*"], "resources": ["nothing"]}]
}
SCHEMA_SPEC = {
    "matchingPrecedence": 9999,
    "priorityLevelConfiguration": {"name": "global-default"},
    "rules": [
        {
            "subjects": [{"kind": "User", "user": {"name": "nobody"}}],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
        }
    ],
}
LEVEL_SPEC = {"type": "Limited", "limited": {"nominalConcurrencyShares": 2, "limitResponse": {"type": "Reject"}}}
MUTATION = {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{}"}}
BACKEND = {"service": {"name": "nobody", "port": {"number": 8080}}}
INGRESS_SPEC = {
    "ingressClassName": "nobody",
    "defaultBackend": BACKEND,
    "rules": [{"host": "app.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": BACKEND}]}}],
}
SIGNER = "example.com/nobody"
CERTIFICATE = base64.b64encode(self_signed()[0]).decode()
JOB = {"template": {"spec": {**pod(container(None))["spec"], "restartPolicy": "OnFailure"}}}

LIVES: dict[str, Life] = {
    "Priority and Fairness FlowSchema API": Life(
        f"{FLOW}/flowschemas", "FlowSchema", {"spec": SCHEMA_SPEC}, subresources=("status",)
    ),
    "Priority and Fairness PriorityLevelConfiguration API": Life(
        f"{FLOW}/prioritylevelconfigurations",
        "PriorityLevelConfiguration",
        {"spec": LEVEL_SPEC},
        subresources=("status",),
    ),
    "ValidatingAdmissionPolicy API": Life(
        f"{ADMISSION}/validatingadmissionpolicies",
        "ValidatingAdmissionPolicy",
        {"spec": {"matchConstraints": MATCH, "validations": [{"expression": "true"}]}},
        subresources=("status",),
    ),
    "ValidatingadmissionPolicyBinding API": Life(
        f"{ADMISSION}/validatingadmissionpolicybindings",
        "ValidatingAdmissionPolicyBinding",
        {"spec": {"policyName": "nowhere", "validationActions": ["Deny"]}},
    ),
    "MutatingAdmissionPolicy API": Life(
        f"{ADMISSION}/mutatingadmissionpolicies",
        "MutatingAdmissionPolicy",
        {"spec": {"matchConstraints": MATCH, "mutations": [MUTATION], "reinvocationPolicy": "Never"}},
    ),
    "MutatingAdmissionPolicyBinding API": Life(
        f"{ADMISSION}/mutatingadmissionpolicybindings",
        "MutatingAdmissionPolicyBinding",
        {"spec": {"policyName": "nowhere"}},
    ),
    "RuntimeClass API": Life("node.k8s.io/v1/runtimeclasses", "RuntimeClass", {"handler": "nobody"}),
    "VolumeAttachment, lifecycle": Life(
        "storage.k8s.io/v1/volumeattachments",
        "VolumeAttachment",
        {"spec": {"attacher": "nobody.example", "nodeName": "w1", "source": {"persistentVolumeName": "nowhere"}}},
    ),
    "CertificateSigningRequest API": Life(
        "certificates.k8s.io/v1/certificatesigningrequests",
        "CertificateSigningRequest",
        {
            "spec": {
                "request": base64.b64encode(request_pem("jane")).decode(),
                "signerName": SIGNER,
                "usages": list(CLIENT),
            }
        },
        subresources=("approval", "status"),
    ),
    "EndpointSlice API": Life(
        "discovery.k8s.io/v1/endpointslices",
        "EndpointSlice",
        {"addressType": "IPv4", "endpoints": [{"addresses": ["1.2.3.4"]}], "ports": [{"name": "a", "port": 80}]},
        namespaced=True,
    ),
    "Ingress API": Life(
        f"{NETWORKING}/ingresses", "Ingress", {"spec": INGRESS_SPEC}, namespaced=True, subresources=("status",)
    ),
    "IngressClass API": Life(
        f"{NETWORKING}/ingressclasses", "IngressClass", {"spec": {"controller": "example.com/nobody"}}
    ),
    "IPAddress API": Life(
        f"{NETWORKING}/ipaddresses",
        "IPAddress",
        {"spec": {"parentRef": {"resource": "services", "namespace": "default", "name": "nobody"}}},
        names=("192.168.7.1", "192.168.7.2", "2001:db8::ffff"),
    ),
    "ServiceCIDR API": Life(
        f"{NETWORKING}/servicecidrs",
        "ServiceCIDR",
        {"spec": {"cidrs": ["10.240.7.0/24"]}},
        subresources=("status",),
        deletion_delay_s=DELETION_GRACE_S,
    ),
    "CronJob API Operations": Life(
        "batch/v1/cronjobs",
        "CronJob",
        {"spec": {"schedule": "0 0 29 2 *", "suspend": True, "jobTemplate": {"spec": JOB}}},
        namespaced=True,
        subresources=("status",),
    ),
}


def label_of(behaviour: str) -> str:
    return "".join(char for char in behaviour.lower() if char.isalnum())


def place_of(life: Life, space: Space, whole: Space) -> Space:
    return space if life.namespaced else whole


@pytest.mark.parametrize("behaviour", LIVES)
def test_resource_supports_all_verbs(behaviour: str, space: Space, whole: Space):
    life = LIVES[behaviour]
    place = place_of(life, space, whole)
    is_discovered(life, place)
    goes_through(life, place, label_of(behaviour))


def condition(kind: str, value: str) -> Object:
    found = {"type": kind, "status": value, "reason": "Tested", "message": "by a test"}
    return {"conditions": [{**found, "lastTransitionTime": "2026-01-01T00:00:00Z"}]}


@pytest.mark.parametrize(
    ("behaviour", "patch", "update"),
    [
        ("Priority and Fairness FlowSchema API", condition("Tested", "True"), condition("Tested", "False")),
        ("Priority and Fairness PriorityLevelConfiguration API", condition("A", "True"), condition("A", "False")),
        ("ValidatingAdmissionPolicy API", condition("Tested", "True"), condition("Tested", "False")),
        ("ServiceCIDR API", condition("Tested", "True"), condition("Tested", "False")),
        ("CertificateSigningRequest API", condition("Tested", "True"), {"certificate": CERTIFICATE}),
        (
            "Ingress API",
            {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}]}},
            {"loadBalancer": {"ingress": [{"ip": "203.0.113.2"}]}},
        ),
        (
            "CronJob API Operations",
            {"lastScheduleTime": "2026-01-01T00:00:00Z"},
            {"lastScheduleTime": "2026-01-02T00:00:00Z"},
        ),
    ],
)
def test_status_subresource_is_read_patched_and_updated(
    behaviour: str, patch: Object, update: Object, space: Space, whole: Space
):
    life = LIVES[behaviour]
    status_of_one(life, place_of(life, space, whole), f"{label_of(behaviour)}-s", patch, update)


def test_the_approval_of_a_certificate_signing_request(whole: Space):
    """CertificateSigningRequest API: approval is a subresource of its own, to be read, patched and updated"""
    life = LIVES["CertificateSigningRequest API"]
    whole.create(life.resource, life.made("approved", "approval"))
    assert whole.get(life.resource, "approved", "approval")["metadata"]["name"] == "approved"
    approved = condition("Approved", "True")
    changed = whole.patch(life.resource, "approved", {"status": approved}, sub="approval")
    assert changed["status"]["conditions"][0]["type"] == "Approved"

    def explain(found: Object) -> None:
        found["status"]["conditions"][0]["message"] = "after all"

    assert (
        whole.modify(life.resource, "approved", explain, "approval")["status"]["conditions"][0]["message"]
        == "after all"
    )
