"""Defaulting and validation of CustomResourceDefinitions.

Schemas are validated completely, with the upstream error messages, so an accepted CRD can be compiled and served
without further checks. `conditions` computes the status.
"""

import hashlib

import orjson

from kubus.actors.apiserver.customresources import conditions, version_checks
from kubus.actors.apiserver.customresources.schema import structural
from kubus.actors.apiserver.resources.columns.cluster import DEFINITION_COLUMNS, ShownDefinition
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.resource_builders import define_resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.loop_budget import LoopBudgetExceededError, has_loop_budget
from kubus.api.meta import Object

GROUP = "apiextensions.k8s.io"
GROUP_VERSION = f"{GROUP}/v1"
CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"
_SCOPES = ("Cluster", "Namespaced")

MAX_FORMAT_WARNINGS = 20  # each is a response header
MAX_VALID_SPECS = 4_096  # size of the cache of specs with valid versions; more than most clusters have
_VALID_SPECS: set[tuple[bytes, features.FeatureSet]] = set()  # their SHA-256 digests, and where they are valid
# limits on spec size and on schemas with CEL rules for validating on the event loop (about 20 ms)
QUICK_BYTES, QUICK_RULES = 50_000, 10


class CustomResourceDefinitionStrategy(StatusSubresourceStrategy):
    has_slow_validation = True
    requires_qualified_finalizers = False

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        given = spec.setdefault("names", {})
        if kind := given.get("kind"):
            given["singular"] = given.get("singular") or kind.lower()
            given["listKind"] = given.get("listKind") or f"{kind}List"
        conversion = spec.setdefault("conversion", {"strategy": "None"})
        client = (conversion.get("webhook") or {}).get("clientConfig") or {}
        if service := client.get("service"):
            service.setdefault("port", 443)
        self._default_stored_versions(obj)

    def _default_stored_versions(self, obj: Object) -> None:
        if not (status := obj.get("status") or {}).get("storedVersions"):
            obj["status"] = {**status, "storedVersions": self.initial_status(obj)["storedVersions"]}

    def initial_status(self, obj: Object) -> Object:
        """Return a status with no accepted names and the storage version as the only stored version."""
        stored = [v["name"] for v in obj["spec"].get("versions") or () if v.get("storage") and v.get("name")]
        return {"conditions": [], "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": stored[:1]}

    def prepare_for_create(self, obj: Object) -> None:
        super().prepare_for_create(obj)
        _drop_empty_items(obj["spec"])

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_update(obj, old)
        _drop_empty_items(obj["spec"])
        stored = list((obj.get("status") or {}).get("storedVersions") or ())
        for version in obj["spec"].get("versions") or ():
            name = version.get("name", "")
            if version.get("storage") and name and name not in stored:
                obj["status"] = {**(obj.get("status") or {}), "storedVersions": [*stored, name]}

    def prepare_for_status_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_status_update(obj, old)
        self._default_stored_versions(obj)

    def add_deletion_finalizers(self, obj: Object, now: str) -> None:
        """Add the cleanup finalizer, which keeps the CRD until its objects are deleted."""
        metadata = obj["metadata"]
        if metadata.get("deletionTimestamp"):
            return
        metadata["finalizers"] = list(dict.fromkeys([*(metadata.get("finalizers") or ()), CLEANUP_FINALIZER]))
        status = obj.setdefault("status", {})
        status["conditions"] = conditions.with_deletion_pending(status.get("conditions") or [], now)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = _validate_group(spec, obj["metadata"])
        causes += _validate_names(spec.get("names") or {}, "spec.names", True)
        wanted = f"{(spec.get('names') or {}).get('plural', '')}.{spec.get('group', '')}"
        name = obj["metadata"].get("name", "")
        if name != wanted:
            causes.append(field.invalid("metadata.name", name, 'must be spec.names.plural+"."+spec.group'))
        causes += field.validate_required_enum("spec.scope", spec.get("scope"), _SCOPES)
        if spec.get("preserveUnknownFields"):
            detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema "
            causes.append(field.invalid("spec.preserveUnknownFields", True, detail + "instead"))
        return causes + _validate_versions(spec) + _validate_conversion(spec)

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        spec, before = obj["spec"], old["spec"]
        causes = [field.immutable("spec.group", spec.get("group"))] if spec.get("group") != before.get("group") else []
        if conditions.is_established(old):
            for name in ("plural", "kind"):
                if spec["names"].get(name) != before["names"].get(name):
                    causes.append(field.immutable(f"spec.names.{name}", spec["names"].get(name)))
            if spec.get("scope") != before.get("scope"):
                causes.append(field.immutable("spec.scope", spec.get("scope")))
        return causes + _validate_stored_versions(obj)

    def warnings(self, obj: Object) -> list[str]:
        ignored = (
            version_checks.unrecognized_formats(obj["spec"]) if features.enabled("UnrecognizedFormatWarnings") else ()
        )
        return [f"unrecognized format {field.format_value(name)}" for name in ignored[:MAX_FORMAT_WARNINGS]]

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        warnings = [] if obj["spec"] == old["spec"] else self.warnings(obj)
        known = self.warnings(old) if warnings else ()
        return [warning for warning in warnings if warning not in known]

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        return _validate_names((obj.get("status") or {}).get("acceptedNames") or {}, "status.acceptedNames", False)


def _drop_empty_items(spec: Object) -> None:
    """Drop `items: []` from the schemas. In Kubernetes it counts as a change of the spec, but is not stored."""
    if b'"items":[]' in orjson.dumps(spec):  # much faster than a traversal
        for schema in version_checks.all_schemas(spec):
            if schema.get("items") == []:
                del schema["items"]


def _validate_versions(spec: Object) -> list[Cause]:
    """Validate a CRD's spec.versions. Valid specs are cached because GitOps tools apply the same CRD repeatedly."""
    body = orjson.dumps(spec)
    key = hashlib.sha256(body).digest(), features.current()
    if key in _VALID_SPECS:
        return []
    if has_loop_budget() and _is_expensive_to_validate(body):
        raise LoopBudgetExceededError()
    causes = version_checks.validate_versions(spec)
    if not causes:
        if len(_VALID_SPECS) >= MAX_VALID_SPECS:
            _VALID_SPECS.clear()
        _VALID_SPECS.add(key)
    return causes


def _is_expensive_to_validate(body: bytes) -> bool:
    return len(body) > QUICK_BYTES or body.count(structural.VALIDATIONS_KEYWORD.encode()) > QUICK_RULES


def _validate_group(spec: Object, metadata: Object) -> list[Cause]:
    group = spec.get("group", "")
    if not group:
        return [field.required("spec.group")]
    wrong = names.dns_subdomain(group)
    if wrong:
        return field.to_causes("spec.group", group, wrong)
    if "." not in group:
        return [field.invalid("spec.group", group, "should be a domain with at least one dot")]
    if not conditions.is_protected_group(group):
        return []
    annotation = (metadata.get("annotations") or {}).get(conditions.APPROVAL_ANNOTATION, "")
    _, reason, explanation = conditions.approval_condition(annotation)
    where = f"metadata.annotations[{conditions.APPROVAL_ANNOTATION}]"
    if reason == conditions.MISSING:
        return [field.required(where, explanation)]
    return [field.invalid(where, annotation, explanation)] if reason == conditions.INVALID else []


def _validate_names(given: Object, path: str, are_required: bool) -> list[Cause]:
    causes: list[Cause] = []
    for name in ("plural", "singular", "kind", "listKind"):
        value = given.get(name, "")
        where = f"{path}.{name}"
        if not value:
            causes += [field.required(where)] if are_required else []
            continue
        causes += field.validate_name(
            where, value, names.kind_name if name in ("kind", "listKind") else names.dns_label_1035
        )
    for name in ("shortNames", "categories"):
        for i, value in enumerate(given.get(name) or ()):
            causes += field.to_causes(f"{path}.{name}[{i}]", value, names.dns_label_1035(value))
    if given.get("kind") and given.get("kind") == given.get("listKind"):
        detail = "kind and listKind may not be the same"
        causes.append(field.invalid(f"{path}.listKind", given["listKind"], detail))
    return causes


def _validate_conversion(spec: Object) -> list[Cause]:
    conversion, where = spec.get("conversion") or {}, "spec.conversion"
    strategy = conversion.get("strategy")
    causes = field.validate_required_enum(f"{where}.strategy", strategy, ("None", "Webhook"))
    webhook = conversion.get("webhook")
    if strategy != "Webhook":
        for name, path in (("clientConfig", "webhookClientConfig"), ("conversionReviewVersions",) * 2):
            if name in (webhook or ()):
                detail = "should not be set when strategy is not set to Webhook"
                causes.append(field.forbidden(f"{where}.{path}", detail))
        return causes
    client = (webhook or {}).get("clientConfig")
    if not client:
        return [*causes, field.required(f"{where}.webhookClientConfig", "required when strategy is set to Webhook")]
    causes += validate_client_config(client, f"{where}.webhookClientConfig")
    versions = (webhook or {}).get("conversionReviewVersions") or []
    review = f"{where}.conversionReviewVersions"
    if not versions:
        causes.append(field.required(review))
    elif "v1" not in versions and "v1beta1" not in versions:
        causes.append(field.invalid(review, versions, "must include at least one of v1, v1beta1"))
    return causes


def validate_client_config(client: Object, where: str) -> list[Cause]:
    """Validate the URL or Service reference in a webhook's clientConfig."""
    url, service = client.get("url"), client.get("service")
    if bool(url) == bool(service):
        return [field.required(where, "exactly one of url or service is required")]
    causes: list[Cause] = []
    if url:
        if not url.startswith("https://"):
            scheme = url.partition("://")[0]
            causes.append(field.invalid(f"{where}.url", scheme, "'https' is the only allowed URL scheme"))
        elif not url.removeprefix("https://").partition("/")[0]:
            causes.append(field.invalid(f"{where}.url", "", "host must be specified"))
        elif "@" in url.removeprefix("https://").partition("/")[0] or "#" in url or "?" in url:
            causes.append(
                field.invalid(f"{where}.url", url, "user information, fragments and queries are not permitted")
            )
    else:
        assert service is not None
        for name in ("namespace", "name"):
            if not service.get(name):
                causes.append(field.required(f"{where}.service.{name}", f"service {name} is required"))
        port = service.get("port", 443)
        if not 0 < port < 65536:
            detail = "port is not valid: must be between 1 and 65535, inclusive"
            causes.append(field.invalid(f"{where}.service.port", port, detail))
        path = service.get("path")
        if path and not path.startswith("/"):
            causes.append(field.invalid(f"{where}.service.path", path, "must start with a '/'"))
    return causes


def _validate_stored_versions(obj: Object) -> list[Cause]:
    """Validate that status.storedVersions includes the storage version and lists only versions in the spec."""
    versions = obj["spec"].get("versions") or []
    known = {version.get("name") for version in versions}
    stored = (obj.get("status") or {}).get("storedVersions") or []
    causes: list[Cause] = []
    if not stored:
        detail = "must have at least one stored version"
        causes.append(field.invalid("status.storedVersions", stored, detail))
    for i, name in enumerate(stored):
        if name not in known:
            detail = (
                f"missing from spec.versions; {name} was previously a storage version, and must remain in "
                f"spec.versions until a storage migration ensures no data remains persisted in {name} and removes "
                f"{name} from status.storedVersions"
            )
            causes.append(field.invalid(f"status.storedVersions[{i}]", name, detail))
    for version in versions:
        if version.get("storage") and version.get("name") not in stored:
            detail = f"must have the storage version {version.get('name')}"
            causes.append(field.invalid("status.storedVersions", stored, detail))
    return causes


def crd_resource() -> Resource:
    return define_resource(
        GROUP_VERSION,
        "CustomResourceDefinition",
        "customresourcedefinitions",
        namespaced=False,
        short_names=("crd", "crds"),
        categories=("api-extensions",),
        status=True,
        strategy=CustomResourceDefinitionStrategy(),
        columns=DEFINITION_COLUMNS,
        column_fields=ShownDefinition,
    )
