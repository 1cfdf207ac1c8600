"""Selection of the registry credentials for an image from a Pod's image pull Secrets.

Matching follows the Kubernetes keyring. Hostname labels can contain wildcards (`*.registry.example`), the port must be
equal, and the path must be a prefix of the image's path as text, so that `team` also matches `team-a/app`.
"""

import base64
import binascii
import fnmatch
import json
from collections.abc import Iterable, Mapping
from typing import Any

from kubus.node.images.image_names import DEFAULT_REGISTRY, full_repository_of
from kubus.node.records import ImageAuth

_REGISTRY_ALIASES = {f"index.{DEFAULT_REGISTRY}": DEFAULT_REGISTRY, f"registry-1.{DEFAULT_REGISTRY}": DEFAULT_REGISTRY}
_REGISTRY_API_PATHS = ("/v1/", "/v2/")  # registry API versions, which some tools append to the server name
_SECRET_TYPE_BY_DATA_KEY = {
    ".dockerconfigjson": "kubernetes.io/dockerconfigjson",
    ".dockercfg": "kubernetes.io/dockercfg",
}


def credentials_for_image(reference: str, secrets: Iterable[Mapping[str, Any]]) -> list[ImageAuth]:
    """Return the matching credentials for an image, most specific first. Malformed Secrets are skipped."""
    image = full_repository_of(reference)
    found: list[tuple[str, ImageAuth]] = []
    for secret in secrets:
        try:
            entries = [
                (_normalize_server(server), _parse_auth(secret, entry))
                for server, entry in _credentials_by_server(secret).items()
            ]
        except ValueError, AttributeError, TypeError, binascii.Error:
            continue
        found += [(where, auth) for where, auth in entries if _server_matches_image(where, image)]
    # As in Kubernetes, reverse lexical order puts longer paths first, and letters before wildcards.
    return [auth for _, auth in sorted(found, key=lambda item: item[0], reverse=True)]


def _credentials_by_server(secret: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Return the credentials by server from a dockerconfigjson or dockercfg Secret."""
    data = secret.get("data") or {}
    for key, kind in _SECRET_TYPE_BY_DATA_KEY.items():
        if key in data and secret.get("type", kind) == kind:
            found = json.loads(base64.b64decode(data[key]))
            return dict((found.get("auths") or {}) if key == ".dockerconfigjson" else found)
    return {}


def _normalize_server(server: str) -> str:
    """Strip the scheme and API version from a server entry, to match the form used in image references."""
    where = server.removeprefix("https://").removeprefix("http://")
    host, _, path = where.partition("/")
    path = f"/{path}"
    if path.startswith(_REGISTRY_API_PATHS):
        path = path[len(_REGISTRY_API_PATHS[0]) - 1 :]
    return _REGISTRY_ALIASES.get(host, host) + ("" if path == "/" else path)


def _server_matches_image(where: str, image: str) -> bool:
    host, _, path = where.partition("/")
    of_image, _, path_of_image = image.partition("/")
    (name, _, port), (name_of_image, _, port_of_image) = host.partition(":"), of_image.partition(":")
    parts, parts_of_image = name.split("."), name_of_image.split(".")
    if port != port_of_image or len(parts) != len(parts_of_image):
        return False
    if not path_of_image.startswith(path):
        return False
    return all(
        fnmatch.fnmatchcase(part, pattern.replace("[^", "[!"))
        for pattern, part in zip(parts, parts_of_image, strict=True)
    )


def _parse_auth(secret: Mapping[str, Any], entry: dict[str, Any]) -> ImageAuth:
    """Return the credentials in a Docker config entry, without its server address, which the runtime could reject."""
    username, password = str(entry.get("username") or ""), str(entry.get("password") or "")
    if entry.get("auth"):
        packed = str(entry["auth"]).strip().rstrip("=")
        unpacked = base64.b64decode(packed + "=" * (-len(packed) % 4), validate=True).decode()
        username, colon, password = unpacked.partition(":")
        if not colon:
            raise ValueError("auth is not USER:PASSWORD")
    metadata = secret.get("metadata") or {}
    return ImageAuth(
        username=username,
        password=password,
        identity_token=str(entry.get("identitytoken") or ""),
        registry_token=str(entry.get("registrytoken") or ""),
        secret="/".join(str(metadata.get(field) or "") for field in ("uid", "namespace", "name")),
    )
