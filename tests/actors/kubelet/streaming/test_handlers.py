"""Tests for the kubelet's exec, attach and tunnel streams, with a real bus and a fake driver."""

import asyncio
import socket
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace

import pytest

from kubus.actors.apiserver.verbs.connect import tunnel
from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    FAILED,
    NOT_FOUND,
    NOT_RUNNING,
    UNREACHABLE,
    UNSUPPORTED,
    Accepted,
    AttachRequest,
    ExecStreamRequest,
    Exited,
    HangUp,
    Input,
    InputEnd,
    Output,
    Resize,
    TunnelData,
    TunnelRequest,
)
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.runtime.runtime import (
    Container,
    ContainerState,
    ContainerStatus,
    PodSandbox,
    RuntimeRejectedError,
    SandboxStatus,
)
from kubus.actors.kubelet.streaming.handlers import StreamHandlers
from kubus.actors.kubelet.streaming.process import NoStreams, OutputChunk, Stdio
from kubus.bus import Client, RemoteError, Server, ipc_endpoint
from kubus.runtime.socket_passing import SocketInbox, inbox_path

POD = {
    "metadata": {"name": "web", "namespace": "default", "uid": "u1"},
    "spec": {"containers": [{"name": "main"}, {"name": "shell", "stdin": True, "tty": True}]},
    "status": {"podIPs": [{"ip": "127.0.0.1"}]},
}
EXEC = ExecStreamRequest("default", "web", "main", ["sh"], stdin=True)


def container(name: str, state: ContainerState) -> ContainerStatus:
    return ContainerStatus(Container(f"id-{name}", "sb", "u1", "web", "default", name, 0, state, "", "", 0))


class FakeProcess:
    """A fake process that records its input in `calls` and takes its output from `output`."""

    def __init__(self) -> None:
        self.calls: list = []
        self.output: asyncio.Queue[OutputChunk | None] = asyncio.Queue()
        self.exit_code = 0
        self.closed = asyncio.Event()
        self.was_called = asyncio.Event()
        self.reads = True
        self.lets_go = asyncio.Event()  # delays a blocked write after it is cancelled

    async def read(self):
        return await self.output.get()

    def _record(self, *what) -> None:
        self.calls.append(what)
        self.was_called.set()

    async def write(self, data):
        if not self.reads:
            self._record("write unread")
            try:
                await asyncio.Event().wait()
            finally:
                await self.lets_go.wait()
        self._record("write", data)

    async def close_stdin(self):
        self._record("end")

    async def resize(self, width, height):
        self._record("resize", width, height)

    async def wait(self):
        return self.exit_code

    async def detach(self):
        self._record("leave")
        self.output.put_nowait(None)

    async def close(self):
        self.closed.set()

    async def until_calls(self, count: int) -> None:
        async with asyncio.timeout(20):
            while len(self.calls) < count:
                self.was_called.clear()
                await self.was_called.wait()


class Streams:
    def __init__(self) -> None:
        self.process = FakeProcess()
        self.calls: list = []
        self.refusal: Exception | None = None

    async def exec(self, container_id, command, stdio):
        self.calls.append((container_id, list(command), stdio))
        if self.refusal is not None:
            raise self.refusal
        return self.process

    async def attach(self, container_id, stdio):
        self.calls.append((container_id, stdio))
        return self.process

    async def network_namespace_path(self, sandbox_id):
        return None


@asynccontextmanager
async def serving(tmp_path, streams=None, state=ContainerState.RUNNING):
    streams = streams or Streams()
    sandbox = SandboxStatus(PodSandbox("sb", "u1", "web", "default", 0, True, 0))
    runtime = PodRuntime((sandbox,), tuple(container(name, state) for name in ("main", "shell")))
    driver = SimpleNamespace(streams=streams)
    server = Server("kubelet@w1", ipc_endpoint(tmp_path, "kubelet@w1", "work"))
    find = {"default/web": (POD, lambda: runtime, driver)}.get
    StreamHandlers(find, run_dir=tmp_path).register(server)
    server.start()
    client = Client("apiserver@m1")
    try:
        async with asyncio.timeout(20):
            yield streams, lambda request: client.duplex(server.endpoint, request)
    finally:
        client.close()
        server.close()


def run(coroutine):
    asyncio.run(coroutine)


def test_exec_forwards_input_output_and_exit_code(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream), open_stream(EXEC) as stream:
            items = aiter(stream)
            assert await anext(items) == Accepted()
            process = streams.process
            for item in (Input(b"one"), Resize(80, 24), InputEnd(), Resize(81, 25)):
                await stream.send(item)
            await process.until_calls(4)
            assert process.calls == [("write", b"one"), ("resize", 80, 24), ("end",), ("resize", 81, 25)]
            process.exit_code = 3
            for piece in (OutputChunk(b"out"), OutputChunk(b"err", True), None):
                process.output.put_nowait(piece)
            assert [item async for item in items] == [Output(b"out"), Output(b"err", True), Exited(3)]
            assert process.closed.is_set()
            assert streams.calls == [("id-main", ["sh"], Stdio(stdin=True, stdout=True, stderr=True, tty=False))]

    run(scenario())


def test_closing_the_stream_input_closes_stdin(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream), open_stream(EXEC) as stream:
            stream.end()
            await streams.process.until_calls(1)
            assert streams.process.calls == [("end",)]

    run(scenario())


def test_hang_up_detaches_after_all_input_is_delivered(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream), open_stream(EXEC) as stream:
            for item in (*[Input(b"x")] * 100, HangUp()):
                await stream.send(item)
            assert [item async for item in stream] == [Accepted()]
            assert streams.process.calls == [*[("write", b"x")] * 100, ("leave",)]
            assert streams.process.closed.is_set()

    run(scenario())


def test_cancel_closes_a_process_that_is_not_reading(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream):
            streams.process.reads = False
            streams.process.lets_go.set()
            async with open_stream(EXEC) as stream:
                await anext(aiter(stream))
                await stream.send(Input(b"x"))
                await streams.process.until_calls(1)
            async with asyncio.timeout(20):
                await streams.process.closed.wait()

    run(scenario())


def test_cancel_during_cleanup_still_closes_the_process(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream):
            process = streams.process
            process.reads = False
            async with open_stream(EXEC) as stream:
                items = aiter(stream)
                await anext(items)
                await stream.send(Input(b"x"))
                await process.until_calls(1)
                process.output.put_nowait(None)
                assert await anext(items) == Exited(0)  # the cancelled input task is slow to stop
            async with asyncio.timeout(20):
                await process.closed.wait()
            process.lets_go.set()

    run(scenario())


def test_slow_reader_applies_backpressure(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream), open_stream(EXEC) as stream:
            process = streams.process
            for _ in range(200):
                process.output.put_nowait(OutputChunk(bytes(100_000)))
            process.output.put_nowait(None)
            await asyncio.sleep(0.1)
            assert process.output.qsize() > 100  # the window is full, and nothing more was read from the process
            sizes = [len(item.data) async for item in stream if isinstance(item, Output)]
            assert sum(sizes) == 20_000_000

    run(scenario())


async def refusal(open_stream, request) -> tuple[str, list]:
    """Return the error kind of a rejected stream, and the items that preceded it."""
    items = []
    with pytest.raises(RemoteError) as caught:
        async with open_stream(request) as stream:
            async for item in stream:
                items.append(item)
    return caught.value.kind, items


@pytest.mark.parametrize(
    ("request_", "kind"),
    [
        (ExecStreamRequest("default", "gone", "main", ["sh"]), NOT_FOUND),
        (ExecStreamRequest("default", "web", "main", ["sh"], uid="u2"), NOT_FOUND),
        (ExecStreamRequest("default", "web", "nope", ["sh"]), BAD_REQUEST),
        (ExecStreamRequest("default", "web", "", ["sh"]), BAD_REQUEST),
        (ExecStreamRequest("default", "web", "main", []), BAD_REQUEST),
        (TunnelRequest("default", "web", 0), BAD_REQUEST),
        (TunnelRequest("default", "gone", 80), NOT_FOUND),
    ],
)
def test_a_stream_that_cannot_be_served_is_refused(tmp_path, request_, kind):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream):
            assert await refusal(open_stream, request_) == (kind, [])
            assert streams.calls == []

    run(scenario())


def test_container_that_is_not_running_is_rejected(tmp_path):
    async def scenario():
        async with serving(tmp_path, state=ContainerState.EXITED) as (_, open_stream):
            assert await refusal(open_stream, EXEC) == (NOT_RUNNING, [])

    run(scenario())


@pytest.mark.parametrize(
    "request_", [EXEC, AttachRequest("default", "web", "main"), TunnelRequest("default", "web", 80)]
)
def test_simulated_node_rejects_streams_as_unsupported(tmp_path, request_):
    async def scenario():
        async with serving(tmp_path, NoStreams()) as (_, open_stream):
            assert await refusal(open_stream, request_) == (UNSUPPORTED, [])

    run(scenario())


def test_start_failure_is_reported_after_accepted(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream):
            streams.refusal = RuntimeRejectedError("no such file")
            assert await refusal(open_stream, EXEC) == (FAILED, [Accepted()])

    run(scenario())


def test_attach_uses_the_containers_tty_setting(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream):
            async with open_stream(AttachRequest("default", "web", "shell", stdin=True)) as stream:
                assert await anext(aiter(stream)) == Accepted()
                await stream.send(InputEnd())
                await streams.process.until_calls(1)
            assert streams.calls == [("id-shell", Stdio(stdin=True, stdout=True, stderr=False, tty=True))]

    run(scenario())


def test_attach_with_input_works_for_a_container_without_stdin(tmp_path):
    async def scenario():
        async with serving(tmp_path) as (streams, open_stream):
            async with open_stream(AttachRequest("default", "web", "main", stdin=True)) as stream:
                assert await anext(aiter(stream)) == Accepted()
            assert streams.calls == [("id-main", Stdio(stdin=False, stdout=True, stderr=True, tty=False))]

    run(scenario())


@pytest.mark.parametrize("inside", [True, False])
def test_tunnel_connects_to_a_listening_port(tmp_path, inside):
    async def scenario():
        async def answer(reader, writer):
            request = await reader.read()
            writer.write(b"you said " + request)
            writer.close()

        listener = await asyncio.start_server(answer, "127.0.0.1", 0)
        port = listener.sockets[0].getsockname()[1]
        async with listener, serving(tmp_path) as (_, open_stream):
            async with open_stream(TunnelRequest("default", "web", port, inside)) as stream:
                await stream.send(TunnelData(b"hello"))
                stream.end()
                assert [item.data async for item in stream] == [b"", b"you said hello", b""]

    run(scenario())


@pytest.mark.parametrize(
    ("inbox_of", "max_passed", "is_passed"),
    [("apiserver@m1", 1, True), ("apiserver@m1", 0, False), ("other", 1, False)],
)
def test_a_tunnel_is_the_same_whether_its_socket_is_passed(tmp_path, monkeypatch, inbox_of, max_passed, is_passed):
    async def scenario():
        async def greet_then_read(reader, writer):
            writer.write(b"hello")
            writer.write_eof()
            received.set_result(await reader.read())
            writer.close()

        received, data = asyncio.Future(), bytes(range(256)) * 20_000
        listener = await asyncio.start_server(greet_then_read, "127.0.0.1", 0)
        request = TunnelRequest("default", "web", listener.sockets[0].getsockname()[1])
        async with listener, serving(tmp_path) as (_, open_stream):
            with closing(SocketInbox(inbox_path(tmp_path, inbox_of))) as inbox:
                kubelets = SimpleNamespace(
                    socket_inbox=lambda node: inbox, open_duplex_stream=lambda node, request: open_stream(request)
                )
                async with tunnel.open_tunnel(kubelets, "w1", request) as opened:
                    assert isinstance(opened, tunnel.SocketTunnel) == is_passed
                    assert [(await anext(aiter(opened))).data for _ in range(2)] == [b"hello", b""]
                    for start in range(0, len(data), 100_000):
                        await opened.send(TunnelData(data[start : start + 100_000]))
                    opened.end()
                    assert [item async for item in opened] == []
                assert await received == data
                assert inbox.tickets_in_use == 0

    monkeypatch.setattr(tunnel, "MAX_PASSED_SOCKETS", max_passed)
    run(scenario())


def test_tunnel_to_a_closed_port_is_unreachable(tmp_path):
    async def scenario():
        with socket.socket() as deaf:
            deaf.bind(("127.0.0.1", 0))  # and does not listen
            request = TunnelRequest("default", "web", deaf.getsockname()[1], False)
            async with serving(tmp_path) as (_, open_stream):
                assert await refusal(open_stream, request) == (UNREACHABLE, [])

    run(scenario())
