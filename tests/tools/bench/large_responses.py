"""The time of requests with large bodies, from a client that accepts gzip as client-go does.

Each figure is the total of one series on a new cluster, so it includes what a server prepares on first use.
"""

import base64
import contextlib
import random
import urllib.parse
from collections.abc import Iterable

from tests.tools.bench import operations
from tests.tools.bench.bench_api import Target
from tests.tools.bench.connection import JSON, METADATA_LIST, Connection, Object, send_all
from tests.tools.bench.figures import sized
from tests.tools.bench.operations import PROTOBUF

OBJECTS, PODS, PAGE_SIZE = sized((15, 2000, 500), smoke=(1, 20, 5))
SECRET_BYTES = 900_000  # random, like the compressed releases that Helm stores
CONTAINERS, VARIABLES = 15, 150


def secret(number: int) -> Object:
    data = {"archive": base64.b64encode(random.Random(number).randbytes(SECRET_BYTES)).decode()}
    return {"metadata": {"name": f"s{number}"}, "data": data}


def large_deployment(number: int) -> Object:
    variables = [{"name": f"OPTION_{each}", "value": f"{number}-{each}-" * 10} for each in range(VARIABLES)]
    found = operations.deployment(number, "app:1")
    containers = [{"name": f"c{each}", "image": "app:1", "env": variables} for each in range(CONTAINERS)]
    found["spec"]["template"]["spec"] = {"containers": containers}
    return found


def page_paths(connection: Connection, collection: str) -> list[str]:
    """Find the pages with lists of metadata, so that no server has encoded their objects yet."""
    paths = [f"{collection}?limit={PAGE_SIZE}"]
    while token := connection.call("GET", paths[-1], accept=METADATA_LIST)["metadata"].get("continue"):
        paths.append(f"{paths[0]}&continue={urllib.parse.quote(token)}")
    return paths


def durations_ms(target: Target) -> dict[str, float]:
    with (
        contextlib.closing(Connection(target)) as connection,
        contextlib.closing(Connection(target, {"Accept-Encoding": "gzip"})) as compressed,
    ):

        def get_all(paths: Iterable[str], accept: str) -> float:
            return 1000 * sum(compressed.timed("GET", path, accept=accept)[0] for path in paths)

        namespace = connection.create_namespace("large")
        documents = [entry["serverRelativeURL"] for entry in connection.call("GET", "/openapi/v3")["paths"].values()]
        found = {"Get each OpenAPI v3 document": get_all(documents, JSON)}
        kinds = {
            "Secrets of 900 KB": (f"{namespace}/secrets", secret),
            "Deployments of 200 KB": ("/apis/apps/v1/namespaces/large/deployments", large_deployment),
        }
        for name, (collection, make) in kinds.items():
            objects = [connection.call("POST", collection, make(number)) for number in range(OBJECTS)]
            paths = [f"{collection}/{each['metadata']['name']}" for each in objects]
            for form, accept in (("JSON", JSON), ("Protobuf", PROTOBUF), ("YAML", "application/yaml")):
                found[f"Get {OBJECTS} {name} as {form}"] = get_all(paths, accept)
        send_all(target, "POST", ((f"{namespace}/pods", operations.pod(n, f"app-{n}:1")) for n in range(PODS)))
        pages = page_paths(connection, f"{namespace}/pods")
        return found | {f"List {PODS:,} Pods as Protobuf, in pages of {PAGE_SIZE}": get_all(pages, PROTOBUF)}
