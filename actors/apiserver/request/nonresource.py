"""Serves the non-resource paths: health, version, metrics, discovery, OpenAPI and the ServiceAccount issuer's keys."""

import hashlib
from collections.abc import Callable
from email.utils import formatdate
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

import msgspec
import orjson

from kubus.actors.apiserver.monitoring import health
from kubus.actors.apiserver.monitoring.component_metrics import render_slis
from kubus.actors.apiserver.request.call import JSON, ApiCall, ApiResponse, LargeResponse, object_response
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.discovery import discovery
from kubus.actors.apiserver.resources.discovery.discovery import version_info
from kubus.actors.apiserver.resources.discovery.openapi import DocumentFormat
from kubus.actors.apiserver.serializer.negotiation import negotiate, wants_aggregated_discovery
from kubus.actors.apiserver.serializer.protobuf.openapi_v2 import MEDIA_TYPE as OPENAPI_V2_PROTOBUF
from kubus.actors.controller_manager.messages import WAITS_PATH
from kubus.api import errors
from kubus.api.monitoring import zpages
from kubus.api.pod_reports import DENIALS_PATH, FORMER_SECRETS_PATH
from kubus.runtime.time_slice import run_in_slices

if TYPE_CHECKING:
    from kubus.actors.apiserver.aggregator.remote import ExtensionServer

READINESS_PATHS = ("/readyz", "/healthz", "/metrics/slis")  # prefixes of those that report on the datastore
METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
OPENAPI_V2_TYPE = "application/json"
OPENAPI_CACHE_MAX_AGE_S = 365 * 86_400  # cache lifetime of an OpenAPI document that is requested by hash
AGGREGATED_DISCOVERY_TYPE = f"{JSON};g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"

HealthChecks = Callable[[], dict[str, str]]  # check name -> error message, or "" if it passes


async def serve_nonresource_path(server: Server, call: ApiCall, info: RequestInfo, checks: HealthChecks) -> ApiResponse:
    """Return the response for a non-resource path. Raises ApiError for an unknown path or method."""
    if info.verb not in ("get", "head"):
        raise errors.method_not_allowed()
    path = info.path.rstrip("/") or "/"
    if server.refresh_readiness is not None and path.startswith(READINESS_PATHS):
        await server.refresh_readiness()
    if health.is_health_path(path):
        return health.health_response(path, call.query, checks())
    if path == "/version":
        return _indented_json_response(version_info())
    if path == "/metrics":
        chunks = await server.scrape_metrics()
        return LargeResponse(lambda: iter(chunks), sum(map(len, chunks)), METRICS_CONTENT_TYPE)
    if path == "/metrics/slis":
        return ApiResponse(200, render_slis(checks()), METRICS_CONTENT_TYPE)
    if path in ("/api", "/apis") or path.startswith(("/api/", "/apis/")):
        return await _serve_discovery(server, call, path)
    if path.startswith("/openapi/"):
        return await _serve_openapi_path(server, call, path)
    if path == "/openid/v1/jwks":
        return ApiResponse(200, orjson.dumps(server.tokens.json_web_key_set()), "application/jwk-set+json")
    if path == "/.well-known/openid-configuration":
        return object_response(_openid_configuration(server))
    if path == DENIALS_PATH:
        return ApiResponse(200, msgspec.json.encode(server.denials.by_uid))
    if path == FORMER_SECRETS_PATH and call.identity.is_master:  # no role gives access to a deleted Secret
        await server.barrier.wait_until_fresh()
        body = server.former_secrets.encode([value for key, value in parse_qsl(call.query) if key == "namespace"])
        return ApiResponse(200, body, "application/octet-stream")  # the audit log can record a JSON response
    if path == WAITS_PATH:
        return ApiResponse(200, msgspec.json.encode(await server.components.controller_waits()))
    if page := server.zpages.respond(path, call.accept):
        return ApiResponse(page.status, page.body, page.content_type)
    if path == "/":
        return _indented_json_response({"paths": _list_root_paths(server)})
    raise errors.PageNotFound()


def _indented_json_response(document: dict[str, Any]) -> ApiResponse:
    """Return a response with indented JSON, which Kubernetes uses for some non-resource paths."""
    return ApiResponse(200, orjson.dumps(document, option=orjson.OPT_INDENT_2))


def extension_server_for(server: Server, path: str) -> ExtensionServer | None:
    """Return the extension API server for a discovery or OpenAPI path, or None. Raises ApiError if it is down."""
    if server.aggregator is None:
        return None
    parts = path.strip("/").removeprefix("openapi/v3/").split("/")
    return (
        server.aggregator.extension_server_for(parts[1], parts[2]) if len(parts) == 3 and parts[0] == "apis" else None
    )


async def _serve_discovery(server: Server, call: ApiCall, path: str) -> ApiResponse:
    parts, discovered = path[1:].split("/"), server.discovery
    if len(parts) == 1:
        if wants_aggregated_discovery(call.accept):
            found = await run_in_slices(discovered.aggregated_document(parts[0] == "api"))
            return _response_with_etag(call, found.body, found.tag, AGGREGATED_DISCOVERY_TYPE)
        negotiate(call.accept, has_table=False)
        if parts[0] == "api":
            return object_response(discovery.api_versions(server.advertised_address))
        return object_response(discovered.api_group_list())
    document: dict[str, Any] | None = None
    if parts[0] == "api" and len(parts) == 2:
        document = discovery.api_resource_list("", parts[1], server.registry)
    elif parts[0] == "apis" and len(parts) == 2:
        document = discovered.api_group(parts[1])
    elif parts[0] == "apis" and len(parts) == 3:
        document = discovery.api_resource_list(parts[1], parts[2], server.registry)
    if document is None:
        raise errors.PageNotFound()
    return object_response(document)


def _response_with_etag(call: ApiCall, body: bytes, tag: str, content_type: str) -> ApiResponse:
    """Return a document with its ETag, or 304 if the client already has that version."""
    headers = {"ETag": f'"{tag}"', "Vary": "Accept"}
    if headers["ETag"] in call.header("if-none-match"):
        return ApiResponse(304, b"", content_type, headers)
    return ApiResponse(200, body, content_type, headers)


async def _serve_openapi_path(server: Server, call: ApiCall, path: str) -> ApiResponse:
    if path == "/openapi/v3":
        index = await run_in_slices(server.openapi.v3_index())
        paths = {name: {"serverRelativeURL": f"/openapi/v3/{name}?hash={digest}"} for name, digest in index.items()}
        if server.aggregator is not None:
            paths |= {at: {"serverRelativeURL": url} for at, url in server.aggregator.openapi_paths().items()}
        body = orjson.dumps({"paths": paths})
        return _response_with_etag(call, body, hashlib.sha256(body).hexdigest().upper(), JSON)
    if path == "/openapi/v2":
        return await _serve_openapi_v2(server, call)
    if path.startswith("/openapi/v3/"):
        return await _serve_openapi_v3(server, call, path.removeprefix("/openapi/v3/"))
    raise errors.PageNotFound()


async def _serve_openapi_v2(server: Server, call: ApiCall) -> ApiResponse:
    is_protobuf = "protobuf" in call.accept
    form, media_type = (
        (DocumentFormat.V2_PROTOBUF, OPENAPI_V2_PROTOBUF) if is_protobuf else (DocumentFormat.V2, OPENAPI_V2_TYPE)
    )
    tag = await run_in_slices(server.openapi.v2_etag(form))
    headers = {"ETag": f'"{tag}"', "Vary": "Accept"}
    if headers["ETag"] in call.header("if-none-match"):
        return ApiResponse(304, b"", media_type, headers)
    document = await run_in_slices(server.openapi.v2_document(form))
    return LargeResponse(document.chunks, document.size_bytes, media_type, headers)


async def _serve_openapi_v3(server: Server, call: ApiCall, name: str) -> ApiResponse:
    """Return one OpenAPI v3 document. If it is requested by hash, it is marked as immutable for caching."""
    current = (await run_in_slices(server.openapi.v3_index())).get(name)
    if current is None:
        raise errors.PageNotFound()
    requested = dict(parse_qsl(call.query)).get("hash", "")
    if requested and requested != current:
        return ApiResponse(301, b"", headers={"Location": f"/openapi/v3/{name}?hash={current}"})
    headers = {"ETag": f'"{current}"', "Vary": "Accept"}
    if requested:
        expires = formatdate(server.clock.wall() + OPENAPI_CACHE_MAX_AGE_S, usegmt=True)
        headers |= {"Cache-Control": "public, immutable", "Expires": expires}
    if headers["ETag"] in call.header("if-none-match"):
        return ApiResponse(304, b"", JSON, headers)
    document = await run_in_slices(server.openapi.v3_document(name))
    if document is None:  # removed since the index was read
        raise errors.PageNotFound()
    return LargeResponse(document.chunks, document.size_bytes, JSON, headers)


def _openid_configuration(server: Server) -> dict:
    issuer, keys = server.tokens.issuer, server.tokens.json_web_key_set()["keys"]
    return {
        "issuer": issuer,
        "jwks_uri": f"{issuer.rstrip('/')}/openid/v1/jwks",
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": sorted({key["alg"] for key in keys}),
    }


def _list_root_paths(server: Server) -> list[str]:
    groups = server.discovery.api_group_list()["groups"]
    paths = ["/.well-known/openid-configuration", "/api", "/api/v1", "/apis"]
    for group in groups:
        paths.append(f"/apis/{group['name']}")
        paths += [f"/apis/{version['groupVersion']}" for version in group["versions"]]
    paths += ["/metrics", "/metrics/slis", "/openapi/v2", "/openapi/v3", "/openid/v1/jwks", "/version"]
    return sorted([*paths, *health.HEALTH_PATHS, *zpages.enabled_paths()])
