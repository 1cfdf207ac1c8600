"""A command that waits reports a failure as soon as it is known."""

import asyncio
import json
import math
from unittest.mock import AsyncMock, Mock

import msgspec
import orjson
import pytest

from kubus.api.errors import ApiError, not_found
from kubus.api.messages import ApiReply
from kubus.cluster.client.actor_problems import ActorFailedError, check_actors_are_starting, recent_warnings
from kubus.cluster.control_plane.rolling_restart import RollingRestart
from kubus.cluster.keys.kubelet_certificate import _request_certificate
from kubus.cluster.nodes import node_drain, removal
from kubus.cluster.nodes.readiness import wait_until_node_ready
from kubus.cluster.up.readiness import NotReadyError, ReadinessWaiter
from kubus.runtime.supervisor.messages import ChildStatus
from tests.simulated.faults import virtual_time

pytestmark = pytest.mark.processes


def row(health, restarts, pid=0, reason=""):
    return ChildStatus("idle@m1", "idle", "m1", pid, health, None, 0.0, restarts, 0.0, reason)


def restart(data_dir, *rows):
    """Restart an actor whose status is the next of `rows` at each poll, and return the output."""
    output = []
    RollingRestart(data_dir, Mock(), Mock(side_effect=[[each] for each in rows]), None, output.append).restart(
        ["idle@m1"]
    )
    return output


def test_a_restart_ends_with_the_error_that_the_supervisor_knows(tmp_path):
    with pytest.raises(ActorFailedError, match=r"idle@m1 failed: SyntaxError: \[2J"):
        restart(tmp_path, row("serving", 0, 1), row("starting", 1, 2), row("failed", 2, reason="SyntaxError: \x1b[2J"))


def test_a_restart_ends_with_the_logged_error_of_an_actor_that_keeps_crashing(tmp_path):
    (tmp_path / "logs").mkdir()
    record = {"level": "error", "error": "KeyError(1)", "exception": 'File "/app/idle.py", line 3, in start'}
    (tmp_path / "logs" / "idle@m1.log").write_text(f"{json.dumps(record)}\nprinted\n[]\n")
    with pytest.raises(ActorFailedError, match=r"idle@m1 keeps crashing: KeyError\(1\) at idle.py:3 in start"):
        restart(tmp_path, row("serving", 0, 1), row("backoff", 4, reason="exit code 1"))


@pytest.mark.parametrize(
    ("uptime_s", "expected"),
    [
        (3600, ["an earlier process", "lost", "cannot renew (2 times): pod=a/b, error=denied[2J"]),
        (100, ["lost", "cannot renew (2 times): pod=a/b, error=denied[2J"]),
        (0, []),
    ],
)
def test_the_recent_warnings_of_an_actor(tmp_path, uptime_s, expected):
    records = [
        ("00:00", "warning", "long ago", {}),
        ("07:00", "warning", "an earlier process", {}),
        ("09:00", "warning", "cannot renew", {"error": "first"}),
        ("09:10", "error", "lost", {"exception": "Traceback"}),
        ("09:20", "info", "all is well", {}),
        ("09:25", "warning", "degraded", {"problem": "the firewall blocks Pods"}),
        ("09:26", "warning", "request denied", {"detail": "To grant it, run: kubectl create role"}),
        ("09:30", "warning", "cannot renew", {"pod": "a/b", "error": "denied\x1b[2J"}),
    ]
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "idle@m1.log").write_bytes(
        b"\n".join(
            orjson.dumps({"timestamp": f"1970-01-01T00:{time}.000000Z", "level": level, "event": event} | fields)
            for time, level, event, fields in records
        )
    )
    actor = msgspec.structs.replace(row("serving", 0, 1), uptime_s=uptime_s)
    assert recent_warnings(tmp_path, actor, now_s=600) == expected


def test_a_restart_succeeds_after_earlier_failures_and_a_single_crash(tmp_path):
    (line,) = restart(tmp_path, row("failed", 20), row("backoff", 22), row("serving", 22, 2))
    assert "serving again" in line


def test_the_wait_for_a_new_node_ends_when_its_kubelet_fails(tmp_path):
    api = Mock(get=AsyncMock(side_effect=not_found("nodes", "w2")))
    statuses = iter([row("starting", 0, 1), row("failed", 1, reason="no runtime")])
    waiting = wait_until_node_ready(api, "w2", 600, lambda: check_actors_are_starting(tmp_path, [next(statuses)]))
    with pytest.raises(ActorFailedError, match="no runtime"):
        virtual_time.run(waiting)


def test_a_start_that_times_out_gives_the_reason_of_a_node():
    ready = {"type": "Ready", "status": "False", "message": "the runtime is down"}
    body = orjson.dumps({"metadata": {"name": "w1"}, "status": {"conditions": [ready]}})
    client = Mock(request=AsyncMock(return_value=Mock(ApiReply, status=200, body=body)))
    with pytest.raises(NotReadyError, match=r"not Ready: w1 \(w1: the runtime is down\)"):
        asyncio.run(ReadinessWaiter(client, [], deadline=0.0).wait_for_nodes(["w1"]))


def test_a_start_lists_the_nodes_only_when_the_last_one_is_ready():
    names, paths = [f"w{number}" for number in range(10)], []

    def node(name):
        is_ready = len(paths) > (30 if name == "w3" else 20)
        return {"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]}}

    async def respond(endpoints, request, timeout_s):
        paths.append(last := request.path.rpartition("/")[2])
        body = {"items": [*map(node, names)]} if last == "nodes" else node(last)
        return Mock(ApiReply, status=200, body=orjson.dumps(body))

    virtual_time.run(ReadinessWaiter(Mock(request=respond), [], deadline=math.inf).wait_for_nodes(names))
    assert paths == ["w9"] * 21 + ["nodes"] + ["w3"] * 9


def test_a_denied_certificate_request_is_not_awaited():
    denied = {"type": "Denied", "message": "unknown machine"}
    request = {"metadata": {"name": "csr"}, "status": {"conditions": [denied]}}
    with pytest.raises(ApiError, match="Denied: unknown machine"):
        virtual_time.run(_request_certificate(Mock(create=AsyncMock(return_value=request)), {}))


def test_a_drain_reports_a_refused_eviction_once_while_it_waits(monkeypatch):
    pod, output = {"metadata": {"namespace": "a", "name": "b"}}, []
    monkeypatch.setattr(node_drain, "_list_pods_to_evict", AsyncMock(side_effect=[[pod]] * 3 + [[]]))
    monkeypatch.setattr(node_drain, "_evict", AsyncMock(side_effect=["no budget", "no budget", ""]))
    virtual_time.run(node_drain.drain(AsyncMock(), "w1", force=True, within_s=600, report=output.append))
    assert output == ["cannot evict a/b yet; will retry: no budget", "evicting a/b"]


def test_the_removal_of_a_pool_node_reports_its_new_warnings(monkeypatch):
    old, new = ({"metadata": {"resourceVersion": text}, "message": text} for text in ("old", "the hook failed"))
    api = Mock(list=AsyncMock(side_effect=[{"items": items} for items in ([old], [old, new], [old, new])]))
    monkeypatch.setattr(removal.machines, "get_node_readiness", AsyncMock(side_effect=[True, True, None]))
    output = []
    virtual_time.run(removal.wait_until_removed(api, "w1", 600, output.append))
    assert output == ["warning: the hook failed"]
