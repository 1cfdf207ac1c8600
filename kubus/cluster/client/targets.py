"""The three ways to name an object: the object itself, "KIND/NAME", or a resource and a name."""

import enum
import re
from collections.abc import Mapping
from typing import NamedTuple

from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName


class Omitted(enum.Enum):
    """The default of a name. With None, `delete("widgets.example.com/v1", None)` would delete the widget `v1`."""

    OMITTED = "omitted"


OMITTED = Omitted.OMITTED
USUAL_VERSION = re.compile(r"v\d+((alpha|beta)\d+)?", re.IGNORECASE)
KEYWORD_ADVICE = "where a method accepts KIND/NAME, pass the namespace as a keyword: namespace=..."


class Target(NamedTuple):
    """An object's address. Its parts are checked where a request is built from them."""

    resource: str  # NAME[.GROUP][/VERSION], where NAME can also be a kind or a short name
    name: str
    namespace: str | None

    @property
    def unversioned_resource(self) -> str:
        """Raises ValueError instead of dropping the NAME of KIND/NAME."""
        resource, _, version = self.resource.partition("/")
        if version and "." not in resource and not USUAL_VERSION.fullmatch(version):
            raise ValueError(f"{self.resource!r} is not a resource; {KEYWORD_ADVICE}")
        return resource


def parse_target[ObjectT: ReadOnlyObject = Object](
    target: ResourceName[ObjectT] | str | ReadOnlyObject, name: str | Omitted, namespace: str | None
) -> Target:
    """Return the object that the arguments of a method name. Raises TypeError or ValueError."""
    if isinstance(target, Mapping):
        if name is not OMITTED:
            raise TypeError("an object has its own name; pass the other arguments as keywords")
        return target_of(resource_of(target), target, namespace)
    if name is not OMITTED:
        return Target(str(target), name, namespace)
    if not isinstance(target, str) or "/" not in target:
        raise TypeError(f'expected an object, "KIND/NAME", or a resource and a name, but got only {str(target)!r}')
    kind, _, name = target.partition("/")
    return Target(kind, name, namespace)


def target_of(resource: str, obj: ReadOnlyObject, namespace: str | None) -> Target:
    """Return an object's address. Its own namespace replaces `default`, and must agree with any other one."""
    metadata = obj.get("metadata") or {}
    if namespace != "default":
        check_namespace(obj, namespace)
    return Target(resource, metadata.get("name", ""), metadata.get("namespace") or namespace)


def check_namespace(obj: ReadOnlyObject, namespace: str | None) -> None:
    """Raise ValueError, with the message of kubectl, if an object is in another namespace than the requested one."""
    own = (obj.get("metadata") or {}).get("namespace")
    if own and namespace not in (None, own):
        raise ValueError(f'the namespace from the provided object "{own}" does not match the namespace "{namespace}"')


def own_namespace(obj: ReadOnlyObject, requested: str | None) -> str:
    """Return an object's namespace or "". Raises ValueError if another one than the default was requested."""
    check_namespace(obj, None if requested == "default" else requested)
    return obj["metadata"].get("namespace") or ""


def resource_of(obj: ReadOnlyObject) -> str:
    """Return KIND[.GROUP]/VERSION. Raises ValueError."""
    if not obj.get("kind") or not obj.get("apiVersion"):
        raise ValueError("the object needs a kind and an apiVersion")
    group, _, version = obj["apiVersion"].rpartition("/")
    return f"{obj['kind'].lower()}{group and f'.{group}'}/{version}"
