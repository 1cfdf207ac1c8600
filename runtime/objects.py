"""The static types of API objects. At run time, every object is a plain dict.

`kubus.api_types` has a TypedDict for each built-in kind. A TypedDict is not an `Object`, because the holder of a dict
may add any key, so a function that only reads objects of any kind takes a `ReadOnlyObject`.
"""

from collections.abc import Mapping
from typing import Any

Object = dict[str, Any]
ReadOnlyObject = Mapping[str, Any]


class ResourceName[ObjectT: ReadOnlyObject = Object]:
    """The name of a resource together with the type of its objects, such as `ResourceName[Pod]("pods")`.

    Clients and informers that get it return that type instead of `Object`. It is not a `str`, because a call with a
    wrong object would then match the signature for plain names.
    """

    _objects: list[ObjectT]  # never set; it keeps a type checker from accepting an object of another kind

    def __init__(self, name: str) -> None:
        self.name = name

    def __str__(self) -> str:
        return self.name
