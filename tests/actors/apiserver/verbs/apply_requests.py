"""Server-side apply requests for tests."""

from typing import Any

from tests.actors.apiserver.api_harness import Api

APPLY = "application/apply-patch+yaml"


async def apply(api: Api, path: str, body: Any, query: str = "fieldManager=me", **options: Any) -> tuple[int, Any]:
    return await api.call("PATCH", f"{path}?{query}", body, content_type=APPLY, **options)
