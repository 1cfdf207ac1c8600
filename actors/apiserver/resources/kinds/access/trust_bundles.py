"""Validation for ClusterTrustBundles and their projection into volumes (KEP-3257).

A bundle's name starts with its signer, so that only a user who may attest for a signer can take that signer's names.
"""

from cryptography import x509

from kubus.actors.apiserver.resources.kinds.access.certificates import X509_ERRORS, validate_signer_name
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_file_path
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.pem import CERTIFICATE, pem_blocks

MAX_BUNDLE_BYTES = 1 << 20  # Kubernetes' limit


class ClusterTrustBundleStrategy(Strategy):
    allow_unconditional_update = False

    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {})

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        """The other rules depend on the signer, so `validate` checks them."""
        return names.path_segment(name, prefix)

    def validate(self, obj: Object) -> list[Cause]:
        name, signer = obj["metadata"].get("name", ""), obj["spec"].get("signerName", "")
        causes = field.to_causes("metadata.name", name, _name_errors(name, signer)) if name else []
        causes += validate_signer_name("spec.signerName", signer) if signer else []
        bundle = obj["spec"].get("trustBundle", "").encode()
        if len(bundle) > MAX_BUNDLE_BYTES:
            return [*causes, field.too_long("spec.trustBundle", MAX_BUNDLE_BYTES)]
        return causes + field.to_causes("spec.trustBundle", "<value omitted>", _bundle_errors(bundle))

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        signer = obj["spec"].get("signerName", "")
        return [] if signer == old["spec"].get("signerName", "") else [field.immutable("spec.signerName", signer)]


def validate_trust_bundle_projection(source: Object, path: str) -> list[Cause]:
    name, signer = source.get("name"), source.get("signerName")
    if name is not None and signer is not None:
        causes = [field.invalid(path, source, "only one of name and signerName may be used")]
    elif name is not None:
        causes = [] if name else [field.required(f"{path}.name", "must be a valid object name")]
        for detail in _name_errors(name, name.rpartition(":")[0].replace(":", "/")):
            causes.append(field.invalid(f"{path}.name", name, f"not a valid clustertrustbundlename: {detail}"))
        if "labelSelector" in source:
            detail = "labelSelector must be unset if name is specified"
            causes.append(field.invalid(f"{path}.labelSelector", source["labelSelector"], detail))
    elif signer is not None:
        causes = [] if signer else [field.required(f"{path}.signerName", "must be a valid signer name")]
        causes += validate_signer_name(f"{path}.signerName", signer)
    else:
        causes = [field.required(path, "either name or signerName must be specified")]
    return causes + validate_file_path(source.get("path", ""), f"{path}.path")


def _name_errors(name: str, signer: str) -> list[str]:
    if not signer and ":" in name:
        return ['ClusterTrustBundle without signer name must not have ":" in its name']
    prefix = f"{signer.replace('/', ':')}:" if signer else ""
    if not name.startswith(prefix):
        return [f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"]
    return names.dns_subdomain(name.removeprefix(prefix))


def _bundle_errors(bundle: bytes) -> list[str]:
    details = []
    indexes_by_anchor: dict[x509.Certificate, list[int]] = {}
    for index, (kind, block) in enumerate(pem_blocks(bundle)):
        try:
            indexes_by_anchor.setdefault(_parse_anchor(kind, block), []).append(index)
        except ValueError as error:
            details.append(f"entry {index} {error}")
    if details or not indexes_by_anchor:
        return details or ["at least one trust anchor must be provided"]
    repeated = (indexes for indexes in indexes_by_anchor.values() if len(indexes) > 1)
    return [f"duplicate trust anchor (indices {field.go_format(indexes)})" for indexes in repeated]


def _parse_anchor(kind: bytes, block: bytes) -> x509.Certificate:
    if kind != CERTIFICATE:
        raise ValueError(f"has bad block type: {kind.decode()}")
    if b":" in block:
        raise ValueError("has PEM block headers")
    try:
        certificate = x509.load_pem_x509_certificate(block)
        extensions = [extension.value for extension in certificate.extensions]
    except X509_ERRORS as error:
        raise ValueError("does not parse as X.509") from error
    if not any(isinstance(extension, x509.BasicConstraints) and extension.ca for extension in extensions):
        raise ValueError("does not have the CA bit set")
    return certificate
