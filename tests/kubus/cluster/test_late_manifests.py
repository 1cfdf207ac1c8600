"""Tests of the start manifests of a cluster that misses its readiness deadline."""

import asyncio
import io
from pathlib import Path
from unittest.mock import AsyncMock, MagicMock

import pytest

from kubus.cluster.up import manifests, supervise
from kubus.cluster.up.readiness import NotReadyError
from kubus.cluster.up.report import ConsoleReport

pytestmark = pytest.mark.processes


def test_manifests_are_applied_after_a_node_misses_the_deadline(tmp_path: Path, monkeypatch, capsys):
    (tmp_path / "a.yaml").write_text("{apiVersion: v1, kind: Namespace, metadata: {name: a}}")
    monkeypatch.setattr(manifests, "apply_manifests", apply := AsyncMock())
    supervisor, report = MagicMock(), ConsoleReport(io.StringIO())
    api = MagicMock(wait_for_api=AsyncMock(), endpoints=["apiserver"])

    async def start() -> None:
        observer = supervise._StartupObserver(report, 0.0, set())
        observer.has_pending_manifests = True
        checks = asyncio.create_task(AsyncMock(side_effect=NotReadyError("1 of 1 nodes are not Ready"))())
        checks.add_done_callback(lambda task: supervise._on_readiness_done(task, supervisor, report, observer))
        await supervise._apply_late_manifests([str(tmp_path)], checks, api, observer, supervisor, report)

    asyncio.run(start())
    assert "The manifests will be applied" in capsys.readouterr().err
    apply.assert_awaited_once()
    supervisor.log_event.assert_called_once_with("manifests", f"Applied 1 object from {tmp_path}")
