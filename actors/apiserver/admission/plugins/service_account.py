"""The ServiceAccount plugin, which checks that a Pod's ServiceAccount exists and mounts a token for it.

A controller creates the `default` ServiceAccount shortly after its namespace, so the plugin waits briefly for a missing
account. The token is in a projected volume, together with the cluster CA and the namespace name. The kubelet requests
and renews it. A Pod or its ServiceAccount can opt out of the mount.

An annotation of the ServiceAccount can restrict its Pods to the Secrets that it lists.
"""

import asyncio
from collections.abc import Iterable, Iterator
from functools import cache

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.resources.prepare import generate_name
from kubus.actors.apiserver.resources.schema.shapes import register_known_valid_value
from kubus.api import errors
from kubus.api.meta import Object
from kubus.api.objects.pod_references import referenced_objects
from kubus.api.objects.pods import init_and_regular_containers, is_mirror
from kubus.runtime.objects import ReadOnlyObject

SERVICE_ACCOUNTS_PREFIX = b"/registry/serviceaccounts/"
DEFAULT_ACCOUNT_NAME = "default"
ACCOUNT_WAIT_TIMEOUT_S = 1.0  # how long to wait for a ServiceAccount that does not exist yet
DEFAULT_ACCOUNT_WAIT_TIMEOUT_S = 5.0  # longer, because a controller is about to create it and may be waiting for a CPU

TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
VOLUME_PREFIX = "kube-api-access-"
TOKEN_LIFETIME_S = 3607  # the extra 7 s distinguish this token from explicitly requested ones
_TOKEN_FILE_MODE = 0o644

ENFORCE_ANNOTATION = "kubernetes.io/enforce-mountable-secrets"
_ENFORCE_MARKER = ENFORCE_ANNOTATION.encode()
_TRUE_VALUES = ("1", "t", "T", "true", "True", "TRUE")  # as in Go's strconv.ParseBool


async def apply_service_account(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    spec = pod["spec"]
    if is_mirror(pod):
        _check_mirror_pod(attrs, pod)
        return
    name = _account_name(spec)
    spec["serviceAccountName"] = spec["serviceAccount"] = name
    account = await _wait_for_service_account(attrs, name)
    if not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
        spec["imagePullSecrets"] = account["imagePullSecrets"]
    if _should_mount_token(spec, account):
        await offload_if_large(attrs.size_bytes, _mount_token, attrs, spec)


def check_secret_references(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    spec = pod["spec"]
    if is_mirror(pod):
        _check_mirror_pod(attrs, pod)
    elif account := _enforcing_account(attrs, spec):
        for reason in _unlisted_secrets(account, "secrets", _mounted_secrets(spec)):
            raise attrs.forbidden(reason)
        names = (reference.get("name", "") for reference in spec.get("imagePullSecrets") or ())
        pull_secrets = ((f"imagePullSecrets[{i}].name", name) for i, name in enumerate(names))
        for reason in _unlisted_secrets(account, "imagePullSecrets", pull_secrets):
            raise attrs.forbidden(reason)


def check_ephemeral_containers(attrs: AdmissionAttributes, pod: Object, _: Object) -> None:
    if account := _enforcing_account(attrs, pod["spec"]):
        used = _secrets_in_environment("ephemeral container", pod["spec"].get("ephemeralContainers"))
        for reason in _unlisted_secrets(account, "secrets", used):
            raise errors.ApiError(500, "", reason)  # Kubernetes' status


def _check_mirror_pod(attrs: AdmissionAttributes, pod: Object) -> None:
    spec = pod["spec"]
    if spec.get("serviceAccountName"):
        raise attrs.forbidden("a mirror pod may not reference service accounts")
    if any(plural == "secrets" for plural, _ in referenced_objects(pod)):
        raise attrs.forbidden("a mirror pod may not reference secrets")
    for volume in spec.get("volumes") or ():
        if any("serviceAccountToken" in source for source in (volume.get("projected") or {}).get("sources") or ()):
            raise attrs.forbidden("a mirror pod may not use ServiceAccountToken volume projections")


def _enforcing_account(attrs: AdmissionAttributes, spec: Object) -> Object | None:
    """Return the Pod's ServiceAccount if it restricts the Pod to its Secrets."""
    entry = attrs.deps.cache.get(SERVICE_ACCOUNTS_PREFIX, f"{attrs.namespace}/{_account_name(spec)}")
    if entry is None or _ENFORCE_MARKER not in entry.body:
        return None
    account = entry.content()
    return account if (account["metadata"].get("annotations") or {}).get(ENFORCE_ANNOTATION) in _TRUE_VALUES else None


def _mounted_secrets(spec: Object) -> Iterator[tuple[str, str]]:
    """Yield the place and name of each Secret that is checked. As in Kubernetes, projected volumes are not."""
    for volume in spec.get("volumes") or ():
        if "secret" in volume:
            yield "volume with secret.secretName", volume["secret"].get("secretName", "")
    yield from _secrets_in_environment("init container", spec.get("initContainers"))
    yield from _secrets_in_environment("container", spec.get("containers"))


def _secrets_in_environment(kind: str, containers: list[Object] | None) -> Iterator[tuple[str, str]]:
    for container in containers or ():
        uses = [
            (f"envVar {variable['name']}", (variable.get("valueFrom") or {}).get("secretKeyRef"))
            for variable in container.get("env") or ()
        ] + [("envFrom", source.get("secretRef")) for source in container.get("envFrom") or ()]
        for use, reference in uses:
            if reference is not None:
                yield f"{kind} {container['name']} with {use} referencing secret.secretName", reference.get("name", "")


def _unlisted_secrets(account: Object, field: str, used: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the reason for each use of a Secret that a field of the ServiceAccount does not list."""
    listed = {reference.get("name", "") for reference in account.get(field) or ()}
    reason = f"service account {account['metadata']['name']} does not reference that {field.removesuffix('s')}"
    return (f'{place}="{name}" is not allowed because {reason}' for place, name in used if name not in listed)


def is_account_cached(attrs: AdmissionAttributes, pod: Object) -> bool:
    """Return whether `apply_service_account` would find the Pod's ServiceAccount without waiting."""
    name = _account_name(pod.get("spec", {}))
    return attrs.deps.cache.get(SERVICE_ACCOUNTS_PREFIX, f"{attrs.namespace}/{name}") is not None


def _account_name(spec: Object) -> str:
    return spec.get("serviceAccountName") or spec.get("serviceAccount") or DEFAULT_ACCOUNT_NAME


async def _wait_for_service_account(attrs: AdmissionAttributes, name: str) -> Object:
    accounts = attrs.deps.cache.for_prefix(SERVICE_ACCOUNTS_PREFIX)
    key = SERVICE_ACCOUNTS_PREFIX + f"{attrs.namespace}/{name}".encode()
    entry = accounts.entries.get(key)
    if entry is None:
        timeout_s = DEFAULT_ACCOUNT_WAIT_TIMEOUT_S if name == DEFAULT_ACCOUNT_NAME else ACCOUNT_WAIT_TIMEOUT_S
        try:
            async with asyncio.timeout(timeout_s):
                entry = await accounts.wait_for_key(key)
        except TimeoutError:
            reason = f'error looking up service account {attrs.namespace}/{name}: serviceaccount "{name}" not found'
            raise attrs.forbidden(reason) from None
    if b'"imagePullSecrets"' in entry.body or b'"automountServiceAccountToken"' in entry.body:
        return entry.content()
    return {}


def _should_mount_token(spec: Object, account: Object) -> bool:
    own = spec.get("automountServiceAccountToken")
    return own if own is not None else account.get("automountServiceAccountToken") is not False


def _mount_token(attrs: AdmissionAttributes, spec: Object) -> None:
    """Mount the ServiceAccount token into every container that has no mount at the token path."""
    lacking = [one for one in init_and_regular_containers(spec) if not _has_token_mount(one)]
    if not lacking:
        return
    volumes = spec.get("volumes") or []
    name = next((name for one in volumes if (name := one.get("name", "")).startswith(VOLUME_PREFIX)), "")
    if not name:
        name = generate_name(VOLUME_PREFIX, attrs.deps.random)
        spec["volumes"] = [*volumes, {"name": name, "projected": _token_projection()}]
    for one in lacking:
        one["volumeMounts"] = [
            *(one.get("volumeMounts") or ()),
            {"name": name, "readOnly": True, "mountPath": TOKEN_PATH},
        ]


@cache
def _token_projection() -> Object:
    """Return the projected volume source for the token. All Pods share this dict, so callers must not modify it."""
    token = {"expirationSeconds": TOKEN_LIFETIME_S, "path": "token"}
    ca = {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}
    namespace = {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}
    sources = [{"serviceAccountToken": token}, {"configMap": ca}, {"downwardAPI": {"items": [namespace]}}]
    return register_known_valid_value({"sources": sources, "defaultMode": _TOKEN_FILE_MODE})


def _has_token_mount(container: ReadOnlyObject) -> bool:
    return any(one.get("mountPath") == TOKEN_PATH for one in container.get("volumeMounts") or ())
