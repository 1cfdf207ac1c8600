"""The released, PyYAML-style interface to `kubus.runtime.user_files`, which parses YAML by the rules of kubectl."""

import contextlib
import re
from collections.abc import Iterator
from typing import IO, Any

import yaml

from kubus.runtime.user_files.documents import MANIFESTS, build_document, parse_document, parse_documents
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.scalars import needs_quotes, parse_number
from kubus.runtime.user_files.syntax import PLAIN_TAG

__all__ = ["ManifestLoader", "load_document", "load_documents", "needs_quotes", "parse_number"]

_SOURCE = "<string>"


class ManifestLoader(yaml.CSafeLoader):
    """A YAML loader without limits that returns only JSON types. `repeated` has a message for each duplicate key."""

    yaml_implicit_resolvers: dict[Any, Any] = {None: [(PLAIN_TAG, re.compile(""))]}

    def __init__(self, stream: Any) -> None:
        super().__init__(stream)
        self.repeated: list[str] = []

    def construct_object(self, node: Any, deep: bool = False) -> Any:
        with _as_yaml_error():
            document = build_document(node, _SOURCE, MANIFESTS)
        self.repeated += [duplicate.strict_error() for duplicate in document.duplicates]
        return document.value

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        return dict(self.construct_object(node))


def load_documents(text: str | bytes | IO[Any]) -> Iterator[Any]:
    """Yield the documents of a YAML stream. Raises yaml.YAMLError."""
    with _as_yaml_error():
        yield from (document.value for document in parse_documents(_content(text), _SOURCE, MANIFESTS))


def load_document(text: str | bytes | IO[Any]) -> Any:
    """Return the only document of a YAML stream. Raises yaml.YAMLError."""
    with _as_yaml_error():
        return parse_document(_content(text), _SOURCE, MANIFESTS).value


def _content(text: str | bytes | IO[Any]) -> str | bytes:
    return text if isinstance(text, str | bytes) else text.read(MANIFESTS.limits.max_bytes + 1)


@contextlib.contextmanager
def _as_yaml_error() -> Iterator[None]:
    try:
        yield
    except (UserFileError, RecursionError) as error:
        raise yaml.YAMLError(str(error)) from error
