"""Defaulting and validation for MutatingWebhookConfigurations and ValidatingWebhookConfigurations."""

import base64
from urllib.parse import urlsplit

from kubus.actors.apiserver.resources.kinds.admission import admission_rules as rules
from kubus.actors.apiserver.resources.kinds.status_strategy import GenerationStrategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

DEFAULT_TIMEOUT_S, MIN_TIMEOUT_S, MAX_TIMEOUT_S = 10, 1, 30
HTTPS_PORT = 443
REVIEW_VERSIONS = ("v1", "v1beta1")  # accepted in admissionReviewVersions
SIDE_EFFECTS = ("None", "NoneOnDryRun")
MIN_NAME_SEGMENTS = 3


class WebhookConfigurationStrategy(GenerationStrategy):
    allow_unconditional_update = False
    requires_qualified_finalizers = False

    def __init__(self, *, mutating: bool) -> None:
        self._mutating = mutating

    def default(self, obj: Object) -> None:
        for hook in obj.get("webhooks") or ():
            hook.setdefault("failurePolicy", "Fail")
            hook.setdefault("matchPolicy", "Equivalent")
            hook.setdefault("namespaceSelector", {})
            hook.setdefault("objectSelector", {})
            hook.setdefault("timeoutSeconds", DEFAULT_TIMEOUT_S)
            if self._mutating:
                hook.setdefault("reinvocationPolicy", "Never")
            rules.default_rules(hook.get("rules"))
            service = (hook.get("clientConfig") or {}).get("service")
            if service is not None:
                service.setdefault("port", HTTPS_PORT)

    def generation_tracked_fields(self, obj: Object) -> object:
        return obj.get("webhooks")

    def validate(self, obj: Object) -> list[Cause]:
        causes: list[Cause] = []
        seen: set[str] = set()
        for i, hook in enumerate(obj.get("webhooks") or ()):
            at = f"webhooks[{i}]"
            causes += self._validate_webhook(hook, at)
            name = hook.get("name", "")
            if name in seen:
                causes.append(field.duplicate(f"{at}.name", name))
            seen.add(name)
        return causes

    def _validate_webhook(self, hook: Object, at: str) -> list[Cause]:
        causes = _validate_webhook_name(hook.get("name", ""), f"{at}.name")
        for i, rule in enumerate(hook.get("rules") or ()):
            causes += rules.validate_rule(rule, f"{at}.rules[{i}]")
        causes += field.one_of(f"{at}.failurePolicy", hook.get("failurePolicy", "Fail"), rules.FAILURE_POLICIES)
        causes += field.one_of(f"{at}.matchPolicy", hook.get("matchPolicy", "Equivalent"), rules.MATCH_POLICIES)
        if hook.get("sideEffects") is None:
            causes.append(field.required(f"{at}.sideEffects", f"must specify one of {', '.join(SIDE_EFFECTS)}"))
        else:
            causes += field.one_of(f"{at}.sideEffects", hook["sideEffects"], SIDE_EFFECTS)
        timeout = hook.get("timeoutSeconds", DEFAULT_TIMEOUT_S)
        if not MIN_TIMEOUT_S <= timeout <= MAX_TIMEOUT_S:
            detail = f"the timeout value must be between {MIN_TIMEOUT_S} and {MAX_TIMEOUT_S} seconds"
            causes.append(field.invalid(f"{at}.timeoutSeconds", timeout, detail))
        if self._mutating:
            policy = hook.get("reinvocationPolicy", "Never")
            causes += field.one_of(f"{at}.reinvocationPolicy", policy, rules.REINVOCATION_POLICIES)
        causes += validate_client_config(hook.get("clientConfig") or {}, f"{at}.clientConfig")
        causes += rules.validate_match_conditions(hook.get("matchConditions"), f"{at}.matchConditions")
        return causes + _validate_review_versions(
            hook.get("admissionReviewVersions") or [], f"{at}.admissionReviewVersions"
        )


def validate_client_config(config: Object, at: str) -> list[Cause]:
    """Validate the URL or Service reference and the CA bundle of a webhook's clientConfig."""
    url, service = config.get("url"), config.get("service")
    if (url is None) == (service is None):
        return [field.required(at, "exactly one of url or service is required")]
    causes = (
        _validate_url(config["url"], f"{at}.url")
        if service is None
        else _validate_service_reference(service, f"{at}.service")
    )
    bundle = config.get("caBundle")
    if bundle:
        try:
            base64.b64decode(bundle, validate=True)
        except ValueError:
            causes.append(field.invalid(f"{at}.caBundle", bundle, "unable to load root certificates"))
    return causes


def _validate_webhook_name(name: str, at: str) -> list[Cause]:
    if not name:
        return [field.required(at)]
    causes = field.to_causes(at, name, names.dns_subdomain(name))
    if not causes and name.count(".") + 1 < MIN_NAME_SEGMENTS:
        causes.append(field.invalid(at, name, "should be a domain with at least three segments separated by dots"))
    return causes


def _validate_review_versions(versions: list[str], at: str) -> list[Cause]:
    if not versions:
        return [field.required(at, f"must specify one of {', '.join(REVIEW_VERSIONS)}")]
    causes = [field.invalid(f"{at}[{i}]", versions[i], "duplicate version") for i in field.duplicate_indexes(versions)]
    for i, version in enumerate(versions):
        causes += field.to_causes(f"{at}[{i}]", version, names.dns_label_1035(version))
    if not any(version in REVIEW_VERSIONS for version in versions):
        causes.append(field.invalid(at, versions, f"must include at least one of {', '.join(REVIEW_VERSIONS)}"))
    return causes


def _validate_url(url: str, at: str) -> list[Cause]:
    form = "; desired format: https://host[/path]"
    try:
        parts = urlsplit(url)
        host = parts.hostname
    except ValueError as error:
        return [field.required(at, f"url must be a valid URL: {error}{form}")]
    causes: list[Cause] = []
    if parts.scheme != "https":
        causes.append(field.invalid(at, parts.scheme, f"'https' is the only allowed URL scheme{form}"))
    if not host:
        causes.append(field.invalid(at, parts.netloc, f"host must be specified{form}"))
    if parts.username is not None:
        causes.append(field.invalid(at, "", "user information is not permitted in the URL"))
    if parts.fragment:
        causes.append(field.invalid(at, parts.fragment, "fragments are not permitted in the URL"))
    if parts.query:
        causes.append(field.invalid(at, parts.query, "query parameters are not permitted in the URL"))
    return causes


def _validate_service_reference(service: Object, at: str) -> list[Cause]:
    causes = [field.required(f"{at}.{name}") for name in ("name", "namespace") if not service.get(name)]
    port = service.get("port", HTTPS_PORT)
    causes += field.to_causes(
        f"{at}.port", port, [f"port is not valid: {detail}" for detail in names.port_number(port)]
    )
    path = service.get("path")
    if path in (None, "", "/"):
        return causes
    if not path.startswith("/"):
        causes.append(field.invalid(f"{at}.path", path, "must start with a '/'"))
    steps = path[1:].removesuffix("/").split("/")
    for i, step in enumerate(steps):
        if not step:
            causes.append(field.invalid(f"{at}.path", path, f"segment[{i}] may not be empty"))
        else:
            wrong = (f"segment[{i}]: {detail}" for detail in names.dns_subdomain(step))
            causes += field.to_causes(f"{at}.path", path, wrong)
    return causes
