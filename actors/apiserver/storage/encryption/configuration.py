"""Parses and validates an EncryptionConfiguration. Error messages match Kubernetes and never include key material."""

import base64
import binascii
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kubus.actors.apiserver.authentication.config_files import (
    InvalidConfigurationError,
    check_kind,
    expect_fields,
    expect_list,
)
from kubus.actors.apiserver.resources.validation.field import invalid, required
from kubus.api.durations import parse_timeout_s
from kubus.api.errors import Cause
from kubus.runtime.user_files.documents import ENCRYPTION_SETTINGS, parse_document, read_settings
from kubus.runtime.user_files.files import UserFileError

API_VERSIONS = ("apiserver.config.k8s.io/v1",)
KIND = "EncryptionConfiguration"
AESCBC, AESGCM, SECRETBOX, KMS, IDENTITY = "aescbc", "aesgcm", "secretbox", "kms", "identity"
PROVIDERS = (KMS, AESGCM, AESCBC, SECRETBOX, IDENTITY)
KEY_BYTES = {AESCBC: (16, 24, 32), AESGCM: (16, 24, 32), SECRETBOX: (32,)}
KMS_TIMEOUT_S = 3.0  # per call; the Kubernetes default
ALL_RESOURCES = "*.*"
NON_REST_RESOURCES = ("apiserveripinfo", "serviceipallocations", "servicenodeportallocations")


@dataclass(frozen=True, slots=True)
class EncryptionKey:
    name: str
    secret: bytes

    def __repr__(self) -> str:
        return f"Key({self.name!r})"


@dataclass(frozen=True, slots=True)
class Provider:
    """An encryption provider. Local ciphers use `keys`, and KMS providers use `name`, `socket` and `timeout_s`."""

    kind: str
    keys: tuple[EncryptionKey, ...] = ()
    name: str = ""
    socket: str = ""
    timeout_s: float = KMS_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class Rule:
    """The providers for a list of resources. The first provider encrypts, and all are tried for decryption."""

    resources: tuple[str, ...]  # `secrets`, `deployments.apps`, `*.apps`, `*.` (the core group), `*.*`
    providers: tuple[Provider, ...]


def read_encryption_rules(path: Path, content: bytes | None = None) -> tuple[Rule, ...]:
    """Return the rules of an EncryptionConfiguration file, or of its `content`. Raises InvalidConfigurationError."""
    try:
        if content is None:
            document = read_settings(path, ENCRYPTION_SETTINGS)
        else:
            document = parse_document(content, str(path), ENCRYPTION_SETTINGS)
    except OSError as error:
        raise InvalidConfigurationError(
            f"error opening encryption provider configuration file {str(path)!r}: {error.strerror}"
        ) from error
    except UserFileError as error:
        where = f", line {error.line}" if error.line else ""
        raise InvalidConfigurationError(f"{path}{where}: {error.problem.partition(':')[0]}") from error
    if document.value is None:
        raise InvalidConfigurationError(f"encryption provider configuration file {str(path)!r} is empty")
    with document.locate_errors(InvalidConfigurationError):
        return parse_rules(document.value, document.source)


def parse_rules(source: Any, name: str) -> tuple[Rule, ...]:
    """Parse an EncryptionConfiguration. Raises InvalidConfigurationError, with `name` as the source in its message."""
    found = check_kind(source, name, KIND, API_VERSIONS, ("resources",))
    sources = expect_list(found.get("resources"), f"{name}: resources")
    causes: list[Cause] = [] if sources else [required("resources", "at least one resources is required")]
    rules, kms_names = [], set[str]()
    for i, one in enumerate(sources):
        fields = expect_fields(one, f"{name}: resources[{i}]", ("resources", "providers"))
        resources = expect_list(fields.get("resources"), f"{name}: resources[{i}].resources")
        causes += _validate_resources(resources, f"resources[{i}].resources")
        at = f"resources[{i}].providers"
        given = expect_list(fields.get("providers"), f"{name}: {at}")
        if not given:
            causes.append(required(at, f"at least one {at} is required"))
        providers = [_parse_provider(each, name, f"{at}[{j}]", causes, kms_names) for j, each in enumerate(given)]
        rules.append(Rule(tuple(map(str, resources)), tuple(one for one in providers if one is not None)))
    if causes:
        raise InvalidConfigurationError(f"{name}: " + ", ".join(f"{cause.field}: {cause.message}" for cause in causes))
    return tuple(rules)


def _validate_resources(resources: Sequence[Any], at: str) -> list[Cause]:
    if not resources:
        return [required(at, f"at least one {at} is required")]
    causes = _find_overlapping_resources(list(map(str, resources)), at)
    for i, one in enumerate(map(str, resources)):
        if problem := _resource_name_error(one):
            causes.append(invalid(f"{at}[{i}]", one, problem))
    return causes


def _resource_name_error(name: str) -> str:
    plural, _, group = name.partition(".")
    if name != name.lower():
        return "resource name should not contain capital letters"
    if name == "*":
        return "use '*.' to encrypt all the resources from core API group or *.* to encrypt all resources"
    if name in NON_REST_RESOURCES:
        return "resources which do not have REST API/s cannot be encrypted"
    if group == "events.k8s.io":
        return (
            "'*.events.k8s.io' objects are stored using the 'events' API group in etcd. Use 'events' instead in the "
            "config file"
        )
    if group == "extensions":
        return "'extensions' group has been removed and cannot be used for encryption"
    if group == "*" and plural != "*":
        return "encrypting the same resource across groups is not supported"
    return ""


def _find_overlapping_resources(resources: list[str], at: str) -> list[Cause]:
    """Return errors for resources that an encryption rule lists twice, either by name or through a wildcard."""
    causes = []
    if len(set(resources)) < len(resources):
        causes.append(invalid(at, resources, "the same resource cannot be specified multiple times"))
    groups = [one.partition(".")[2] for one in set(resources)]
    wild = {one.partition(".")[2] for one in resources if one.startswith("*.")}
    if len(groups) > 1 and (ALL_RESOURCES in resources or any(groups.count(group) > 1 for group in wild)):
        detail = (
            "using overlapping resources such as 'secrets' and '*.' in the same resource list is not allowed as they "
            "will be masked"
        )
        causes.append(invalid(at, resources, detail))
    return causes


def _parse_provider(source: Any, name: str, at: str, causes: list[Cause], kms_names: set[str]) -> Provider | None:
    """Parse one provider, and append its validation errors to `causes`."""
    fields = expect_fields(source, f"{name}: {at}", PROVIDERS)
    kinds = [kind for kind in PROVIDERS if fields.get(kind) is not None]
    if len(kinds) != 1:
        one_too_many = "more than one provider specified in a single element, should split into different list elements"
        none = "provider does not contain any of the expected providers: KMS, AESGCM, AESCBC, Secretbox, Identity"
        causes.append(invalid(at, sorted(map(str, fields)), one_too_many if kinds else none))
        return None
    kind = kinds[0]
    if kind == KMS:
        return _parse_kms_provider(fields[kind], name, f"{at}.kms", causes, kms_names)
    own = expect_fields(fields[kind], f"{name}: {at}.{kind}", () if kind == IDENTITY else ("keys",))
    if kind == IDENTITY:
        return Provider(kind)
    given = expect_list(own.get("keys"), f"{name}: {at}.{kind}.keys")
    if not given:
        causes.append(required(f"{at}.{kind}.keys", "at least one keys is required"))
    keys = [_parse_key(each, name, f"{at}.{kind}.keys[{i}]", KEY_BYTES[kind], causes) for i, each in enumerate(given)]
    return Provider(kind, tuple(keys))


def _parse_key(source: Any, name: str, at: str, sizes: Sequence[int], causes: list[Cause]) -> EncryptionKey:
    fields = expect_fields(source, f"{name}: {at}", ("name", "secret"))
    own, text = str(fields.get("name") or ""), str(fields.get("secret") or "")
    if not own:
        causes.append(required(f"{at}.name", "name is a mandatory field for a key"))
    if not text:
        causes.append(required(f"{at}.secret", "secret is a mandatory field for a key"))
        return EncryptionKey(own, b"")
    try:
        secret = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        causes.append(invalid(f"{at}.secret", "REDACTED", "secrets must be base64 encoded"))
        return EncryptionKey(own, b"")
    if len(secret) not in sizes:
        expected = f"[{' '.join(map(str, sizes))}]"
        detail = f"secret is not of the expected length, got {len(secret)}, expected one of {expected}"
        causes.append(invalid(f"{at}.secret", "REDACTED", detail))
    return EncryptionKey(own, secret)


def _parse_kms_provider(source: Any, name: str, at: str, causes: list[Cause], names: set[str]) -> Provider:
    fields = expect_fields(source, f"{name}: {at}", ("apiVersion", "name", "endpoint", "timeout", "cachesize"))
    own, endpoint = str(fields.get("name") or ""), str(fields.get("endpoint") or "")
    version = fields.get("apiVersion") or "v1"  # Kubernetes' default
    timeout_s = parse_timeout_s(str(fields["timeout"])) if "timeout" in fields else KMS_TIMEOUT_S
    if not own:
        causes.append(required(f"{at}.name", "name is a mandatory field for a provider"))
    elif ":" in own:
        causes.append(invalid(f"{at}.name", own, f"invalid KMS provider name {own}, must not contain ':'"))
    elif own in names:
        causes.append(invalid(f"{at}.name", own, f"duplicate KMS provider name {own}, names must be unique"))
    names.add(own)
    if not timeout_s or timeout_s <= 0:
        causes.append(invalid(f"{at}.timeout", fields["timeout"], "timeout should be a positive value"))
    causes += _validate_kms_endpoint(endpoint, f"{at}.endpoint") + _validate_kms_version(version, fields, at)
    return Provider(KMS, (), own, urlsplit(endpoint).path, timeout_s or KMS_TIMEOUT_S)


def _validate_kms_endpoint(endpoint: str, at: str) -> list[Cause]:
    if not endpoint:
        return [invalid(at, "", "endpoint is a mandatory field for a kms")]
    scheme = urlsplit(endpoint).scheme
    if scheme != "unix":
        detail = f'unsupported scheme "{scheme}" for KMS provider, only unix is supported'
        return [invalid(at, endpoint, detail)]
    return []


def _validate_kms_version(version: Any, fields: Mapping[str, Any], at: str) -> list[Cause]:
    if version == "v1":
        detail = "KMSv1 is deprecated and not supported. Use KMSv2 instead: apiVersion: v2"
        return [invalid(f"{at}.apiVersion", version, detail)]
    if version != "v2":
        detail = "unsupported apiVersion apiVersion for KMS provider, only v1 and v2 are supported"
        return [invalid(f"{at}.apiVersion", version, detail)]
    if "cachesize" in fields:
        return [invalid(f"{at}.cachesize", fields["cachesize"], "cachesize is not supported in v2")]
    return []
