"""Tests for cancelling volume setup and for image pull Secret lookup."""

import asyncio
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import structlog

from kubus.actors.kubelet.environment.name_servers import NameServers
from kubus.actors.kubelet.environment.objects import ObjectCache
from kubus.actors.kubelet.environment.pod_files import PodFiles
from kubus.actors.kubelet.environment.tokens import TokenCache
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.claims import PvcResolver
from kubus.runtime.clock import SystemClock
from kubus.runtime.informer import Informer
from tests.actors.kubelet.sample_pods import pod

CLAIMED = {"name": "v", "persistentVolumeClaim": {"claimName": "c"}}


def files_of(directory: Path) -> PodFiles:
    api: Any = SimpleNamespace()
    log, clock = structlog.get_logger(), SystemClock()
    services = Informer(SimpleNamespace(), name="services", log=log, clock=clock)  # type: ignore[arg-type]
    objects = ObjectCache(api, lambda work, name: asyncio.ensure_future(work), lambda uid: None, log, clock)
    claims = PvcResolver(api, objects.get, lambda: None, lambda: (), lambda uid: None, KubeletPaths(directory))
    devices: Any = SimpleNamespace()
    tokens, domain = TokenCache(api, clock, log), "cluster.local"
    return PodFiles(
        KubeletPaths(directory), objects, claims, tokens, services, domain, (), dict, api, api, devices, log
    )


def test_cancelled_prepare_waits_for_the_volume_setup_thread(tmp_path: Path) -> None:
    begun, may_go_on, steps = threading.Event(), threading.Event(), []

    def slow(*_: Any) -> None:
        begun.set()
        assert may_go_on.wait(10)
        steps.append("made")

    async def main() -> None:
        files = files_of(tmp_path)
        files._volumes.prepare = slow  # type: ignore[method-assign]
        preparing = asyncio.ensure_future(files._prepare_volumes(pod(volumes=[CLAIMED])))
        await asyncio.to_thread(begun.wait, 10)
        preparing.cancel()
        asyncio.get_running_loop().call_later(0.02, may_go_on.set)
        await asyncio.wait((preparing,))
        steps.append("ended")
        assert preparing.cancelled()

    asyncio.run(main())
    assert steps == ["made", "ended"]


def test_an_allocation_lasts_as_long_as_the_pods_volumes(tmp_path: Path) -> None:
    async def main() -> None:
        allocation, files = {"web": {"limits": {"memory": "30Mi"}}, "other": {}}, files_of(tmp_path)
        files.save_allocation("uid", allocation)
        assert files_of(tmp_path).saved_allocation("uid") == allocation
        await files._volumes.remove("uid")
        assert files.saved_allocation("uid") == {}

    asyncio.run(main())


def test_an_allocation_that_cannot_be_written_or_read_is_absent(tmp_path: Path) -> None:
    async def main() -> None:
        allocation, files = {"web": {"limits": {"memory": "30Mi"}}}, files_of(tmp_path)
        files.save_allocation("torn", allocation)
        KubeletPaths(tmp_path).allocation_file("torn").write_text("")
        KubeletPaths(tmp_path).pod("blocked").touch()
        files.save_allocation("blocked", allocation)
        assert files.saved_allocation("torn") == files.saved_allocation("blocked") == {}

    asyncio.run(main())


def test_missing_pull_secrets_are_listed(tmp_path: Path) -> None:
    async def main() -> None:
        files = files_of(tmp_path)
        secrets = {"there": {"data": {}}}
        files._objects.get = lambda kind, namespace, name: secrets.get(name)  # type: ignore[method-assign]
        assert files.missing_pull_secrets(pod(imagePullSecrets=[{"name": "there"}, {"name": "regcred"}])) == ["regcred"]

    asyncio.run(main())


def test_a_pod_that_loses_the_cluster_dns_gets_an_event(tmp_path: Path) -> None:
    async def main() -> None:
        files, reasons = files_of(tmp_path), []
        files._name_servers = NameServers((), "", True)
        files._record_event = lambda pod, kind, reason, message: reasons.append(reason)
        for spec in ({"dnsPolicy": "Default"}, {"hostNetwork": True}, {}):
            files.dns(pod(**spec))
        assert reasons == ["MissingClusterDNS"]

    asyncio.run(main())


@pytest.mark.parametrize(("server_count", "search_count"), [(3, 32), (4, 32), (3, 33)])
def test_dns_settings_beyond_the_limits_are_dropped_with_an_event(tmp_path: Path, server_count, search_count) -> None:
    async def main() -> None:
        files, events = files_of(tmp_path), []
        files._record_event = lambda pod, kind, reason, message: events.append((reason, message.rpartition(": ")[2]))
        applied = files.dns(pod(dnsPolicy="None", dnsConfig={"nameservers": servers, "searches": searches}))
        assert (list(applied.servers), list(applied.searches)) == (servers[:3], searches[:32])
        cut = ([servers[:3]] if server_count > 3 else []) + ([searches[:32]] if search_count > 32 else [])
        assert events == [("DNSConfigForming", " ".join(line)) for line in cut]

    servers = [f"192.0.2.{number}" for number in range(server_count)]
    searches = [f"d{number}.test" for number in range(search_count)]
    asyncio.run(main())
