"""A blocking HTTPS connection to an API server, for benchmarks that send one request after the other."""

import http.client
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import orjson

from tests.tools.bench.bench_api import Target

JSON = "application/json"
MERGE_PATCH = "application/merge-patch+json"
METADATA_LIST = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
TIMEOUT_S = 120.0
PARALLEL_CONNECTIONS = 8
PAGE_SIZE = 2000

Object = dict[str, Any]


class RequestFailedError(OSError):
    """The API server responded with an error status."""


class Connection:
    def __init__(self, target: Target, headers: dict[str, str] | None = None) -> None:
        self._headers = target.headers | (headers or {})
        self._http = http.client.HTTPSConnection(target.host, target.port, context=target.tls, timeout=TIMEOUT_S)

    def close(self) -> None:
        """Close the socket. The next request opens a new one."""
        self._http.close()

    def timed(
        self, method: str, path: str, body: Object | None = None, *, content_type: str = JSON, accept: str = JSON
    ) -> tuple[float, bytes]:
        """Return the duration of a request and the response body. Raises OSError or HTTPException."""
        payload = None if body is None else orjson.dumps(body)
        headers = self._headers | {"Content-Type": content_type, "Accept": accept}
        begin = time.perf_counter()
        try:
            self._http.request(method, path, payload, headers)
            response = self._http.getresponse()
            data = response.read()
        except BaseException:
            self.close()
            raise
        seconds = time.perf_counter() - begin
        if response.status >= 300:
            raise RequestFailedError(f"{method} {path}: {response.status} {data[:300]!r}")
        return seconds, data

    def call(self, method: str, path: str, body: Object | None = None, **media_types: str) -> Object:
        return orjson.loads(self.timed(method, path, body, **media_types)[1])

    def items(self, path: str, query: str = "", accept: str = JSON) -> Iterator[Object]:
        """Yield the objects of a collection, page by page."""
        token = ""
        while True:
            page = self.call("GET", f"{path}?limit={PAGE_SIZE}&continue={token}&{query}", accept=accept)
            yield from page["items"]
            if not (token := page["metadata"].get("continue")):
                return

    def watch(self, path: str, version: str) -> Iterator[Object]:
        """Yield the events of a collection. The connection cannot be used for other requests afterwards."""
        self._http.request("GET", f"{path}?watch=1&resourceVersion={version}", headers=self._headers)
        return map(orjson.loads, self._http.getresponse())

    def create_namespace(self, name: str) -> str:
        """Create a namespace in which Pods can be created without a controller manager, and return its path."""
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
        path = f"/api/v1/namespaces/{name}"
        apply = f"{path}/serviceaccounts/default?fieldManager=bench"
        self.call("PATCH", apply, account, content_type="application/apply-patch+yaml")
        return path


def send_all(target: Target, method: str, requests: Iterable[tuple[str, Object]], content_type: str = JSON) -> None:
    """Send requests, each given as a path and a body, over several connections."""
    pending = list(requests)

    def send(first: int) -> None:
        connection = Connection(target)
        for path, body in pending[first::PARALLEL_CONNECTIONS]:
            connection.timed(method, path, body, content_type=content_type)
        connection.close()

    with ThreadPoolExecutor(PARALLEL_CONNECTIONS) as pool:
        list(pool.map(send, range(PARALLEL_CONNECTIONS)))
