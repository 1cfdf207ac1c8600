"""Computation of a container's environment variables, and $(VAR) expansion in commands and variables.

The precedence from lowest to highest is Service variables, envFrom entries in order, and env entries in order. A
missing reference raises `ConfigError`, which is reported in the Pod's status and in an Event.
"""

import base64
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from kubus.actors.kubelet.environment import env_files
from kubus.actors.kubelet.environment.downward import ConfigError, field_ref_value, resource_field_value
from kubus.actors.kubelet.environment.env_files import EnvFiles
from kubus.actors.kubelet.pods import pod as pods
from kubus.api.objects.pods import all_containers

if TYPE_CHECKING:
    from kubus.api_types.certificates_v1 import ClusterTrustBundle
    from kubus.api_types.core_v1 import (
        ConfigMap,
        ConfigMapEnvSource,
        ConfigMapKeySelector,
        Container,
        EnvFromSource,
        EnvVar,
        FileKeySelector,
        Pod,
        PodCertificateProjection,
        Secret,
        SecretEnvSource,
        SecretKeySelector,
        Service,
    )

# ("configmaps" or "secrets", name) -> the object in the Pod's namespace.
ObjectLookup = Callable[[str, str], "ConfigMap | Secret | None"]

MAX_ENV_AND_ARGS_LENGTH = 8 << 20  # the total size limit in characters; Linux passes at most 6 MiB to a program

_VARIABLE_REFERENCE_PATTERN = re.compile(r"\$(\$|\(([^()]+)\))")
_RESOURCE_BY_ENV_FROM_FIELD: dict[Literal["configMapRef", "secretRef"], str] = {
    "configMapRef": "configmaps",
    "secretRef": "secrets",
}
_RESOURCE_BY_KEY_REF_FIELD: dict[Literal["configMapKeyRef", "secretKeyRef"], str] = {
    "configMapKeyRef": "configmaps",
    "secretKeyRef": "secrets",
}


@dataclass(frozen=True, slots=True)
class PodEnvironment:
    """The data, apart from the Pod object, from which environment variables and projected files are computed."""

    lookup: ObjectLookup
    services: Sequence[Service] = ()  # those in the Pod's namespace, and default/kubernetes
    pod_ips: Sequence[str] = ()
    host_ips: Sequence[str] = ()
    allocatable: Mapping[str, str] | None = None
    env_file: env_files.ReadEnvFile = lambda volume, path: None  # by default, every env file is missing
    trust_bundles: Sequence[ClusterTrustBundle] | None = None  # None if the feature is off or unused
    # Returns the key and the chain of a podCertificate source. None if the feature is off.
    certificate: Callable[[PodCertificateProjection], tuple[bytes, bytes]] | None = None


def environment(pod: Pod, container: Container, sources: PodEnvironment) -> list[tuple[str, str]]:
    """Return the variables of a container, in a stable order."""
    variables = service_variables(pod, sources.services)
    files = EnvFiles(sources.env_file)
    length = 0
    for source in container.get("envFrom") or ():
        found = _env_from_variables(source, sources.lookup)
        variables |= found
        length = _add_to_total_length_or_raise(length, *found.values())
    for entry in container.get("env") or ():
        value = _variable_value(pod, container, entry, sources, files, variables)
        if value is not None:
            variables[entry["name"]] = value
            length = _add_to_total_length_or_raise(length, value)
    return list(variables.items())


def expand_variables(text: str, variables: Mapping[str, str]) -> str:
    """Replace $(NAME) with its value and $$ with $. Unknown names are left unchanged.

    Raises `ConfigError` if the result is too long, because chained references can grow exponentially.
    """
    parts, end, length = [], 0, 0
    for match in _VARIABLE_REFERENCE_PATTERN.finditer(text):
        value = "$" if match[1] == "$" else variables.get(match[2], match[0])
        parts += [text[end : match.start()], value]
        end, length = match.end(), _add_to_total_length_or_raise(length, value)
    return "".join((*parts, text[end:])) if parts else text


def referenced_variables(text: str) -> Iterator[str]:
    return (match[2] for match in _VARIABLE_REFERENCE_PATTERN.finditer(text) if match[2])


def _add_to_total_length_or_raise(length: int, *texts: str) -> int:
    """Add the lengths of `texts` to the running total `length`. Raises `ConfigError` if the total is too large."""
    length += sum(map(len, texts))
    if length > MAX_ENV_AND_ARGS_LENGTH:
        raise ConfigError(
            f"the container's environment variables and arguments total more than {MAX_ENV_AND_ARGS_LENGTH} characters"
        )
    return length


def expand_variables_or_raise(text: str, variables: Mapping[str, str]) -> str:
    """Replace $(NAME) with its value. Raises `ConfigError` if a referenced variable is unset or empty."""
    names = set(referenced_variables(text))
    missing = sorted(name for name in names if not variables.get(name))
    if missing:
        raise ConfigError(f"missing value for {', '.join(missing)}")
    return expand_variables(text, variables)


def expand_subpath(expression: str, variables: Mapping[str, str]) -> str:
    """Expand a subPathExpr. Raises `ConfigError` if a variable has no value, or the result is not a valid subPath.

    The API server validates only the expression. A value such as `../other` in `tenant/$(NAME)` stays inside the
    volume, so mounting would accept it, but it leaves the directory to which the expression confines the container.
    """
    subpath = expand_variables_or_raise(expression, variables)
    if subpath.startswith("/"):
        raise ConfigError(f"error SubPath `{subpath}` must not be an absolute path")
    if ".." in subpath.split("/"):
        raise ConfigError(f"unable to provision SubPath `{subpath}`: must not contain '..'")
    return subpath


def expand_variables_in_list(texts: Iterable[str], variables: Mapping[str, str]) -> list[str]:
    expanded, length = [], 0
    for text in texts:
        expanded.append(expand_variables(text, variables))
        length = _add_to_total_length_or_raise(length, expanded[-1])
    return expanded


def referenced_objects(pod: Pod) -> set[tuple[str, str]]:
    """Return the (kind, name) of every ConfigMap and Secret that the Pod's environment references."""
    found: set[tuple[str, str]] = set()
    for container in all_containers(pod["spec"]):
        for source in container.get("envFrom") or ():
            found |= {
                (kind, source[field]["name"])
                for field, kind in _RESOURCE_BY_ENV_FROM_FIELD.items()
                if source.get(field)
            }
        for entry in container.get("env") or ():
            origin = entry.get("valueFrom") or {}
            found |= {
                (kind, origin[field]["name"]) for field, kind in _RESOURCE_BY_KEY_REF_FIELD.items() if origin.get(field)
            }
    return found


def decoded_data(kind: str, found: ConfigMap | Secret) -> dict[str, bytes]:
    """Return the data of a ConfigMap or Secret as bytes."""
    if kind == "secrets":
        return {key: base64.b64decode(value) for key, value in (found.get("data") or {}).items()}
    text = {key: value.encode() for key, value in (found.get("data") or {}).items()}
    binary = found.get("binaryData")  # a Secret has no such field
    return text | {key: base64.b64decode(value) for key, value in binary.items()} if isinstance(binary, dict) else text


def _decode_value(kind: str, value: str) -> str:
    return value if kind == "configmaps" else base64.b64decode(value).decode(errors="replace")


def _variable_value(
    pod: Pod,
    container: Container,
    entry: EnvVar,
    sources: PodEnvironment,
    files: EnvFiles,
    known: Mapping[str, str],
) -> str | None:
    """Return one variable's value, or None if an optional reference is missing."""
    origin = entry.get("valueFrom")
    if not origin:
        return expand_variables(entry.get("value") or "", known)
    if origin.get("fieldRef"):
        return field_ref_value(pod, origin["fieldRef"]["fieldPath"], sources.pod_ips, sources.host_ips)
    if origin.get("resourceFieldRef"):
        return resource_field_value(pod, container["name"], origin["resourceFieldRef"], sources.allocatable or {})
    if origin.get("fileKeyRef"):
        return _file_key_value(origin["fileKeyRef"], files)
    for field, kind in _RESOURCE_BY_KEY_REF_FIELD.items():
        if origin.get(field):
            return _key_ref_value(kind, origin[field], sources.lookup)
    raise ConfigError(f"environment variable {entry['name']} has an unknown source")


def find_referenced_object(
    kind: str, ref: ConfigMapEnvSource | SecretEnvSource, lookup: ObjectLookup
) -> ConfigMap | Secret | None:
    """Return a referenced ConfigMap or Secret. A missing one raises `ConfigError`, or gives None if it is optional."""
    found = lookup(kind, ref["name"])
    if found is None and not ref.get("optional"):
        raise ConfigError(f'{kind.removesuffix("s")} "{ref["name"]}" not found')
    return found


def _key_ref_value(kind: str, ref: ConfigMapKeySelector | SecretKeySelector, lookup: ObjectLookup) -> str | None:
    found = find_referenced_object(kind, ref, lookup)
    if found is None:
        return None
    data = found.get("data") or {}
    if ref["key"] not in data:
        if ref.get("optional"):
            return None
        what = "ConfigMap" if kind == "configmaps" else "Secret"
        raise ConfigError(f"couldn't find key {ref['key']} in {what} {found['metadata']['namespace']}/{ref['name']}")
    return _decode_value(kind, data[ref["key"]])


def _file_key_value(ref: FileKeySelector, files: EnvFiles) -> str | None:
    found = files.variables(ref["volumeName"], ref["path"])
    value = None if found is None else found.get(ref["key"])
    if value is not None or ref.get("optional"):
        return value
    if found is None:
        raise ConfigError(f'env file "{ref["path"]}" not found in volume "{ref["volumeName"]}"')
    raise ConfigError(f'environment variable key "{ref["key"]}" not found in file "{ref["path"]}"')


def _env_from_variables(source: EnvFromSource, lookup: ObjectLookup) -> dict[str, str]:
    """Return the variables of one envFrom entry, with its prefix applied. `binaryData` cannot be used for variables."""
    for field, kind in _RESOURCE_BY_ENV_FROM_FIELD.items():
        if source.get(field):
            data = (find_referenced_object(kind, source[field], lookup) or {}).get("data") or {}
            prefix = source.get("prefix") or ""
            return {prefix + key: _decode_value(kind, data[key]) for key in sorted(data) if "=" not in key}
    return {}


# -- services ---------------------------------------------------------------------------------------------------------


def service_variables(pod: Pod, services: Iterable[Service]) -> dict[str, str]:
    """Return the variables for the `kubernetes` Service and, with enableServiceLinks, for the namespace's Services."""
    wants_all = pod["spec"].get("enableServiceLinks", True)
    variables: dict[str, str] = {}
    for service in sorted(services, key=lambda item: (item["metadata"]["namespace"], item["metadata"]["name"])):
        metadata = service["metadata"]
        is_api = (metadata["namespace"], metadata["name"]) == ("default", "kubernetes")
        if is_api or (wants_all and metadata["namespace"] == pods.namespace(pod)):
            variables |= _service_env(service)
    return variables


def _service_env(service: Service) -> dict[str, str]:
    address, ports = service["spec"].get("clusterIP"), service["spec"].get("ports") or ()
    if not address or address == "None" or not ports:
        return {}
    name = service["metadata"]["name"].upper().replace("-", "_")
    host = f"[{address}]" if ":" in address else address
    variables = {f"{name}_SERVICE_HOST": address, f"{name}_SERVICE_PORT": str(ports[0]["port"])}
    for index, port in enumerate(ports):
        if port.get("name"):
            variables[f"{name}_SERVICE_PORT_{port['name'].upper().replace('-', '_')}"] = str(port["port"])
        protocol = (port.get("protocol") or "TCP").lower()
        url, prefix = f"{protocol}://{host}:{port['port']}", f"{name}_PORT_{port['port']}_{protocol.upper()}"
        if index == 0:
            variables[f"{name}_PORT"] = url
        variables |= {
            prefix: url,
            f"{prefix}_PROTO": protocol,
            f"{prefix}_PORT": str(port["port"]),
            f"{prefix}_ADDR": address,
        }
    return variables
