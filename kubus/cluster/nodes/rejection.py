"""Asks whether a stopped worker machine still belongs to the cluster, because nobody tells it of its removal."""

import asyncio
from collections.abc import Collection
from pathlib import Path

from kubus.bus import Client
from kubus.bus.keys import BadKeys
from kubus.bus.transport import KEY_REJECTED
from kubus.cluster.client.connection import create_blocking_client, load_actor_directory

HANDSHAKE_TIMEOUT_S = 0.5  # a rejection takes a few round trips, and the answer only improves a message


def describe_rejection(data_dir: Path, nodes: Collection[str]) -> str:
    """Return "" unless an API server rejects this machine's keys, and none accepts them."""

    async def ask(client: Client) -> list[str]:
        servers = load_actor_directory(data_dir, data_dir).work_of_role("apiserver")
        return await asyncio.gather(*(client.trouble_with(server, HANDSHAKE_TIMEOUT_S) for server in servers))

    try:
        with create_blocking_client(data_dir) as bus:
            troubles = bus.run(ask)
    except BadKeys, OSError:  # the start reports what is wrong with the keys
        return ""
    if not all(troubles) or not any(trouble.endswith(KEY_REJECTED) for trouble in troubles):
        return ""
    return (
        f"this machine is stopped, and the cluster rejects its keys, so {', '.join(nodes)} was removed or replaced. "
        "Join again with a new bundle, or delete the machine's data with `kubus down --purge`"
    )
