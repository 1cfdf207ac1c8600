"""Adapts an operator's manifests to a cluster in which neither its image nor cert-manager runs. All of it is pure.

Each Certificate gets its Secret from the cluster's CA, and objects with cert-manager's annotations get the CA bundle.
If a webhook has neither a bundle nor a Certificate, each Secret that the Pod requires but the manifests lack gets a
certificate. An object without a namespace goes into that of the Deployment, or else into that of a role binding of its
ServiceAccount.
"""

import base64
import copy
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from kubus.api.meta import Object, key_of
from kubus.explore.scenario import ExplorationError, missing_namespaces
from kubus.runtime.objects import ReadOnlyObject

WEBHOOK_KINDS = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
# No scheduler has this name. The operator's Pod therefore exists, for operators that read it, but never changes.
ABSENT_SCHEDULER = "kubus-explore"
_FIRST_KINDS = ("Namespace", "CustomResourceDefinition", "PriorityClass", "ServiceAccount", "Secret", "ConfigMap")
_CA_ANNOTATIONS = {"cert-manager.io/inject-ca-from", "cert-manager.io/inject-apiserver-ca"}
_CA_SECRET_ANNOTATION = "cert-manager.io/inject-ca-from-secret"

Issue = Callable[[Sequence[str]], tuple[bytes, bytes]]  # returns a certificate and its key for host names


@dataclass(frozen=True)
class Installation:
    objects: Sequence[Object]  # in the order in which they can be applied
    deployment: Object

    @property
    def namespace(self) -> str:
        return str(self.deployment["metadata"]["namespace"])

    @property
    def pod_template(self) -> Object:
        template: Object = self.deployment["spec"]["template"]
        return template

    @property
    def account(self) -> str:
        return f"{self.namespace}/{_account_name(self.deployment)}"

    def service_ports(self) -> dict[str, int]:
        """Return the container's port for each NAMESPACE/SERVICE:PORT that selects the operator."""
        containers = self.pod_template["spec"]["containers"]
        named = {port.get("name"): port["containerPort"] for item in containers for port in item.get("ports") or ()}
        ports = {}
        for service in self._services():
            for port in service["spec"].get("ports") or ():
                target = port.get("targetPort") or port["port"]
                if number := named.get(target) if isinstance(target, str) else target:
                    ports[f"{key_of(service)}:{port['port']}"] = number
        return ports

    def webhook_ports(self) -> set[int]:
        """Return the container's ports to which admission and conversion webhooks lead."""
        services = [config.get("service") for obj in self.objects for config in _client_configs(obj)]
        names = {f"{ref.get('namespace')}/{ref.get('name')}:{ref.get('port') or 443}" for ref in services if ref}
        return {port for name, port in self.service_ports().items() if name in names}

    def with_certificates(self, ca: bytes, issue: Issue) -> list[Object]:
        """Return the objects with the Secrets and CA bundles that cert-manager or a chart's Job would add."""
        objects = [copy.deepcopy(obj) for obj in self.objects if not _is_of_cert_manager(obj)]
        secrets = self._certificate_secrets()
        for key, hosts in secrets.items():
            certificate, private_key = issue(hosts)
            files = {"ca.crt": ca, "tls.crt": certificate, "tls.key": private_key}
            metadata = dict(zip(("namespace", "name"), key.split("/"), strict=True))
            data = {name: base64.b64encode(content).decode() for name, content in files.items()}
            objects.append({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data})
        bundles = {key_of(obj): (obj.get("data") or {}).get("ca.crt") for obj in objects if obj["kind"] == "Secret"}
        for obj in objects:
            annotations = obj["metadata"].get("annotations") or {}
            for config in _client_configs(obj):
                if bundle := bundles.get(annotations.get(_CA_SECRET_ANNOTATION, "")):
                    config["caBundle"] = bundle
                elif _CA_ANNOTATIONS & annotations.keys() or (secrets and not config.get("caBundle")):
                    config["caBundle"] = base64.b64encode(ca).decode()
        return objects

    def _services(self) -> list[Object]:
        labels = (self.pod_template.get("metadata") or {}).get("labels") or {}
        return [
            obj
            for obj in self.objects
            if (obj["kind"], obj["metadata"].get("namespace")) == ("Service", self.namespace)
            and (selector := obj["spec"].get("selector"))
            and selector.items() <= labels.items()
        ]

    def _certificate_secrets(self) -> dict[str, list[str]]:
        """Return the host names of each Secret to issue, by NAMESPACE/NAME."""
        hosts = [f"{service['metadata']['name']}.{self.namespace}.svc" for service in self._services()]
        secrets = {
            f"{obj['metadata']['namespace']}/{obj['spec']['secretName']}": obj["spec"].get("dnsNames") or hosts
            for obj in self.objects
            if _is_of_cert_manager(obj) and obj["kind"] == "Certificate"
        }
        if secrets or all(config.get("caBundle") for obj in self.objects for config in _client_configs(obj)):
            return secrets
        defined = {key_of(obj) for obj in self.objects if obj["kind"] == "Secret"}
        sources = [volume["secret"] for volume in self.pod_template["spec"].get("volumes") or () if "secret" in volume]
        mounted = {f"{self.namespace}/{source['secretName']}" for source in sources if not source.get("optional")}
        return dict.fromkeys(sorted(mounted - defined), hosts)


def plan_installation(manifests: Sequence[Object], deployment_name: str = "") -> Installation:
    """`deployment_name` selects one of several Deployments. Raises ExplorationError."""
    try:
        objects = [copy.deepcopy(obj) for obj in manifests if _is_installed_by_helm(obj)]
        deployment = _find_deployment(objects, deployment_name)
        namespace = deployment["metadata"].get("namespace") or _bound_namespace(objects, _account_name(deployment))
        for obj in objects:  # applying a cluster-scoped object drops the namespace again
            obj["metadata"]["namespace"] = obj["metadata"].get("namespace") or namespace
        deployment["spec"]["replicas"] = 1
        deployment["spec"]["template"]["spec"]["schedulerName"] = ABSENT_SCHEDULER
        objects += missing_namespaces(objects)
        objects.sort(key=lambda obj: (*_FIRST_KINDS, obj["kind"]).index(obj["kind"]))
        installation = Installation(objects, deployment)
        # These read every field that is needed before the API server has validated the objects.
        installation.webhook_ports()
        installation.with_certificates(b"", lambda hosts: (b"", b""))
    except KeyError as error:
        raise ExplorationError(f"the manifests to install are invalid: the field {error} is missing") from error
    except (AttributeError, TypeError, ValueError) as error:
        raise ExplorationError(f"the manifests to install are invalid: a field has the wrong type: {error}") from error
    return installation


def main_container(pod: ReadOnlyObject) -> Object:
    """Return the operator's container. Older Kubebuilder projects list a proxy for the metrics first."""
    default = (pod["metadata"].get("annotations") or {}).get("kubectl.kubernetes.io/default-container", "manager")
    containers: list[Object] = pod["spec"]["containers"]
    return min(containers, key=lambda container: (container["name"] != default, "proxy" in container["name"]))


def _find_deployment(objects: Sequence[Object], name: str) -> Object:
    deployments = [obj for obj in objects if obj["kind"] == "Deployment"]
    selected = [obj for obj in deployments if name in ("", obj["metadata"]["name"], key_of(obj))]
    if not deployments:
        raise ExplorationError("the manifests to install have no Deployment; apply them in a scenario's setup instead")
    if len(selected) != 1:
        names = ", ".join(obj["metadata"]["name"] for obj in deployments)
        raise ExplorationError(f"select the operator's Deployment with --deployment; the manifests have {names}")
    return selected[0]


def _account_name(deployment: Object) -> str:
    spec = deployment["spec"]["template"]["spec"]
    return spec.get("serviceAccountName") or spec.get("serviceAccount") or "default"


def _bound_namespace(objects: Sequence[Object], account: str) -> str:
    """Return the namespace of a Helm release, which many charts name only in their role bindings."""
    subjects = [subject for obj in objects for subject in obj.get("subjects") or () if subject["name"] == account]
    return next((subject["namespace"] for subject in subjects if subject.get("namespace")), "default")


def _is_installed_by_helm(obj: Object) -> bool:
    """Return False for the hooks of tests, upgrades and deletions, which a rendered chart also contains."""
    return "install" in (obj["metadata"].get("annotations") or {}).get("helm.sh/hook", "install")


def _is_of_cert_manager(obj: Object) -> bool:
    return bool(obj["apiVersion"].startswith("cert-manager.io/"))


def _client_configs(obj: Object) -> Iterator[Object]:
    if obj["kind"] in WEBHOOK_KINDS:
        yield from (webhook["clientConfig"] for webhook in obj.get("webhooks") or ())
    elif obj["kind"] == "CustomResourceDefinition" and (
        webhook := (obj["spec"].get("conversion") or {}).get("webhook")
    ):
        yield webhook["clientConfig"]
