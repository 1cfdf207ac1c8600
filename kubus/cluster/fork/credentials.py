"""Gives a copy its own CAs, signing key and tokens, so that neither cluster accepts the credentials of the other.

Everything is replaced in the restore plan. The copy therefore never accepts a credential of the original, and its Pods
never start with an outdated token or CA. The keys for encryption at rest stay, because they authenticate no client.
"""

import base64
import re
import secrets
import string
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import jwt
import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from kubus.actors.apiserver.history import journal
from kubus.actors.apiserver.storage.encryption.offline import EncryptionError, KeyFile, decrypt_objects, encrypt_objects
from kubus.actors.state.snapshots.archive import StoredFile
from kubus.api.cluster_dns import OWNER, OWNER_LABEL
from kubus.api.config import ClusterConfig
from kubus.api.machine.state_inventory import OBJECT_HISTORY
from kubus.api.messages import HistoryRecord
from kubus.api.meta import Object, key_of
from kubus.api.token_keys import TokenKeys
from kubus.cluster.backup.snapshot_restore import CA_CERT_PATH, ENCRYPTION_CONFIG_PATH, TOKEN_KEYS, RestorePlan
from kubus.cluster.fork.objects import INGRESS_ROUTES_KEY
from kubus.cluster.keys.pki import ensure_pki
from kubus.cluster.up.records import FORK_IN_PROGRESS_DIR
from kubus.path_checks import find_paths, is_regular_file

SECRETS, CONFIG_MAPS = b"/registry/secrets/", b"/registry/configmaps/"
BOOTSTRAP_TOKENS = SECRETS + b"kube-system/bootstrap-token-"
# The copy's components write these objects again when they start.
REGENERATED_KEYS = (CONFIG_MAPS + b"kube-system/extension-apiserver-authentication", INGRESS_ROUTES_KEY)
CLUSTER_INFO_KEY = CONFIG_MAPS + b"kube-public/cluster-info"  # likewise, unless a user has created it
LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
ROOT_CA_CONFIG_MAP = "kube-root-ca.crt"
ACCOUNT_TOKEN_TYPE, BOOTSTRAP_TOKEN_TYPE = "kubernetes.io/service-account-token", "bootstrap.kubernetes.io/token"
ACCOUNT_TOKEN_ISSUER = "kubernetes/serviceaccount"
BOOTSTRAP_SECRET_LENGTH = 16  # the format of bootstrap tokens requires it
_TOKEN_PATTERN = re.compile(rb"(?<![\w-])eyJ[\w-]+\.[\w-]+\.[\w-]+")
_CERTIFICATE_PATTERN = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


class CredentialsError(Exception):
    """The copy cannot get credentials of its own. The message is for the user."""


class Issuer:
    """The CA certificate and the token keys of one cluster."""

    def __init__(self, files: Mapping[str, bytes]):
        """Load them from the files of a data directory, by path. Raises KeyError and ValueError."""
        self.ca_pem = files[CA_CERT_PATH]
        self.token_keys = TokenKeys(*(files[path] for path in TOKEN_KEYS))
        self._ca = x509.load_pem_x509_certificate(self.ca_pem)

    def appears_in(self, content: bytes) -> bool:
        """Return whether `content` has a token or a certificate from this issuer, or a kubeconfig with its CA."""
        return (
            base64.b64encode(self.ca_pem) in content
            or any(map(self._has_issued_token, _TOKEN_PATTERN.findall(content)))
            or any(map(self._has_issued_certificate, _CERTIFICATE_PATTERN.findall(content)))
        )

    def _has_issued_token(self, token: bytes) -> bool:
        try:
            return jwt.get_unverified_header(token).get("kid") in self.token_keys.verifying
        except jwt.PyJWTError:
            return False

    def _has_issued_certificate(self, pem: bytes) -> bool:
        try:
            x509.load_pem_x509_certificate(pem).verify_directly_issued_by(self._ca)
        except InvalidSignature, UnsupportedAlgorithm, x509.InvalidVersion, ValueError, TypeError:
            return False
        return True


def replace_credentials(plan: RestorePlan, config: ClusterConfig, source: Path) -> list[str]:
    """Replace the keys and tokens that a plan restores, and return warnings. Raises CredentialsError and OSError.

    `config` and `source` are the config and the data directory of the original.
    """
    saved = {file.path: file.content for file in plan.archive.files}
    try:
        original = Issuer(saved)
    except (KeyError, ValueError) as error:
        raise CredentialsError(f"its CA certificate or token signing key is missing or damaged: {error}") from error
    generated = {file.path: file for file in _generate_keys(plan)}
    kept = [file for file in plan.archive.files if file.path not in generated]
    plan.archive.files[:] = [*kept, *generated.values()]
    copy = Issuer({path: file.content for path, file in generated.items()})

    own, named = saved.get(ENCRYPTION_CONFIG_PATH), config.apiserver.encryption_provider_config
    own_keys = KeyFile(source / ENCRYPTION_CONFIG_PATH, own) if own else None
    warnings = _rewrite_stored_objects(plan, original, copy, own_keys, KeyFile(source / named) if named else None)
    warnings += [_stale_warning(str(plan.data_dir / file.path)) for file in kept if original.appears_in(file.content)]
    for key in ("oidc", "authentication"):
        if getattr(config.apiserver, key):
            warnings.append(f"both clusters accept the tokens of any identity provider in apiserver.{key}")
    return warnings


def erase_recorded_secrets(target: Path) -> None:
    """Erase the content of Secrets from the copy's object history, because any may be a token. Raises OSError."""

    def erase(record: HistoryRecord) -> HistoryRecord:
        is_secret = record.key.startswith(SECRETS)
        return journal.without_body(record, "erased when the cluster was forked") if is_secret else record

    for directory in find_paths(target, OBJECT_HISTORY.pattern):
        journal.rewrite(directory, erase)


def _generate_keys(plan: RestorePlan) -> Iterator[StoredFile]:
    """Yield the keys and certificates of a new cluster. Its first start adds its addresses to the certificates."""
    with tempfile.TemporaryDirectory(dir=plan.data_dir / FORK_IN_PROGRESS_DIR) as scratch:
        for path in sorted(ensure_pki(Path(scratch), plan.config).directory.rglob("*")):
            name = path.relative_to(scratch).as_posix()
            if is_regular_file(path) and name != ENCRYPTION_CONFIG_PATH:
                yield StoredFile(name, path.stat().st_mode & 0o777, path.read_bytes())


def _rewrite_stored_objects(
    plan: RestorePlan, original: Issuer, copy: Issuer, own_keys: KeyFile | None, named_keys: KeyFile | None
) -> list[str]:
    store = plan.state.restored_state.machine.store
    stored = {kv.key: kv for kv in store.current_key_values() if kv.key.startswith((SECRETS, CONFIG_MAPS))}
    decrypted = decrypt_objects({key: kv.value for key, kv in stored.items()}, own_keys, named_keys)
    # No key signs a bootstrap token, so one that is skipped would be valid in the copy as soon as it can be decrypted.
    if any(key.startswith(BOOTSTRAP_TOKENS) for key in stored.keys() - decrypted.objects.keys()):
        raise CredentialsError(f"its bootstrap tokens cannot be replaced: {'; '.join(decrypted.problems)}")
    changed, warnings = rewrite_objects(decrypted.objects, original, copy)
    try:
        for key, value in encrypt_objects(changed, own_keys, named_keys).items():
            store.put(key, value, stored[key].lease)
    except EncryptionError as error:
        raise CredentialsError(f"the new tokens cannot be encrypted: {error}") from error
    if store.commit():
        store.compact(store.revision)  # a list at the previous revision would return the original's tokens
    return [*decrypted.problems, *warnings]


def rewrite_objects(
    values: Mapping[bytes, bytes], original: Issuer, copy: Issuer
) -> tuple[dict[bytes, bytes], list[str]]:
    """Return the Secrets and ConfigMaps that differ in the copy, and warnings for those that the user must update."""
    changed, warnings = {}, []
    for key, value in values.items():
        obj = msgspec.json.decode(value)
        if replacements := _new_data(obj, original, copy):
            obj["data"] = (obj.get("data") or {}) | replacements
            if obj["kind"] == "Secret":  # the applied manifest may contain the replaced token
                (obj["metadata"].get("annotations") or {}).pop(LAST_APPLIED_ANNOTATION, None)
            changed[key] = msgspec.json.encode(obj)
        if not _is_regenerated(key, obj) and any(map(original.appears_in, _contents(obj))):
            warnings.append(_stale_warning(f"{obj['kind']} {key_of(obj)}"))
    return changed, warnings


def _is_regenerated(key: bytes, obj: Object) -> bool:
    is_own = (obj["metadata"].get("labels") or {}).get(OWNER_LABEL) == OWNER
    return key in REGENERATED_KEYS or (key == CLUSTER_INFO_KEY and is_own)


def _new_data(obj: Object, original: Issuer, copy: Issuer) -> dict[str, str]:
    """Return the entries of an object's `data` that the copy replaces."""
    if obj["kind"] == "ConfigMap":
        return {"ca.crt": copy.ca_pem.decode()} if obj["metadata"]["name"] == ROOT_CA_CONFIG_MAP else {}
    data, entries = obj.get("data") or {}, {}
    if obj.get("type") == BOOTSTRAP_TOKEN_TYPE and data.get("token-secret"):
        alphabet = (string.ascii_lowercase + string.digits).encode()
        entries = {"token-secret": bytes(secrets.choice(alphabet) for _ in range(BOOTSTRAP_SECRET_LENGTH))}
    elif obj.get("type") == ACCOUNT_TOKEN_TYPE and data.get("token"):
        entries = {"ca.crt": copy.ca_pem, "token": _reissue_token(base64.b64decode(data["token"]), original, copy)}
    return {name: base64.b64encode(content).decode() for name, content in entries.items()}


def _reissue_token(token: bytes, original: Issuer, copy: Issuer) -> bytes:
    try:
        claims = original.token_keys.claims_of(token.decode(errors="replace"), issuer=ACCOUNT_TOKEN_ISSUER)
    except jwt.PyJWTError:
        return token  # a user wrote it, and signing its claims would make it valid
    return copy.token_keys.sign(claims).encode()


def _contents(obj: Object) -> Iterator[bytes]:
    for value in filter(None, (obj.get("data") or {}).values()):
        yield base64.b64decode(value) if obj["kind"] == "Secret" else value.encode()


def _stale_warning(holder: str) -> str:
    return f"{holder} contains a certificate or token of the original, which is not valid in the copy"
