"""Parsing and normalization of image references."""

import re
from collections.abc import Iterable

DEFAULT_REGISTRY = "docker.io"
LOCAL_REGISTRY = "kubus.local/"  # the prefix of images that are imported on each node and never pulled
PAUSE_IMAGE = "kubus.local/pause:1"
OFFICIAL_IMAGE_NAMESPACE = "library"  # the default registry's namespace for single-component names
MAX_REFERENCE_LENGTH = 512  # the maximum reference length: a name of up to 255 characters, a tag and a digest
# The reference grammar is [DOMAIN[:PORT]/]PATH[:TAG][@DIGEST]. The path must be lowercase.
_PATH_COMPONENT_PATTERN = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_DOMAIN_LABEL_PATTERN = r"[A-Za-z0-9](?:[-A-Za-z0-9]*[A-Za-z0-9])?"
_DOMAIN_PATTERN = rf"(?:{_DOMAIN_LABEL_PATTERN}(?:\.{_DOMAIN_LABEL_PATTERN})*|\[[0-9A-Fa-f:]+\])(?::\d+)?"
_DIGEST_PATTERN = r"[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,}"
_REFERENCE_PATTERN = re.compile(
    rf"(?:{_DOMAIN_PATTERN}/)?{_PATH_COMPONENT_PATTERN}(?:/{_PATH_COMPONENT_PATTERN})*(?::\w[\w.-]{{0,127}})?(?:@{_DIGEST_PATTERN})?",
    re.ASCII,
)


def is_valid_reference(text: str) -> bool:
    return len(text) <= MAX_REFERENCE_LENGTH and _REFERENCE_PATTERN.fullmatch(text) is not None


def split_reference(reference: str) -> tuple[str, str, str]:
    """Return (name, tag, digest) of an image reference. Missing parts are empty."""
    rest, _, digest = reference.partition("@")
    head, slash, last = rest.rpartition("/")
    name, _, tag = last.partition(":")
    return head + slash + name, tag, digest


def with_default_tag(reference: str) -> str:
    """Return the reference with the tag `latest` added if it has no tag or digest."""
    name, tag, digest = split_reference(reference)
    return reference if tag or digest else f"{name}:latest"


def repository_of(reference: str) -> str:
    """Return registry/path of an image reference, with docker.io as the default registry."""
    name, _, _ = split_reference(reference)
    first, slash, _ = name.partition("/")
    if not slash or not ("." in first or ":" in first or first == "localhost"):
        return f"{DEFAULT_REGISTRY}/{name}"
    return name


def full_repository_of(reference: str) -> str:
    """Return the canonical registry/path, such as docker.io/library/busybox for `busybox`."""
    registry, _, path = repository_of(reference).partition("/")
    registry = DEFAULT_REGISTRY if registry == f"index.{DEFAULT_REGISTRY}" else registry
    return (
        f"{registry}/{OFFICIAL_IMAGE_NAMESPACE}/{path}"
        if registry == DEFAULT_REGISTRY and "/" not in path
        else f"{registry}/{path}"
    )


def full_name_of(reference: str) -> str:
    """Return the canonical form of an image reference, with its registry and its tag or digest."""
    _, tag, digest = split_reference(with_default_tag(reference))
    return full_repository_of(reference) + (f"@{digest}" if digest else f":{tag}")


def matches_allowlist(reference: str, patterns: Iterable[str]) -> bool:
    """Return whether an image's repository matches a pattern. A trailing `/*` matches all repositories below it."""
    repository = full_repository_of(reference)
    for pattern in patterns:
        if pattern.endswith("/*"):
            if repository.startswith(pattern[:-1]):
                return True
        elif repository == full_repository_of(pattern):
            return True
    return False
