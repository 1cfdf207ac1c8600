"""Queries of a node's system logs, such as `/logs/?query=containerd&tailLines=10` (KEP-2258).

A query names one file, or up to four services. A service's log comes from the journal if that has its unit, and
otherwise from a file in /var/log. Status codes and messages are those of the Kubernetes kubelet.
"""

import asyncio
import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

from kubus.actors.kubelet.logs.node_logs import MAX_NODE_LOG_BYTES, NODE_LOGS_URL_PREFIX, TEXT, serve_node_logs
from kubus.actors.kubelet.messages import NodeReply
from kubus.node.standard_paths import LOG_DIR

MAX_SERVICES, MAX_TAIL_LINES, JOURNAL_TIMEOUT_S = 4, 100_000, 30.0  # as in Kubernetes
SERVICE_NAME = re.compile(r"[\w@.:-]{1,256}", re.ASCII)  # the characters of a systemd unit's name


class QueryError(Exception):
    """A query cannot be parsed (400) or combines its parameters wrongly (406)."""

    def __init__(self, status: int, problems: list[str]) -> None:
        super().__init__(problems[0] if len(problems) == 1 else f"[{', '.join(problems)}]")
        self.status = status


@dataclass(slots=True)
class LogQuery:
    files: list[str] = field(default_factory=list)
    services: list[str] = field(default_factory=list)
    options: dict[str, Any] = field(default_factory=dict)  # parsed, by the names in `_OPTIONS`


def _parse_time(text: str) -> datetime:
    parsed = datetime.fromisoformat(text)
    if parsed.tzinfo is None:
        raise ValueError(text)
    return parsed.astimezone(UTC)


# Parameter -> its parser, the error for a value that it rejects, and the argument of journalctl.
_OPTIONS: dict[str, tuple[Callable[[str], object], str, str]] = {
    "sinceTime": (_parse_time, "invalid time format", "--since={:%Y-%m-%d %H:%M:%S} UTC"),
    "untilTime": (_parse_time, "invalid time format", "--until={:%Y-%m-%d %H:%M:%S} UTC"),
    "boot": (int, "strconv.Atoi: parsing {}: invalid syntax", "--boot={}"),
    "tailLines": (int, "strconv.Atoi: parsing {}: invalid syntax", "--lines={}"),
    "pattern": (str, "", "--grep={}"),
}


def _invalid(name: str, value: object, detail: str) -> str:
    return f"{name}: Invalid value: {json.dumps(value, separators=(',', ':'))}: {detail}"


def parse_query(text: str) -> LogQuery:
    """Raises QueryError."""
    parameters, query, problems = parse_qs(text, keep_blank_values=True), LogQuery(), []
    for name in filter(str.strip, parameters.get("query", ())):
        (query.files if "/" in name else query.services).append(name)
    if "query" in parameters and not (query.files or query.services):
        problems.append(_invalid("query", parameters["query"], "query cannot be empty"))
    for name, (parse, detail, _) in _OPTIONS.items():
        if value := parameters.get(name, [""])[0]:
            try:
                query.options[name] = parse(value)
            except ValueError, OverflowError:
                problems.append(_invalid(name, value, detail.format(json.dumps(value))))
    if problems:
        raise QueryError(400, problems)
    return query


def _find_problems(query: LogQuery) -> Iterator[str]:
    files, services, options = query.files, query.services, query.options
    for service in services:
        if not SERVICE_NAME.fullmatch(service):
            yield _invalid("query", service, "input contains unsupported characters")
    if len(services) > MAX_SERVICES:
        yield f"query: Too many: {len(services)}: must have at most {MAX_SERVICES} items"
    if not files and not services:
        yield "query: Required value: cannot be empty with options"
    elif files and services:
        yield _invalid("query", f"[{' '.join(files)}], [{' '.join(services)}]", "cannot specify a file and service")
    elif len(files) > 1:
        yield _invalid("query", files, "cannot specify more than one file")
    elif files and options:
        yield _invalid("query", files, "cannot specify file with options")
    if {"sinceTime", "untilTime"} <= options.keys() and options["sinceTime"] > options["untilTime"]:
        yield _invalid("untilTime", f"{options['untilTime']:%Y-%m-%dT%H:%M:%SZ}", "must be after `sinceTime`")
    if options.get("boot", 0) > 0:
        yield _invalid("boot", options["boot"], "must be less than 1")
    if not 0 <= options.get("tailLines", 0) <= MAX_TAIL_LINES:
        yield _invalid("tailLines", options["tailLines"], f"must be between 0 and {MAX_TAIL_LINES}, inclusive")


async def serve_log_query(path: str, query_string: str, root: Path = LOG_DIR) -> NodeReply:
    """Return the response for a `/logs` path that may have a query."""
    try:
        query = parse_query(query_string)
        if query == LogQuery():
            return serve_node_logs(path, root)
        if path.rstrip("/") != NODE_LOGS_URL_PREFIX:
            raise QueryError(406, ["path not allowed in query mode"])
        if problems := list(_find_problems(query)):
            raise QueryError(406, problems)
    except QueryError as error:
        return NodeReply(error.status, TEXT, f"{error}\n".encode())
    if query.services:
        return NodeReply(200, TEXT, await _read_services(query, root))
    reply = serve_node_logs(f"{NODE_LOGS_URL_PREFIX}/{query.files[0]}", root)
    if reply.status == 404:
        return NodeReply(406, TEXT, f"{_invalid('query', query.files, 'no such file or directory')}\n".encode())
    return reply


async def _read_services(query: LogQuery, root: Path) -> bytes:
    units = (await run_journalctl("--field=_SYSTEMD_UNIT")).decode(errors="replace").split()
    in_files = [name for name in query.services if f"{name}.service" not in units]
    output = b""
    if in_journal := [f"--unit={name}" for name in query.services if name not in in_files]:
        options = (_OPTIONS[name][2].format(value) for name, value in query.options.items())
        output = await run_journalctl("--utc", "--no-pager", "--output=short-precise", *in_journal, *options)
    if in_files and query.options:
        advice = f"options present and query resolved to log files for [{' '.join(in_files)}]"
        return output + f"\n{advice}\ntry without specifying options\n".encode()
    return output + b"".join(_read_service_file(name, root) for name in in_files)


def _read_service_file(service: str, root: Path) -> bytes:
    for name in (service, f"{service}.log", f"{service}/{service}.log"):
        reply = serve_node_logs(f"{NODE_LOGS_URL_PREFIX}/{name}", root)
        if reply.status != 404 and reply.content_type == TEXT:  # a directory is listed as HTML
            return reply.body
    return f"\nlog not found for {service}\n".encode()


async def run_journalctl(*arguments: str) -> bytes:
    """Return the output with any errors, and with a last line that says if it is incomplete."""
    try:
        process = await asyncio.create_subprocess_exec(
            "journalctl",
            *arguments,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
    except OSError, ValueError:  # the node has no journal, or an argument contains NUL
        return b"\nerror: journal output not available\n"
    assert process.stdout is not None
    output = bytearray()
    try:
        async with asyncio.timeout(JOURNAL_TIMEOUT_S):
            while chunk := await process.stdout.read(MAX_NODE_LOG_BYTES):
                output += chunk
                if len(output) > MAX_NODE_LOG_BYTES:
                    return bytes(output) + f"\nerror: the log has more than {MAX_NODE_LOG_BYTES >> 20} MiB\n".encode()
            await process.wait()
    except TimeoutError:
        output += f"\nerror: journalctl did not finish within {JOURNAL_TIMEOUT_S:.0f} s\n".encode()
    finally:
        if process.returncode is None:
            process.kill()
            await process.communicate()
    return bytes(output)
