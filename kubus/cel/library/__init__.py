"""CEL function libraries: the standard extensions and the Kubernetes libraries."""

from functools import cache
from typing import Any


@cache
def functions() -> tuple[Any, ...]:
    """Register all function implementations and return their declarations for the checker."""
    # Imported here because `evaluation` imports modules of this package, and `lists` imports `evaluation`.
    from kubus.cel.library import (
        addresses,
        authorization,
        formats,
        json_patches,
        lists,
        ordering,
        quantities,
        regexes,
        semantic_versions,
        standard,
        strings,
        urls,
    )

    return (
        *quantities.functions(),
        *addresses.functions(),
        *urls.functions(),
        *regexes.functions(),
        *semantic_versions.functions(),
        *ordering.functions(),
        *lists.functions(),
        *formats.functions(),
        *authorization.functions(),
        *json_patches.functions(),
        *standard.functions(),
        *strings.functions(),
    )
