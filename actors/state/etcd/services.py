"""Assembles and starts a state actor's etcd API server, including the KV and Lease services.

State actors on the same machine use consecutive ports, starting at the configured one. Port 0 selects a free port,
which is reused after a restart if it is still free. gRPC uses threads, so this package must not be imported before the
actor's process is forked.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from kubus.actors.state import messages as m
from kubus.actors.state.etcd import translate
from kubus.actors.state.etcd.fault import EtcdError
from kubus.actors.state.etcd.forwarding import RequestForwarder
from kubus.actors.state.etcd.grpc_server import GrpcServer, ListenError
from kubus.actors.state.etcd.header import ResponseHeaderFactory
from kubus.actors.state.etcd.maintenance import MaintenanceService
from kubus.actors.state.etcd.members import ClusterService
from kubus.actors.state.etcd.watch_service import WatchService
from kubus.actors.state.group.membership import MembershipService
from kubus.actors.state.mvcc.history import PRUNE_BATCH_SIZE
from kubus.actors.state.mvcc.lease import MAX_TTL_S, MIN_TTL_S
from kubus.actors.state.mvcc.store import Store
from kubus.actors.state.service import DatastoreService
from kubus.api.addresses import Address, client_address, etcd_bind
from kubus.api.config import ClusterConfig, EtcdConfig
from kubus.api.etcd import faults
from kubus.api.etcd.proto import rpc_pb2
from kubus.bus.errors import RemoteError
from kubus.path_checks import path_exists
from kubus.runtime.actor import Actor, CannotServe
from kubus.runtime.system.files import write_if_changed


class LeaseService:
    """etcd's Lease service. Leases expire by the leader's clock, so requests are forwarded to the leader."""

    def __init__(self, forwarding: RequestForwarder, headers: ResponseHeaderFactory):
        self._forwarding = forwarding
        self._headers = headers

    async def LeaseGrant(self, request: rpc_pb2.LeaseGrantRequest, context: Any) -> rpc_pb2.LeaseGrantResponse:
        if request.TTL > MAX_TTL_S:
            raise EtcdError(faults.LEASE_TTL_TOO_LARGE)
        reply = await self._forwarding.request(m.LeaseGrantRequest(max(MIN_TTL_S, request.TTL), request.ID))
        return rpc_pb2.LeaseGrantResponse(header=self._headers.create(), ID=reply.lease, TTL=reply.ttl_s)

    async def LeaseRevoke(self, request: rpc_pb2.LeaseRevokeRequest, context: Any) -> rpc_pb2.LeaseRevokeResponse:
        reply = await self._forwarding.request(m.LeaseRevokeRequest(request.ID))
        return rpc_pb2.LeaseRevokeResponse(header=self._headers.create(reply.revision))

    async def LeaseKeepAlive(
        self, requests: AsyncIterator[rpc_pb2.LeaseKeepAliveRequest], context: Any
    ) -> AsyncIterator[rpc_pb2.LeaseKeepAliveResponse]:
        """Renew each requested lease and return its TTL, or 0 if the lease does not exist."""
        async for request in requests:
            try:
                ttl_s = (await self._forwarding.request(m.LeaseKeepAliveRequest(request.ID))).ttl_s
            except RemoteError as error:
                if error.kind != m.LEASE_NOT_FOUND:
                    raise
                ttl_s = 0
            yield rpc_pb2.LeaseKeepAliveResponse(header=self._headers.create(), ID=request.ID, TTL=ttl_s)

    async def LeaseTimeToLive(
        self, request: rpc_pb2.LeaseTimeToLiveRequest, context: Any
    ) -> rpc_pb2.LeaseTimeToLiveResponse:
        reply = await self._forwarding.request(m.LeaseTimeToLiveRequest(request.ID, request.keys))
        return rpc_pb2.LeaseTimeToLiveResponse(
            header=self._headers.create(),
            ID=request.ID,
            TTL=reply.ttl_s,
            grantedTTL=reply.granted_ttl_s,
            keys=reply.keys,
        )

    async def LeaseLeases(self, request: rpc_pb2.LeaseLeasesRequest, context: Any) -> rpc_pb2.LeaseLeasesResponse:
        reply = await self._forwarding.request(m.LeaseListRequest())
        leases = [rpc_pb2.LeaseStatus(ID=lease) for lease in reply.leases]
        return rpc_pb2.LeaseLeasesResponse(header=self._headers.create(), leases=leases)


class KVService:
    """etcd's KV service: Range, Put, DeleteRange, Txn and Compact."""

    def __init__(self, forwarding: RequestForwarder, headers: ResponseHeaderFactory, store: Store):
        self._forwarding = forwarding
        self._headers = headers
        self._store = store

    async def Range(self, request: rpc_pb2.RangeRequest, context: Any) -> rpc_pb2.RangeResponse:
        reply = await self._forwarding.request(
            m.RangeRequest(translate.range_from_proto(request), request.serializable)
        )
        response = translate.range_to_proto(reply.result, request)
        response.header.CopyFrom(self._headers.create(reply.revision))
        return response

    async def Put(self, request: rpc_pb2.PutRequest, context: Any) -> rpc_pb2.PutResponse:
        revision, result = await self._run_single_operation(translate.put_from_proto(request))
        response = translate.put_to_proto(result)
        response.header.CopyFrom(self._headers.create(revision))
        return response

    async def DeleteRange(self, request: rpc_pb2.DeleteRangeRequest, context: Any) -> rpc_pb2.DeleteRangeResponse:
        revision, result = await self._run_single_operation(translate.delete_from_proto(request))
        response = translate.delete_to_proto(result)
        response.header.CopyFrom(self._headers.create(revision))
        return response

    async def Txn(self, request: rpc_pb2.TxnRequest, context: Any) -> rpc_pb2.TxnResponse:
        reply = await self._forwarding.request(m.TxnRequest(translate.txn_from_proto(request)))
        response = translate.txn_to_proto(reply.result, request, reply.revision)
        response.header.CopyFrom(self._headers.create(reply.revision))
        return response

    async def Compact(self, request: rpc_pb2.CompactionRequest, context: Any) -> rpc_pb2.CompactionResponse:
        reply = await self._forwarding.request(m.CompactRequest(request.revision))
        if request.physical:
            while self._store.history.prune(PRUNE_BATCH_SIZE):  # noqa: ASYNC110 - it is the work, not a wait
                await asyncio.sleep(0)
        return rpc_pb2.CompactionResponse(header=self._headers.create(reply.revision))

    async def _run_single_operation(self, operation: m.Operation) -> tuple[int, Any]:
        """Run one operation as a transaction, and return the new revision and the result."""
        reply = await self._forwarding.request(m.TxnRequest(m.Txn([], [operation])))
        return reply.revision, reply.result.responses[0]


ETCD_PKI_DIR = Path("pki") / "etcd"  # in the cluster's data dir
ENDPOINT_FILE = "etcd-endpoint"  # file in the actor's directory with the port of the previous run


async def serve_etcd(
    actor: Actor, service: DatastoreService, membership: MembershipService, config: ClusterConfig, wanted: EtcdConfig
) -> GrpcServer:
    """Start the gRPC server for the etcd API and return it. Raises CannotServe if it cannot listen."""
    forwarding = RequestForwarder(service, membership, actor.client, actor.setup.directory.work, actor.clock)
    headers = ResponseHeaderFactory(service)
    cluster = ClusterService(forwarding, headers, actor.spawn, actor.log)
    services: dict[str, Any] = {
        "KV": KVService(forwarding, headers, service.store),
        "Watch": WatchService(service.hub, service.committer, headers, wanted.progress_notify_s),
        "Lease": LeaseService(forwarding, headers),
        "Cluster": cluster,
        "Maintenance": MaintenanceService(forwarding, headers, service, cluster, config.name, actor.clock),
    }
    core = service.committer.core
    server = GrpcServer(services, lambda: bool(core.leader) and not service.alarms, actor.fail)
    tls = Path(actor.setup.data_dir) / ETCD_PKI_DIR if wanted.tls else None
    bound = etcd_bind(config, actor.setup.node)
    try:
        port = await _start_listening(server, bound, actor.dir / ENDPOINT_FILE, tls)
    except (ListenError, OSError) as error:
        raise CannotServe(f"cannot start the etcd API server: {error}") from error
    address = client_address(config, actor.setup.node, bound._replace(port=port))
    service.etcd_url = f"{'https' if tls else 'http'}://{address}"
    actor.log.info("serving etcd's API", address=service.etcd_url)
    return server


async def _start_listening(server: GrpcServer, bound: Address, endpoint: Path, tls: Path | None) -> int:
    if bound.port:
        return await server.start(bound, tls)
    port = await _listen_on_previous_port(server, bound, endpoint, tls) or await server.start(bound, tls)
    write_if_changed(endpoint, f"{port}\n")
    return port


async def _listen_on_previous_port(server: GrpcServer, bound: Address, endpoint: Path, tls: Path | None) -> int:
    """Listen on the port that was used before the restart, and return it. Return 0 if it is unknown or in use."""
    if not path_exists(endpoint):
        return 0
    try:
        return await server.start(bound._replace(port=int(endpoint.read_text())), tls)
    except ListenError, ValueError:
        return 0
