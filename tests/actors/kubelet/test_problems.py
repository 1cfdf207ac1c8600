"""Failures of the kubelet that concern no API object are problems of the actor, for as long as they last."""

import asyncio
import socket
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.actors.kubelet.images import registry_relay
from kubus.actors.kubelet.logs import rotation
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.actors.kubelet.plugins import watcher
from kubus.actors.kubelet.pods.config.static_pods import StaticPods
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError
from kubus.actors.kubelet.server.port import open_port
from kubus.runtime import environment
from kubus.runtime.clock import ManualClock
from kubus.runtime.problems import current_problems
from tests.simulated.faults import virtual_time
from tests.support.polling import until


@pytest.fixture(autouse=True)
def new_process_state(monkeypatch):
    monkeypatch.setattr(environment.current(), "_states", {})


def check_problem_lasts_until(loop, repair, expected):
    async def scenario():
        running = asyncio.ensure_future(loop())
        await until(lambda: expected in "".join(current_problems()), limit_s=100)
        repair()
        await until(lambda: not current_problems(), limit_s=100)
        assert not running.done()
        running.cancel()

    virtual_time.run(scenario())


def test_an_invalid_static_pod_manifest(tmp_path):
    (manifest := tmp_path / "web.yaml").write_text("kind: [")
    static_pods = StaticPods(tmp_path, "w1", Mock(), list, Mock(), Mock(), Mock())
    check_problem_lasts_until(static_pods.run, manifest.unlink, "ignoring a static Pod manifest: web.yaml")


def test_a_plugin_that_cannot_be_registered(tmp_path, monkeypatch):
    sockets = {tmp_path / "csi.sock": (1, 1)}
    monkeypatch.setattr(watcher, "create_plugin_directories", Mock())
    monkeypatch.setattr(watcher, "find_sockets", lambda directory: sockets.items())
    plugins = watcher.PluginWatcher(Mock(), {}, lambda work, name: asyncio.ensure_future(work), ManualClock(), Mock())
    plugins._run_registration_handshake = AsyncMock(side_effect=watcher.PluginRejectedError("unknown type"))
    check_problem_lasts_until(plugins.run, sockets.clear, "csi.sock: unknown type")


def test_a_log_that_cannot_be_rotated(tmp_path, monkeypatch):
    monkeypatch.setattr(rotation, "is_running", lambda status: True)
    driver = Mock(reopen_log=AsyncMock(side_effect=ContainerRuntimeError("down")))
    containers = [Mock(log_path=str(tmp_path / "0.log"))]
    check_problem_lasts_until(
        lambda: rotation.run_rotation_loop(driver, containers.copy, rotation.LogLimits(1, 5), float, Mock()),
        containers.clear,
        "0.log: down",
    )


def test_a_port_without_a_certificate(tmp_path):
    assert open_port(10250, tmp_path, Mock(), Mock()) is None
    assert "cannot open the HTTPS port" in "".join(current_problems())


def test_a_relay_takes_its_port_once_that_is_free(tmp_path, monkeypatch):
    async def scenario():
        with socket.create_server(("127.0.0.1", 0)) as other:
            port = other.getsockname()[1]
            running = asyncio.ensure_future(registry_relay.RegistryRelay(tmp_path, Mock()).run({5000: port}))
            await until(lambda: "cannot relay image pulls: to localhost:5000" in "".join(current_problems()))
        await until(lambda: not current_problems())
        with pytest.raises(OSError, match="in use"):
            socket.create_server(("127.0.0.1", port))
        running.cancel()

    monkeypatch.setattr(registry_relay, "LISTEN_RETRY_S", 0.01)
    asyncio.run(scenario())


def test_a_volume_store_that_cannot_be_initialized():
    node = Mock()
    node.store.labels.side_effect = [OSError("the disk is not mounted"), {"a": "b"}]
    NodeKubelet._local_storage_node_labels(node)
    assert current_problems() == ["cannot initialize the volume store: the disk is not mounted"]
    assert NodeKubelet._local_storage_node_labels(node) == {"a": "b"} and current_problems() == []
