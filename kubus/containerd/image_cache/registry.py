"""Asks a registry about an image, with the credentials of one pull. Only containerd downloads layers."""

import asyncio
import base64
import hashlib
import ssl
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http import HTTPStatus
from urllib.parse import urlencode, urlsplit
from urllib.request import parse_http_list

import msgspec

from kubus.api.config import RegistryConfig
from kubus.api.registries import registry_url
from kubus.containerd.image_cache.endpoints import Endpoint, Routes
from kubus.containerd.image_cache.store import DIGEST_PATTERN, CacheError
from kubus.containerd.image_cache.transport import DEADLINE_S, Response, Transport, basic_authorization
from kubus.node.images.archive import Blob
from kubus.node.images.image_names import split_reference
from kubus.node.images.manifests import decode_document
from kubus.node.records import ImageAuth

MANIFEST_TYPES = (
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.oci.image.index.v1+json",
)
PARALLEL_REQUESTS = 16  # checks all blobs of most images at once; each takes a thread and a connection
MAX_TOKEN_BYTES = 1024 * 1024  # real responses have a few kB


class RefusedError(CacheError):
    """Neither the registry nor a mirror has granted a request."""


class _Token(msgspec.Struct):
    token: str = ""
    access_token: str = ""


class Repository:
    """The repository of an image. Methods raise the errors of `Transport.request`, and ArchiveError."""

    def __init__(self, routes: Routes, full_name: str, auth: ImageAuth | None) -> None:
        name, self._tag, self._digest = split_reference(full_name)
        self._sessions = [_Session(routes, endpoint, name, auth) for endpoint in routes.endpoints]
        # These threads are its own, so that a slow registry cannot delay other work.
        self._threads = ThreadPoolExecutor(PARALLEL_REQUESTS, "image cache")
        self._granted: set[Blob] = set()

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)
        for session in self._sessions:
            session.close()

    async def resolve(self) -> Blob:
        """Return the manifest that the image's name refers to now. Docker Hub does not count this as a pull."""
        path, capability = f"manifests/{self._digest or self._tag}", "pull" if self._digest else "resolve"
        (response,) = await self._run_all([partial(self._request, "HEAD", path, capability)])
        digest = self._digest or response.headers.get("Docker-Content-Digest", "")
        if not DIGEST_PATTERN.fullmatch(digest):
            raise CacheError("the registry names no SHA-256 digest for the image")
        blob = Blob(response.headers.get_content_type(), digest, int(response.headers.get("Content-Length", 0)))
        if blob.media_type in MANIFEST_TYPES:  # a login page is no grant
            self._granted.add(blob)
        return blob

    async def read_manifest(self, blob: Blob) -> bytes:
        (response,) = await self._run_all([partial(self._request, "GET", _path_of(blob), read_bytes=blob.size)])
        if f"sha256:{hashlib.sha256(response.body).hexdigest()}" != blob.digest:
            raise CacheError(f"the download of {blob.digest} is incomplete or damaged")
        self._granted.add(blob)
        return response.body

    async def authorize(self, blobs: Iterable[Blob]) -> None:
        """Raise RefusedError unless the repository has all these blobs, and the credentials may read them."""
        await self._run_all([partial(self._authorize, blob) for blob in blobs if blob not in self._granted])

    async def _run_all[T](self, calls: Iterable[Callable[[], T]]) -> list[T]:
        """All calls share one deadline, which includes their name lookups, logins and redirects."""
        try:
            async with asyncio.timeout(DEADLINE_S):
                return await asyncio.gather(*(asyncio.wrap_future(self._threads.submit(call)) for call in calls))
        except TimeoutError as error:
            raise CacheError(f"the registry did not respond within {DEADLINE_S:g} s") from error

    def _authorize(self, blob: Blob) -> None:
        try:
            _check_size(self._request("HEAD", _path_of(blob)), blob)
        except RefusedError:  # a redirect can lead to a URL that is signed only for GET
            _check_size(self._request("GET", _path_of(blob), Range="bytes=0-0"), blob)
        self._granted.add(blob)

    def _request(
        self, method: str, path: str, capability: str = "pull", *, read_bytes: int = 0, **headers: str
    ) -> Response:
        headers["Accept"] = ", ".join((*MANIFEST_TYPES, "*/*"))
        problems = []
        for session in (each for each in self._sessions if capability in each.endpoint.capabilities):
            try:
                return session.request(method, path, headers, read_bytes)
            except TimeoutError, ssl.SSLError:
                raise  # containerd may succeed with this mirror, and would then not contact the next server
            except (OSError, RefusedError) as error:
                problems.append(f"{session.endpoint.url}: {error}")
        raise RefusedError(f"{method} {path}: {'; '.join(problems)}")


class _Session:
    """The login to one endpoint. Threads that find the token expired each fetch one, and any of them is valid."""

    def __init__(self, routes: Routes, endpoint: Endpoint, name: str, auth: ImageAuth | None) -> None:
        self.endpoint, self._transport = endpoint, Transport(routes, endpoint)
        registry, _, self._repository = name.partition("/")
        host = urlsplit(endpoint.url).netloc
        is_mirror = host != urlsplit(registry_url(registry, RegistryConfig())).netloc
        self._query = f"?{urlencode({'ns': registry})}" if is_mirror else ""
        self._username, self._secret = _credentials_for(host, auth)
        self._login: dict[str, str] = {}

    def close(self) -> None:
        self._transport.close()

    def request(self, method: str, path: str, headers: Mapping[str, str], read_bytes: int) -> Response:
        url = f"{self.endpoint.url}/{self._repository}/{path}{self._query}"
        response = self._transport.request(method, url, {**headers, **self._login}, read_bytes=read_bytes)
        if response.status == HTTPStatus.UNAUTHORIZED:
            self._login = {"Authorization": self._answer(response.headers.get("WWW-Authenticate", ""))}
            response = self._transport.request(method, url, {**headers, **self._login}, read_bytes=read_bytes)
        return _granted(response)

    def _answer(self, challenge: str) -> str:
        scheme, _, rest = challenge.partition(" ")
        if scheme.lower() == "basic" and self._username:
            return basic_authorization(self._username, self._secret)
        pairs = (item.partition("=") for item in parse_http_list(rest))
        parameters = {key.lower(): value.strip('"') for key, _, value in pairs}
        if scheme.lower() != "bearer" or "realm" not in parameters:
            raise RefusedError("no credentials for this server")
        scope = parameters.get("scope") or f"repository:{self._repository}:pull"
        response = _granted(self._request_token(parameters["realm"], parameters.get("service", ""), scope))
        reply = decode_document(response.body, _Token, "the token service", "response")
        if not (token := reply.access_token or reply.token).isprintable():  # http.client's error would quote it
            raise RefusedError("the token is malformed")
        return f"Bearer {token}"

    def _request_token(self, realm: str, service: str, scope: str) -> Response:
        fields = {"service": service, "scope": scope}
        request = partial(self._transport.request, read_bytes=MAX_TOKEN_BYTES)
        if self._secret and not self._username:
            fields |= {"grant_type": "refresh_token", "refresh_token": self._secret, "client_id": "kubus"}
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            return request("POST", realm, headers, urlencode(fields).encode())
        headers = {"Authorization": basic_authorization(self._username, self._secret)} if self._secret else {}
        return request("GET", f"{realm}{'&' if '?' in realm else '?'}{urlencode(fields)}", headers)


def _granted(response: Response) -> Response:
    if response.status not in (HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT):
        raise RefusedError(f"status {response.status}")
    return response


def _check_size(response: Response, blob: Blob) -> None:
    """A gateway can refuse a request with a login page, whose status is 200."""
    size = response.headers.get("Content-Range", "").partition("/")[2] or response.headers.get("Content-Length")
    if size != str(blob.size) or response.headers.get_content_type() == "text/html":
        raise RefusedError(f"the response for {blob.digest} does not describe that blob")


def _credentials_for(host: str, auth: ImageAuth | None) -> tuple[str, str]:
    """Return the user name and the secret that containerd would offer to a host. An identity token has no name."""
    if auth is None or (auth.server_address and urlsplit(auth.server_address).netloc != host):
        return "", ""
    if auth.username:
        return auth.username, auth.password
    if auth.identity_token:
        return "", auth.identity_token
    username, _, password = base64.b64decode(auth.auth).decode().partition(":")
    return username, password


def _path_of(blob: Blob) -> str:
    return f"{'manifests' if blob.media_type in MANIFEST_TYPES else 'blobs'}/{blob.digest}"
