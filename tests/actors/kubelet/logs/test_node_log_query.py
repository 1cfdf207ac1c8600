"""Queries of a node's system logs, with a journal that has the unit containerd.service and echoes its arguments."""

import asyncio
from pathlib import Path

import pytest

from kubus.actors.kubelet.logs import node_log_query
from kubus.actors.kubelet.messages import NodeRequest
from kubus.actors.kubelet.streaming.node_router import NodeRouter

JOURNAL = "--utc --no-pager --output=short-precise --unit=containerd"
QUERIES = {
    "query=containerd": (200, JOURNAL),
    "query=containerd&tailLines=5&pattern=a+b&boot=-1": (200, f"{JOURNAL} --boot=-1 --lines=5 --grep=a b"),
    "query=containerd&sinceTime=2026-01-01T02:00:00%2B01:00": (200, f"{JOURNAL} --since=2026-01-01 01:00:00 UTC"),
    "query=plain&query=nested&query=containerd": (200, f"{JOURNAL}plain nested "),
    "query=/plain.log": (200, "plain "),
    "query=absent": (200, "\nlog not found for absent\n"),
    "query=outside": (200, "\nlog not found for outside\n"),
    "query=plain&tailLines=1": (200, "\noptions present and query resolved to log files for [plain]\n"),
    "": (200, "<pre>"),
    "query=+": (400, 'query: Invalid value: [" "]: query cannot be empty'),
    "query=a&sinceTime=2026-01-01": (400, 'sinceTime: Invalid value: "2026-01-01": invalid time format'),
    "query=a&boot=x&tailLines=y": (400, '[boot: Invalid value: "x": strconv.Atoi: parsing "x": invalid syntax, tail'),
    "tailLines=1": (406, "query: Required value: cannot be empty with options"),
    "query=a+b": (406, 'query: Invalid value: "a b": input contains unsupported characters'),
    "query=a&query=b/c": (406, 'query: Invalid value: "[b/c], [a]": cannot specify a file and service'),
    "query=/a&query=/b": (406, 'query: Invalid value: ["/a","/b"]: cannot specify more than one file'),
    "query=/a&boot=0": (406, 'query: Invalid value: ["/a"]: cannot specify file with options'),
    "query=../secret": (406, 'query: Invalid value: ["../secret"]: no such file'),
    "query=a&query=b&query=c&query=d&query=e": (406, "query: Too many: 5: must have at most 4 items"),
    "query=a&boot=1": (406, "boot: Invalid value: 1: must be less than 1"),
    "query=a&tailLines=100001": (406, "tailLines: Invalid value: 100001: must be between 0 and 100000, inclusive"),
    "query=a&sinceTime=2026-01-02T00:00:00Z&untilTime=2026-01-01T00:00:00Z": (406, "untilTime: Invalid value"),
}


@pytest.mark.parametrize("query", QUERIES)
def test_log_query(query: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async def journal(*arguments: str) -> bytes:
        return b"containerd.service\n" if arguments == ("--field=_SYSTEMD_UNIT",) else " ".join(arguments).encode()

    monkeypatch.setattr(node_log_query, "run_journalctl", journal)
    root = tmp_path / "log"
    (root / "nested").mkdir(parents=True)
    for path in (root / "plain.log", root / "nested/nested.log", tmp_path / "secret"):
        path.write_text(f"{path.stem} ")
    (root / "outside").symlink_to(tmp_path / "secret")
    reply = asyncio.run(node_log_query.serve_log_query("/logs/", query, root))
    status, start = QUERIES[query]
    assert (reply.status, reply.body.decode()[: len(start)]) == (status, start)


def test_queries_are_served_only_if_enabled():
    router, request = NodeRouter(["w1"], lambda node: []), NodeRequest(node="w1", path="/logs/absent", query="query=a")
    assert router.handle_request(request, None).status == 404
    router.serves_log_queries = True
    assert asyncio.run(router.handle_request(request, None)).body == b"path not allowed in query mode\n"
