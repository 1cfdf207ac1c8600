"""A remembered path of a network namespace never leads to another sandbox."""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace

from kubus.actors.kubelet.containerd.streaming.streaming import ContainerdStreams


def test_only_a_mounted_namespace_is_remembered(tmp_path: Path):
    async def call(method, request, timeout_s):
        asked.append(request.pod_sandbox_id)
        namespace = {"type": "network", "path": mounts[request.pod_sandbox_id]}
        info = {"pid": len(asked), "runtimeSpec": {"linux": {"namespaces": [namespace]}}}
        return SimpleNamespace(info={"info": json.dumps(info)})

    asked, mounts = [], {"a": "/netns/cni-a", "b": "/netns/cni-b", "unmounted": ""}
    streams = ContainerdStreams(call, call, tmp_path)
    paths = [str(asyncio.run(streams.network_namespace_path(sandbox))) for sandbox in [*mounts, *mounts]]
    assert paths == ["/netns/cni-a", "/netns/cni-b", "/proc/3/ns/net", "/netns/cni-a", "/netns/cni-b", "/proc/4/ns/net"]
    assert asked == ["a", "b", "unmounted", "unmounted"]
