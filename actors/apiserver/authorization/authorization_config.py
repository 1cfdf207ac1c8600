"""Compiles the AuthorizationConfiguration, which lists the authorizers in order.

The default is the Node authorizer followed by RBAC. Webhooks may be at any position, and the first authorizer that
allows or denies a request decides. An invalid configuration stops the API server from starting.
"""

import base64
import binascii
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kubus.actors.apiserver.authentication.config_files import (
    InvalidConfigurationError,
    check_kind,
    expect_bool,
    expect_fields,
    load_configuration,
)
from kubus.api.config import ApiServerConfig
from kubus.api.durations import parse_timeout_s
from kubus.runtime.user_files.documents import LARGE_SETTINGS, read_settings
from kubus.runtime.user_files.files import UserFileError, read_text

API_VERSIONS = ("apiserver.config.k8s.io/v1", "apiserver.config.k8s.io/v1beta1", "apiserver.config.k8s.io/v1alpha1")
KIND = "AuthorizationConfiguration"
NODE, RBAC, WEBHOOK = "Node", "RBAC", "Webhook"
MAX_CONDITIONS = 64
MAX_TIMEOUT_S = 30.0
AUTHORIZED_TTL_S, UNAUTHORIZED_TTL_S = 300.0, 30.0  # default cache lifetimes of webhook decisions
_NAME_PATTERN = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*").fullmatch


@dataclass(frozen=True, slots=True)
class WebhookEndpoint:
    """A webhook's URL, CA and client credentials. Certificates and keys are in PEM."""

    url: str
    authority: str = ""
    certificate: str = ""
    key: str = ""
    token: str = ""
    server_name: str = ""
    is_insecure: bool = False


MatchCondition = Callable[[Mapping[str, Any]], bool]  # raises MatchConditionError


class MatchConditionError(Exception):
    """A match condition could not be evaluated for a request."""


@dataclass(frozen=True, slots=True)
class WebhookConfig:
    name: str
    endpoint: WebhookEndpoint
    timeout_s: float
    denies_on_failure: bool
    authorized_ttl_s: float
    unauthorized_ttl_s: float
    conditions: tuple[MatchCondition, ...] = ()


AuthorizerStep = str | WebhookConfig  # NODE, RBAC, or a webhook
DEFAULT_AUTHORIZERS = (NODE, RBAC)


def load_authorizers(config: ApiServerConfig, data_dir: Path) -> tuple[AuthorizerStep, ...]:
    """Return the authorizers of a cluster config. Raises InvalidConfigurationError if the configuration is invalid."""
    if config.authorization is None:
        return DEFAULT_AUTHORIZERS
    parse = partial(compile_authorizers, data_dir=data_dir)
    return load_configuration(config.authorization, data_dir, "authorization", parse)


def compile_authorizers(source: Any, name: str, data_dir: Path) -> tuple[AuthorizerStep, ...]:
    """Compile an AuthorizationConfiguration. Raises InvalidConfigurationError, with `name` as the source."""
    found = check_kind(source, name, KIND, API_VERSIONS, ("authorizers",))
    sources = found.get("authorizers")
    if not isinstance(sources, list) or not sources:
        raise InvalidConfigurationError(f"{name}: authorizers: at least one authorization mode must be defined")
    steps: list[AuthorizerStep] = []
    names: set[str] = set()
    for i, one in enumerate(sources):
        at = f"{name}: authorizers[{i}]"
        fields = expect_fields(one, at, ("type", "name", "webhook"))
        kind, own = fields.get("type"), fields.get("name") or ""
        if kind not in (NODE, RBAC, WEBHOOK):
            raise InvalidConfigurationError(f"{at}.type: {kind!r} is not one of {NODE}, {RBAC}, {WEBHOOK}")
        if kind in steps:
            raise InvalidConfigurationError(f"{at}.type: {kind} is listed more than once")
        if not _NAME_PATTERN(own) or own in names:
            raise InvalidConfigurationError(f"{at}.name: must be a unique DNS name")
        names.add(own)
        if (kind == WEBHOOK) != bool(fields.get("webhook")):
            raise InvalidConfigurationError(f"{at}.webhook: is required for type Webhook and forbidden for other types")
        steps.append(_compile_webhook(fields["webhook"], own, f"{at}.webhook", data_dir) if kind == WEBHOOK else kind)
    return tuple(steps)


def _compile_webhook(source: Any, name: str, at: str, data_dir: Path) -> WebhookConfig:
    known = (
        "authorizedTTL", "unauthorizedTTL", "timeout", "subjectAccessReviewVersion", "failurePolicy",
        "matchConditionSubjectAccessReviewVersion", "connectionInfo", "matchConditions", "cacheAuthorizedRequests",
        "cacheUnauthorizedRequests",
    )  # fmt: skip
    found = expect_fields(source, at, known)
    if found.get("subjectAccessReviewVersion") != "v1":
        raise InvalidConfigurationError(f"{at}.subjectAccessReviewVersion: expected v1")
    policy = found.get("failurePolicy")
    if policy not in ("NoOpinion", "Deny"):
        raise InvalidConfigurationError(f"{at}.failurePolicy: {policy!r} is not one of NoOpinion, Deny")
    timeout = _parse_duration(found.get("timeout"), 0.0, f"{at}.timeout")
    if not 0 < timeout <= MAX_TIMEOUT_S:
        raise InvalidConfigurationError(f"{at}.timeout: is required and must be at most 30s")
    conditions = found.get("matchConditions") or []
    if len(conditions) > MAX_CONDITIONS:
        raise InvalidConfigurationError(f"{at}.matchConditions: at most {MAX_CONDITIONS}")
    if conditions and found.get("matchConditionSubjectAccessReviewVersion") != "v1":
        raise InvalidConfigurationError(
            f"{at}.matchConditionSubjectAccessReviewVersion: is required with matchConditions: v1"
        )
    authorized = _parse_duration(found.get("authorizedTTL"), AUTHORIZED_TTL_S, f"{at}.authorizedTTL")
    unauthorized = _parse_duration(found.get("unauthorizedTTL"), UNAUTHORIZED_TTL_S, f"{at}.unauthorizedTTL")
    return WebhookConfig(
        name=name,
        endpoint=_load_endpoint(found.get("connectionInfo"), f"{at}.connectionInfo", data_dir),
        timeout_s=timeout,
        denies_on_failure=policy == "Deny",
        authorized_ttl_s=authorized if found.get("cacheAuthorizedRequests", True) else 0.0,
        unauthorized_ttl_s=unauthorized if found.get("cacheUnauthorizedRequests", True) else 0.0,
        conditions=tuple(
            _compile_match_condition(one, f"{at}.matchConditions[{i}]") for i, one in enumerate(conditions)
        ),
    )


def _parse_duration(value: Any, default: float, at: str) -> float:
    if value is None:
        return default
    seconds = parse_timeout_s(value) if isinstance(value, str) else None
    if seconds is None:
        raise InvalidConfigurationError(f"{at}: expected a duration such as 30s")
    return seconds


def _compile_match_condition(source: Any, at: str) -> MatchCondition:
    from kubus.cel.environment import dynamic_environment  # imported lazily, because it loads CEL
    from kubus.cel.errors import CelError, CompileError

    expression = expect_fields(source, at, ("expression",)).get("expression") or ""
    try:
        program = dynamic_environment("request").compile(expression)
    except CompileError as error:
        raise InvalidConfigurationError(f"{at}.expression: compilation failed: {error}") from error
    if program.result_type() not in ("BOOL", "DYN"):
        raise InvalidConfigurationError(f"{at}.expression: must evaluate to bool")

    def condition_holds(request: Mapping[str, Any]) -> bool:
        try:
            value = program.evaluate({"request": request})
        except CelError as error:
            raise MatchConditionError(f"{expression!r} resulted in error: {error}") from error
        if type(value) is not bool:
            raise MatchConditionError(f"{expression!r} did not evaluate to bool")
        return value

    return condition_holds


def _load_endpoint(source: Any, at: str, data_dir: Path) -> WebhookEndpoint:
    found = expect_fields(source, at, ("type", "kubeConfigFile"))
    if found.get("type") != "KubeConfigFile":
        raise InvalidConfigurationError(f"{at}.type: expected KubeConfigFile")
    path = data_dir / (found.get("kubeConfigFile") or "")
    try:
        document = read_settings(path, LARGE_SETTINGS)
    except OSError as error:
        raise InvalidConfigurationError(f"{at}.kubeConfigFile: {path} cannot be read: {error.strerror}") from error
    except UserFileError as error:
        raise InvalidConfigurationError(f"{at}.kubeConfigFile: {error}") from error
    with document.locate_errors(InvalidConfigurationError):
        return _kubeconfig_endpoint(document.value, document.source, path.parent)


def _kubeconfig_endpoint(source: Any, name: str, beside: Path) -> WebhookEndpoint:
    """Return the server URL and credentials in a webhook's kubeconfig. `beside` is the base for relative paths."""
    if not isinstance(source, dict):
        raise InvalidConfigurationError(f"{name}: expected a kubeconfig")
    context = _find_kubeconfig_entry(source, "contexts", "context", source.get("current-context"), name)
    cluster = _find_kubeconfig_entry(source, "clusters", "cluster", context.get("cluster"), name)
    user = _find_kubeconfig_entry(source, "users", "user", context.get("user"), name) if context.get("user") else {}
    url = cluster.get("server") or ""
    if urlsplit(url).scheme not in ("https", "http"):
        raise InvalidConfigurationError(f"{name}: clusters: server: expected a URL")

    def read_pem(of: Mapping[str, Any], key: str) -> str:
        try:
            if data := of.get(f"{key}-data"):
                return base64.b64decode(data, validate=True).decode()
            return read_text(beside / of[key]) if of.get(key) else ""
        except (OSError, ValueError, binascii.Error) as error:
            raise InvalidConfigurationError(f"{name}: {key}: {error}") from error

    token = user.get("token") or ""
    if not token and user.get("tokenFile"):
        token = read_pem({"token": user["tokenFile"]}, "token").strip()
    return WebhookEndpoint(
        url=url,
        authority=read_pem(cluster, "certificate-authority"),
        certificate=read_pem(user, "client-certificate"),
        key=read_pem(user, "client-key"),
        token=token,
        server_name=cluster.get("tls-server-name") or "",
        is_insecure=expect_bool(cluster.get("insecure-skip-tls-verify"), f"{name}: clusters: insecure-skip-tls-verify"),
    )


def _find_kubeconfig_entry(
    source: Mapping[str, Any], part: str, inner: str, wanted: Any, name: str
) -> Mapping[str, Any]:
    for one in source.get(part) or ():
        if isinstance(one, dict) and one.get("name") == wanted:
            return one.get(inner) or {}
    raise InvalidConfigurationError(f"{name}: {part}: {wanted!r} not found")
