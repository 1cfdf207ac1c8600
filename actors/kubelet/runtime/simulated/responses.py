"""Scripted responses of simulated Pods to commands and HTTP requests. The first response that matches applies."""

import re
from collections.abc import AsyncIterator, Sequence
from fnmatch import fnmatchcase

import orjson

from kubus.actors.kubelet.messages import ExecResponse, HttpResponse, TunnelData

MAX_REQUEST_HEADER_BYTES = 64 * 1024  # as in common web servers; a longer request gets status 400
NOT_SCRIPTED_STATUS = 404


def find_exec_response(responses: Sequence[ExecResponse], pod: str, command: Sequence[str]) -> ExecResponse | None:
    text = " ".join(command)
    return next((rule for rule in responses if _matches(rule.pod, pod) and _matches(rule.exec, text)), None)


def responses_at(responses: Sequence[HttpResponse], pod: str, port: int) -> list[HttpResponse]:
    return [rule for rule in responses if _matches(rule.pod, pod) and rule.port in (0, port)]


def respond_to_http(responses: Sequence[HttpResponse], method: str, target: str) -> bytes:
    """Return a complete HTTP response. The query of `target` has no effect."""
    request = f"{method} {target.partition('?')[0]}"
    missing = HttpResponse(request, status=NOT_SCRIPTED_STATUS, body=f"no response is scripted for {request}\n")
    return _encode(next((rule for rule in responses if _matches(rule.http, request)), missing), method)


async def respond_in_tunnel(responses: Sequence[HttpResponse], inputs: AsyncIterator[TunnelData]) -> bytes:
    """Read the headers of one request, and return its response."""
    received = b""
    async for chunk in inputs:
        received += chunk.data
        if request := re.match(rb"([A-Z]+) (\S+) HTTP/1.*?\r\n\r\n", received, re.S):
            return respond_to_http(responses, request[1].decode(), request[2].decode(errors="replace"))
        if len(received) > MAX_REQUEST_HEADER_BYTES or b"\r\n\r\n" in received or not received[:1].isupper():
            break
    return _encode(HttpResponse("", status=400, body="a simulated Pod accepts only plain HTTP/1\n"), "GET")


def _encode(response: HttpResponse, method: str) -> bytes:
    is_text = isinstance(response.body, str)
    body = response.body.encode() if is_text else orjson.dumps(response.body)
    headers = (
        f"HTTP/1.1 {response.status} Scripted\r\nContent-Type: {'text/plain' if is_text else 'application/json'}\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return headers.encode() + (b"" if method == "HEAD" else body)


def _matches(pattern: str, text: str) -> bool:
    return fnmatchcase(text, re.sub(r"[?\[]", r"[\g<0>]", pattern))  # commands often contain these two characters
