"""Defaulting and validation for ConfigMaps, Secrets and ServiceAccounts."""

import base64

import orjson
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_DATA_BYTES = 1024 * 1024  # upstream limit on the total size of the values in a ConfigMap or Secret

_REQUIRED_KEYS_BY_SECRET_TYPE = {
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
}
_ENFORCE_MOUNTABLE_ANNOTATION = "kubernetes.io/enforce-mountable-secrets"
_SERVICE_ACCOUNT_ANNOTATION = "kubernetes.io/service-account.name"


def _validate_immutable_data(obj: Object, old: Object, parts: tuple[str, ...]) -> list[Cause]:
    """Reject changes to the data or the `immutable` flag of an immutable object."""
    if not old.get("immutable"):
        return []
    detail = "field is immutable when `immutable` is set"
    causes = [] if obj.get("immutable") else [field.forbidden("immutable", detail)]
    return causes + [field.forbidden(part, detail) for part in parts if (obj.get(part) or {}) != (old.get(part) or {})]


def _base64_decoded_size(text: str) -> int:
    return len(text) // 4 * 3 - text.count("=", -2)


class ConfigMapStrategy(Strategy):
    reports_update_errors_first = True

    def validate(self, obj: Object) -> list[Cause]:
        data, binary = obj.get("data") or {}, obj.get("binaryData") or {}
        causes, size = [], 0
        for key, value in data.items():
            if wrong := names.config_key(key):
                causes += field.to_causes(f"data[{key}]", key, wrong)
            if key in binary:
                causes.append(field.invalid(f"data[{key}]", key, "duplicate of key present in binaryData"))
            size += len(value) if value.isascii() else len(value.encode())
        for key, value in binary.items():
            if wrong := names.config_key(key):
                causes += field.to_causes(f"binaryData[{key}]", key, wrong)
            size += _base64_decoded_size(value or "")
        if size > MAX_DATA_BYTES:
            causes.append(field.too_long("[]", MAX_DATA_BYTES))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return _validate_immutable_data(obj, old, ("data", "binaryData"))


class SecretStrategy(Strategy):
    reports_update_errors_first = True

    def default(self, obj: Object) -> None:
        if not obj.get("type"):
            obj["type"] = "Opaque"
        written = obj.pop("stringData", None)
        if written:
            data = obj.setdefault("data", {})
            for key, value in written.items():
                data[key] = base64.b64encode(value.encode()).decode()

    def validate(self, obj: Object) -> list[Cause]:
        data = obj.get("data") or {}
        causes, size = [], 0
        for key, value in data.items():
            if wrong := names.config_key(key):
                causes += field.to_causes(f"data[{key}]", key, wrong)
            size += _base64_decoded_size(value or "")
        if size > MAX_DATA_BYTES:
            causes.append(field.too_long("data", MAX_DATA_BYTES))
        return causes + self._validate_data_for_type(obj, obj["type"], data)

    def _validate_data_for_type(self, obj: Object, kind: str, data: dict[str, str]) -> list[Cause]:
        causes = [
            field.required(f"data[{key}]") for key in _REQUIRED_KEYS_BY_SECRET_TYPE.get(kind, ()) if key not in data
        ]
        if kind == "kubernetes.io/service-account-token":
            annotations = obj["metadata"].get("annotations") or {}
            if not annotations.get(_SERVICE_ACCOUNT_ANNOTATION):
                causes.append(field.required(f"metadata.annotations[{_SERVICE_ACCOUNT_ANNOTATION}]"))
        if kind == "kubernetes.io/ssh-auth" and not data.get("ssh-privatekey", True):
            causes.append(field.required("data[ssh-privatekey]"))
        if kind == "kubernetes.io/basic-auth" and not data.keys() & {"username", "password"}:
            causes += [field.required("data[username]"), field.required("data[password]")]
        for key in (".dockercfg", ".dockerconfigjson"):
            if key in _REQUIRED_KEYS_BY_SECRET_TYPE.get(kind, ()) and key in data and (error := _json_error(data[key])):
                causes.append(field.invalid(f"data[{key}]", "<secret contents redacted>", error))
        return causes

    def warnings(self, obj: Object) -> list[str]:
        if obj["type"] != "kubernetes.io/tls":
            return []
        data = obj.get("data") or {}
        wrong = tls_pair_error(base64.b64decode(data.get("tls.crt") or ""), base64.b64decode(data.get("tls.key") or ""))
        return [wrong] if wrong else []

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        causes = [] if obj["type"] == old.get("type") else [field.immutable("type", obj["type"])]
        return causes + _validate_immutable_data(obj, old, ("data",))


def tls_pair_error(certificate: bytes, key: bytes) -> str:
    """Return why a PEM certificate and key are not a valid TLS key pair, or "" if they are."""
    for part, text in (("certificate", certificate), ("key", key)):
        if b"-----BEGIN " not in text:
            return f"tls: failed to find any PEM data in {part} input"
    try:
        public = x509.load_pem_x509_certificate(certificate).public_key()
    except (ValueError, UnsupportedAlgorithm) as error:
        return f"x509: malformed certificate: {error}"
    try:
        own = serialization.load_pem_private_key(key, None).public_key()
    except ValueError, TypeError, UnsupportedAlgorithm:
        return "tls: failed to parse private key"
    der = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    return "" if own.public_bytes(*der) == public.public_bytes(*der) else "tls: private key does not match public key"


def _json_error(encoded: str | None) -> str:
    """Return why a Secret's value is not a JSON object, or "" if it is one."""
    text = base64.b64decode(encoded or "").strip(b" \t\r\n")
    if not text:
        return "unexpected end of JSON input"
    if text[0] not in b'{["-0123456789tfn':
        return f"invalid character {chr(text[0])!r} looking for beginning of value"
    try:
        is_object = isinstance(orjson.loads(text), dict | None)
    except ValueError:
        is_object = False
    return "" if is_object else "must be a JSON object"


class ServiceAccountStrategy(Strategy):
    def prepare_for_create(self, obj: Object) -> None:
        """Keep only the name of each Secret reference."""
        if secrets := obj.get("secrets"):
            obj["secrets"] = [{"name": one["name"]} if "name" in one else {} for one in secrets]

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        self.prepare_for_create(obj)

    def warnings(self, obj: Object) -> list[str]:
        annotations = obj["metadata"].get("annotations") or {}
        if _ENFORCE_MOUNTABLE_ANNOTATION not in annotations:
            return []
        detail = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"
        return [f"metadata.annotations[{_ENFORCE_MOUNTABLE_ANNOTATION}]: {detail}"]

    def update_warnings(self, obj: Object, old: Object) -> list[str]:
        return [] if self.warnings(old) else self.warnings(obj)
