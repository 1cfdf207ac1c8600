"""Tests for plugin discovery through sockets in plugins_registry."""

import asyncio
import contextlib
import socket
from pathlib import Path

import grpc
import pytest
import structlog

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins import watcher
from kubus.actors.kubelet.plugins.plugin import Plugin, PluginRejectedError
from kubus.actors.kubelet.plugins.proto import registration_pb2 as messages
from kubus.runtime.clock import SystemClock
from tests.actors.kubelet.plugins.grpc_server import Refusal, serving
from tests.support.polling import until

LIMIT_S = 20


class Handler:
    """A fake plugin handler that stores plugins and rejects some by name."""

    def __init__(self) -> None:
        self.there: dict[str, Plugin] = {}

    async def register(self, plugin):
        if plugin.name.startswith("refused"):
            raise PluginRejectedError("not that one")
        self.there[plugin.name] = plugin

    async def deregister(self, plugin):
        del self.there[plugin.name]


@pytest.fixture(autouse=True)
def looks_often(monkeypatch):
    monkeypatch.setattr(watcher, "POLL_INTERVAL_S", 0.01)


@contextlib.asynccontextmanager
async def watching(places: KubeletPaths):
    handler = Handler()
    spawn = lambda work, name: asyncio.get_running_loop().create_task(work, name=name)  # noqa: E731
    watch = watcher.PluginWatcher(places, {"CSIPlugin": handler}, spawn, SystemClock(), structlog.get_logger())
    running = asyncio.create_task(watch.run())
    try:
        yield handler
    finally:
        running.cancel()


@contextlib.asynccontextmanager
async def driver(places: KubeletPaths, name: str, kind: str = "CSIPlugin", endpoint: str = ""):
    """Serve a fake plugin, and yield the registration statuses that it receives."""
    statuses: asyncio.Queue = asyncio.Queue()
    info = messages.PluginInfo(type=kind, name=name, endpoint=endpoint, supported_versions=["1.0.0"])

    def notified(status):
        statuses.put_nowait((status.plugin_registered, status.error))
        return messages.RegistrationStatusResponse()

    answers = {"GetInfo": lambda request: info, "NotifyRegistrationStatus": notified}
    async with serving(places.plugins_registry / f"{name}-reg.sock", messages, answers):
        yield statuses


def test_plugins_are_registered_and_deregistered(tmp_path):
    async def scenario():
        places = KubeletPaths(tmp_path / "w1")
        async with watching(places) as handler:
            async with driver(places, "disk", endpoint="/var/lib/kubelet/plugins/disk/csi.sock") as statuses:
                assert await asyncio.wait_for(statuses.get(), LIMIT_S) == (True, "")
                assert handler.there["disk"].endpoint == tmp_path / "w1/plugins/disk/csi.sock"
                assert handler.there["disk"].is_in_container
            await until(lambda: not handler.there)
            beside = str(tmp_path / "beside.sock")
            async with driver(places, "disk", endpoint=beside) as statuses:
                assert await asyncio.wait_for(statuses.get(), LIMIT_S) == (True, "")
                assert handler.there["disk"].endpoint == Path(beside)
                assert not handler.there["disk"].is_in_container

    asyncio.run(scenario())


def test_a_plugin_that_exits_during_its_notification_is_deregistered(tmp_path):
    async def scenario():
        places, notified = KubeletPaths(tmp_path), asyncio.Event()

        def fail(status):
            notified.set()
            raise Refusal(grpc.StatusCode.UNAVAILABLE, "exiting")

        info = messages.PluginInfo(type="CSIPlugin", name="disk")
        answers = {"GetInfo": lambda request: info, "NotifyRegistrationStatus": fail}
        async with watching(places) as handler:
            async with serving(places.plugins_registry / "disk-reg.sock", messages, answers):
                await asyncio.wait_for(notified.wait(), LIMIT_S)
                assert "disk" in handler.there
            await until(lambda: not handler.there)

    asyncio.run(scenario())


def test_a_failed_notification_is_repeated(tmp_path, monkeypatch):
    monkeypatch.setattr(watcher, "RETRY_DELAY_RANGE_S", (0.01, 0.01))
    places, statuses = KubeletPaths(tmp_path), []

    def fail_twice(status):
        statuses.append(status.plugin_registered)
        if len(statuses) <= 2:
            raise Refusal(grpc.StatusCode.UNAVAILABLE, "busy")
        return messages.RegistrationStatusResponse()

    async def scenario():
        info = messages.PluginInfo(type="CSIPlugin", name="disk")
        answers = {"GetInfo": lambda request: info, "NotifyRegistrationStatus": fail_twice}
        async with watching(places) as handler, serving(places.plugins_registry / "disk-reg.sock", messages, answers):
            await until(lambda: statuses == [True] * 3)
            assert "disk" in handler.there

    asyncio.run(scenario())


def test_notifications_back_off_until_one_succeeds_or_the_socket_is_gone():
    tracker, path, plugin = watcher.PluginRegistrationTracker(), Path("a"), Plugin("CSIPlugin", "disk", Path("a"))
    found = {path: (1, 1)}
    tracker.reconcile(found, 0)
    tracker.mark_unnotified(path, plugin, 0)
    assert [tracker.reconcile(found, now_s) for now_s in (0, 1, 1)] == [[], [watcher.NotifyAction(path, plugin)], []]
    tracker.mark_registered(path, plugin)
    assert tracker.reconcile(found, 1000) == []
    tracker.mark_unnotified(path, plugin, 1000)
    assert tracker.reconcile({}, 1000) == [watcher.DeregisterAction(path, plugin)]


def test_rejected_plugin_is_notified_of_the_reason(tmp_path):
    async def scenario():
        places = KubeletPaths(tmp_path)
        async with watching(places), driver(places, "refused") as one, driver(places, "other", "GPUPlugin") as two:
            why = "RegisterPlugin error -- plugin registration failed with err: not that one"
            assert await asyncio.wait_for(one.get(), LIMIT_S) == (False, why)
            registered, error = await asyncio.wait_for(two.get(), LIMIT_S)
            assert (registered, "no handler registered for plugin type: GPUPlugin" in error) == (False, True)

    asyncio.run(scenario())


def test_unresponsive_socket_does_not_block_other_plugins(tmp_path):
    async def scenario():
        places = KubeletPaths(tmp_path)
        watcher.create_plugin_directories(places)
        with socket.socket(socket.AF_UNIX) as silent, socket.socket(socket.AF_UNIX) as dead:
            silent.bind(str(places.plugins_registry / "a-silent.sock"))
            silent.listen()
            dead.bind(str(places.plugins_registry / "a-dead.sock"))
            async with watching(places) as handler, driver(places, "disk"):
                await until(lambda: "disk" in handler.there)

    asyncio.run(scenario())


def test_socket_with_a_long_path_is_reachable(tmp_path, monkeypatch):
    """A socket address is limited to 107 bytes, but a container can bind a deeper path through its own mount."""

    async def scenario():
        places = KubeletPaths(tmp_path / ("deep" * 20) / ("deeper" * 10))
        watcher.create_plugin_directories(places)
        monkeypatch.chdir(places.plugins_registry)
        async with watching(places) as handler, driver(KubeletPaths(Path("/proc/self/cwd/..")), "disk"):
            await until(lambda: "disk" in handler.there)

    asyncio.run(scenario())


def test_files_that_are_not_sockets_are_ignored(tmp_path):
    (tmp_path / "below").mkdir()
    (tmp_path / "file.sock").touch()
    for name in ("below/a.sock", ".hidden.sock"):
        with socket.socket(socket.AF_UNIX) as made:
            made.bind(str(tmp_path / name))
    assert [path for path, _ in watcher.find_sockets(tmp_path)] == [tmp_path / "below/a.sock"]
    assert list(watcher.find_sockets(tmp_path / "gone")) == []


@pytest.mark.parametrize(
    ("endpoint", "found"),
    [
        ("/var/lib/kubelet", "/data/nodes/w1"),
        ("/var/lib/kubelet/", "/data/nodes/w1"),
        ("//var/lib//kubelet/pods", "/data/nodes/w1/pods"),
        ("/var/lib/kubelet/./plugins/x/csi.sock", "/data/nodes/w1/plugins/x/csi.sock"),
        ("/var/lib/kubelet/../secret", "/var/lib/kubelet/../secret"),
        ("/var/lib/kubelet-other", "/var/lib/kubelet-other"),
        ("/var/lib", "/var/lib"),
        ("/dev", "/dev"),
    ],
)
def test_var_lib_kubelet_maps_to_a_directory_per_node(endpoint, found):
    assert str(KubeletPaths(Path("/data/nodes/w1")).to_node_path(endpoint)) == found
