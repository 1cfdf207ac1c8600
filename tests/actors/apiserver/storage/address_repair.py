"""Runs the repair of Service IP addresses against the API server of a test."""

from kubus.actors.apiserver.resources.bootstrap.system_objects import send_loopback_request
from kubus.actors.apiserver.storage.allocation.service_ip_repair import ServiceIPRepair


async def looked_after(api) -> ServiceIPRepair:
    async def send(method: str, path: str, body: dict) -> int:
        status, _ = await send_loopback_request(api.handler, method, path, body)
        await api.server.barrier.wait_until_fresh()
        return status

    await api.server.barrier.wait_until_fresh()
    upkeep = ServiceIPRepair(api.cache, api.clock, send, api.server.config.network.service_cidrs)
    await upkeep.reconcile()
    await upkeep.reconcile()  # a finalizer first, and then the condition
    return upkeep
