"""Port forwarding over WebSocket channels, with one connection per requested port.

Channel 2n carries the data of the n-th port, and channel 2n+1 its errors. The server starts each channel with the port
number as two little-endian bytes. Further connections need further requests.
"""

import asyncio
import struct
from contextlib import suppress

from kubus.actors.apiserver.verbs.connect import channels
from kubus.actors.apiserver.verbs.connect.channels import ChannelDecoder, ChannelError
from kubus.actors.apiserver.verbs.connect.port_forward import LINGER_TIMEOUT_S, OpenTunnel, TunnelStream
from kubus.actors.apiserver.verbs.connect.upgraded_connection import ConnectionClosedError, cancel_and_wait
from kubus.actors.apiserver.verbs.connect.websocket import WebSocket
from kubus.actors.kubelet.messages import MAX_DISCARDED_OUTPUT_BYTES, TunnelData
from kubus.bus import BusError

MAX_PORTS = 100  # per request; a channel number is one byte and each port uses two
MAX_QUEUED_CHUNKS = 8  # queued items per port before the whole WebSocket is paused


class PortChannels:
    def __init__(self, socket: WebSocket, protocol: channels.Protocol, ports: list[int], open_tunnel: OpenTunnel,
                 target: str) -> None:  # fmt: skip
        self._socket = socket
        self._protocol = protocol
        self._ports = ports
        self._open_tunnel = open_tunnel
        self._target = target
        self._inputs: list[asyncio.Queue[bytes]] = [asyncio.Queue(MAX_QUEUED_CHUNKS) for _ in ports]
        self._ended: set[int] = set()  # indexes of the closed connections

    async def run(self) -> None:
        """Forward data until all connections are closed or the client disconnects."""
        try:
            for index, port in enumerate(self._ports):
                for channel in (2 * index, 2 * index + 1):
                    await self._send_on_channel(channel, struct.pack("<H", port))
        except ConnectionClosedError:
            return
        reading = asyncio.ensure_future(self._read_from_client())
        forwarding = asyncio.ensure_future(self._forward_all_ports())
        try:
            await asyncio.wait([reading, forwarding], return_when=asyncio.FIRST_COMPLETED)
            if forwarding.done():
                await self._socket.close()
            else:  # the client disconnected; let the Pod receive the remaining data
                self._socket.disconnect()
                await asyncio.wait([forwarding], timeout=LINGER_TIMEOUT_S)
        finally:
            await cancel_and_wait(reading, forwarding)

    async def _forward_all_ports(self) -> None:
        async with asyncio.TaskGroup() as group:
            for index in range(len(self._ports)):
                group.create_task(self._forward_port(index))

    async def _read_from_client(self) -> None:
        """Queue the client's data for each port, followed by b"" at EOF."""
        decoder = ChannelDecoder(self._protocol)
        with suppress(ChannelError, ConnectionClosedError):
            while (piece := await self._socket.receive()) is not None:
                for channel, data in decoder.feed(piece):
                    if channel % 2 == 0 and channel // 2 < len(self._inputs) and data:
                        await self._enqueue_input(channel // 2, data)
        for index in range(len(self._inputs)):
            await self._enqueue_input(index, b"")

    async def _enqueue_input(self, index: int, data: bytes) -> None:
        if index not in self._ended:
            await self._inputs[index].put(data)

    async def _forward_port(self, index: int) -> None:
        port = self._ports[index]
        try:
            async with self._open_tunnel(port) as tunnel:
                feeding = asyncio.ensure_future(self._copy_to_pod(index, tunnel))
                try:
                    await self._copy_to_client(index, tunnel)
                finally:
                    await cancel_and_wait(feeding)
        except BusError as error:
            message = f"error forwarding port {port} to pod {self._target}: {error.message}"
            with suppress(ConnectionClosedError):
                await self._send_on_channel(2 * index + 1, message.encode())
        finally:
            self._ended.add(index)
            while not self._inputs[index].empty():
                self._inputs[index].get_nowait()

    async def _copy_to_client(self, index: int, tunnel: TunnelStream) -> None:
        """Send the Pod's data to the client. EOF closes the connection, because channels cannot be half-closed."""
        discarded_bytes = 0
        async for item in tunnel:
            if not item.data:
                return
            try:
                if not discarded_bytes:
                    await self._send_on_channel(2 * index, item.data)
                    continue
            except ConnectionClosedError:
                pass  # the client disconnected, but the Pod may still be reading its data
            discarded_bytes += len(item.data)
            if discarded_bytes > MAX_DISCARDED_OUTPUT_BYTES:
                return

    async def _copy_to_pod(self, index: int, tunnel: TunnelStream) -> None:
        with suppress(BusError):
            while data := await self._inputs[index].get():
                await tunnel.send(TunnelData(data))
            tunnel.end()

    async def _send_on_channel(self, channel: int, data: bytes) -> None:
        await self._socket.send(
            *channels.encode_in_chunks(self._protocol, channel, data), text=self._protocol.is_base64
        )
