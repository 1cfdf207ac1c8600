"""Tests for exec, attach and port-forward between a fake client and a fake kubelet."""

import asyncio
import base64
import json

import pytest

from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.actors.apiserver.verbs.connect import command
from kubus.actors.apiserver.verbs.connect.upgraded_connection import cancel_and_wait
from kubus.actors.kubelet.messages import (
    NOT_RUNNING,
    UNREACHABLE,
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
from kubus.api.spdy.connection import Role
from kubus.api.spdy.session import Session, SessionEnded
from kubus.bus import RemoteError, StreamLost
from tests.actors.apiserver.api_harness import LIMIT_S, Api, pod, serving, with_account
from tests.actors.apiserver.verbs.connect.imagined import WEBSOCKET, Client, Kubelets, WebSocketClient
from tests.support.polling import until

POD = "/api/v1/namespaces/default/pods/web"
EXEC = f"{POD}/exec?command=sh&command=-c&command=echo%20hi&stdin=true&stdout=true&stderr=true"
V5, V4 = "v5.channel.k8s.io", "v4.channel.k8s.io"


def with_pod(scenario, **spec):
    """Run `scenario(api, kubelets)` with a pod `web` on node `sim-0`, and a kubelet that accepts everything."""

    async def main():
        async with asyncio.timeout(LIMIT_S), serving() as api:
            kubelets = Kubelets()
            kubelets.prepare = lambda request, stream: (
                None if isinstance(request, TunnelRequest) else stream.feed(Accepted())
            )
            api.server.kubelets = kubelets
            await with_account(api)
            made = await api.must("POST", "/api/v1/namespaces/default/pods", pod("web", "sim-0", **spec))
            kubelets.uid = made["metadata"]["uid"]
            await api.server.barrier.wait_until_fresh()
            await scenario(api, kubelets)

    asyncio.run(main())


def status_in(message: bytes) -> dict:
    assert message[:1] == b"\x03"
    return json.loads(message[1:])


def test_websocket_exec_relays_input_output_and_exit_code():
    async def scenario(api, kubelets):
        client = Client(api)
        socket = await WebSocketClient.open(client, EXEC, V5, V4)
        node, request, kubelet = kubelets.opened[0]
        assert node == "sim-0"
        assert request == ExecStreamRequest(
            "default", "web", "main", ["sh", "-c", "echo hi"], True, True, True, False, kubelets.uid
        )
        assert await socket.receive() == b"\x01"
        for message in (b"\x00ls", b'\x04{"Width":80,"Height":24}', b"\xff\x00"):
            socket.send(message)
        await kubelet.until(lambda: len(kubelet.received) == 3)
        assert kubelet.received == [Input(b"ls"), Resize(80, 24), InputEnd()]
        kubelet.feed(Output(b"out"), Output(b"err", True), Exited(3))
        *outputs, end = await socket.everything()
        assert outputs == [b"\x01out", b"\x02err"]
        assert status_in(end)["details"]["causes"] == [{"reason": "ExitCode", "message": "3"}]
        assert socket.close_code == 1000
        assert end[1:] in client.transport.last, "who has the status has the end of the WebSocket, too"
        await kubelet.closed.wait()
        assert api.handler.in_flight.streams == 0

    with_pod(scenario)


def test_successful_command_sends_a_status():
    async def scenario(api, kubelets):
        socket = await WebSocketClient.open(Client(api), EXEC, V4)
        kubelets.opened[0][2].feed(Exited(0))
        assert status_in((await socket.everything())[-1]) == {"metadata": {}, "status": "Success"}

    with_pod(scenario)


def test_oldest_protocol_sends_a_message_only_on_failure():
    async def scenario(api, kubelets):
        for code, expected in (
            (0, [b"\x01"]),
            (2, [b"\x01", b"\x03command terminated with non-zero exit code: exit status 2"]),
        ):
            socket = await WebSocketClient.open(Client(api), EXEC)
            kubelets.opened[-1][2].feed(Exited(code))
            assert await socket.everything() == expected

    with_pod(scenario)


def test_the_server_hangs_up_without_waiting_for_the_client():
    """A client that reads only the status is woken when the connection closes."""

    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", EXEC, WEBSOCKET | {"Sec-WebSocket-Protocol": V4})
        await client.head()
        kubelets.opened[0][2].feed(Exited(0))
        while not client.transport.closed:
            client.transport.wrote.clear()
            await client.transport.wrote.wait()
        assert client.transport.last[-4:-2] == b"\x88\x02", "the WebSocket close frame was sent"

    with_pod(scenario)


@pytest.mark.parametrize("protocol", [V5, V4, "channel.k8s.io", "v4.base64.channel.k8s.io"])
def test_output_is_split_into_small_messages(protocol):
    output = bytes(range(256)) * 1000

    async def scenario(api, kubelets):
        socket = await WebSocketClient.open(Client(api), EXEC, protocol)
        kubelets.opened[0][2].feed(Output(output), Exited(0))
        messages = [message for message in await socket.everything() if message[:1] in (b"\x01", b"1")]
        assert max(len(message) for message in messages) <= 32 * 1024
        parts = [message[1:] if message[:1] == b"\x01" else base64.b64decode(message[1:]) for message in messages]
        assert b"".join(parts) == output

    with_pod(scenario)


@pytest.mark.parametrize("protocol", [V5, V4])
@pytest.mark.parametrize("sends_close_frame", [True, False])
def test_input_is_delivered_and_command_continues_after_client_disconnects(protocol, sends_close_frame):
    async def scenario(api, kubelets):
        client = Client(api)
        socket = await WebSocketClient.open(client, EXEC, protocol)
        kubelet = kubelets.opened[0][2]
        kubelet.feed(Output(b"that nobody hears"))
        pieces = [b"%d" % number for number in range(50)]
        for piece in pieces:
            socket.send(b"\x00" + piece)
        if sends_close_frame:
            socket.close()
        else:
            client.lose()
        await kubelet.until(lambda: HangUp() in kubelet.received)
        assert kubelet.received == [*(Input(piece) for piece in pieces), HangUp()]
        kubelet.feed(*[Output(b"nor this")] * 100)
        assert not kubelet.closed.is_set(), "the stream stays open until the kubelet ends it"
        kubelet.feed(None)
        await kubelet.closed.wait()
        assert client.transport.closed

    with_pod(scenario)


def test_command_is_released_after_too_much_output_without_a_client():
    async def scenario(api, kubelets):
        client = Client(api)
        await WebSocketClient.open(client, EXEC, V5)
        kubelet = kubelets.opened[0][2]
        client.lose()
        kubelet.feed(*[Output(bytes(1 << 20))] * 20)
        await kubelet.closed.wait()

    with_pod(scenario)


def test_lost_kubelet_connection_is_reported():
    async def scenario(api, kubelets):
        socket = await WebSocketClient.open(Client(api), EXEC, V5)
        kubelets.opened[0][2].feed(Output(b"so far"), StreamLost("the peer went away"))
        *_, output, end = await socket.everything()
        assert output == b"\x01so far"
        assert status_in(end)["reason"] == "ServiceUnavailable"

    with_pod(scenario)


def test_kubelet_error_is_returned_before_the_upgrade():
    async def scenario(api, kubelets):
        kubelets.prepare = lambda request, stream: stream.feed(RemoteError("it is not running", kind=NOT_RUNNING))
        client = Client(api)
        client.send_request("GET", EXEC, WEBSOCKET)
        status = await client.status()
        assert (status["code"], status["message"]) == (400, "it is not running")
        assert kubelets.opened[0][2].closed.is_set()

    with_pod(scenario)


@pytest.mark.parametrize(
    ("path", "headers", "code", "message"),
    [
        (EXEC, {}, 400, "Upgrade request required"),
        (EXEC, WEBSOCKET | {"Sec-WebSocket-Protocol": "mqtt"}, 403, "unable to upgrade"),
        (EXEC, WEBSOCKET | {"Sec-WebSocket-Version": "8"}, 400, "Sec-WebSocket-Version must be 13"),
        (EXEC, WEBSOCKET | {"Upgrade": "h2c"}, 400, "cannot upgrade to h2c"),
        (f"{POD}/exec?stdout=true", WEBSOCKET, 400, "you must specify at least one command"),
        (f"{POD}/exec?command=x", WEBSOCKET, 400, "at least 1 of stdin, stdout, stderr"),
        (f"{POD}/exec?command=x&stderr=true&tty=true", WEBSOCKET, 400, "at least 1 of stdin, stdout, stderr"),
        (f"{POD}/attach?tty=true", WEBSOCKET, 400, "at least 1 of stdin, stdout, stderr"),
        (f"{EXEC}&container=nope", WEBSOCKET, 400, "container nope is not valid for pod web"),
        (EXEC.replace("/web/", "/gone/"), WEBSOCKET, 404, 'pods "gone" not found'),
        (f"{POD}/portforward?ports=99999", WEBSOCKET, 400, "is not a port"),
        (f"{POD}/portforward", WEBSOCKET, 400, "is required"),
    ],
)
def test_rejected_requests_return_a_status(path, headers, code, message):
    async def scenario(api, kubelets):
        client = Client(api)
        client.send_request("GET", path, headers)
        status = await client.status()
        assert status["kind"] == "Status"
        assert (status["code"], message in status["message"]) == (code, True), status
        assert kubelets.opened == []

    with_pod(scenario)


@pytest.mark.parametrize(("verbs", "code"), [(["get"], 403), (["create"], 403), (["get", "create"], 101)])
def test_a_websocket_needs_get_and_create(verbs, code):
    async def scenario(api, kubelets):
        roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
        rule = {"apiGroups": [""], "resources": ["pods/exec"], "verbs": verbs}
        kind = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "runner"}}
        await api.must("POST", f"{roles}/roles", {"kind": "Role", **kind, "rules": [rule]})
        reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "runner"}
        subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "jane"}
        binding = {"kind": "RoleBinding", **kind, "roleRef": reference, "subjects": [subject]}
        await api.must("POST", f"{roles}/rolebindings", binding)
        await api.server.barrier.wait_until_fresh()
        client = Client(api, Identity("jane", (AUTHENTICATED,)))
        client.send_request("GET", EXEC, WEBSOCKET)
        assert (await client.head())[0] == code

    with_pod(scenario)


def test_attach_connects_to_the_container():
    async def scenario(api, kubelets):
        socket = await WebSocketClient.open(Client(api), f"{POD}/attach?stdout=true&stderr=true&tty=true", V5)
        assert kubelets.opened[0][1] == AttachRequest("default", "web", "main", False, True, False, kubelets.uid)
        kubelets.opened[0][2].feed(Output(b"hello"), Exited(0))
        assert (await socket.everything())[1] == b"\x01hello"

    with_pod(scenario)


# -- SPDY


class Bytes:
    """An upgraded connection as an SPDY client's bytes."""

    def __init__(self, client: Client, early: bytes) -> None:
        self._client = client
        self._early = early

    async def read(self) -> bytes:
        early, self._early = self._early, b""
        return early or await self._client.receive()

    async def write(self, data: bytes) -> None:
        self._client.send(data)


class WebSocketBytes:
    def __init__(self, socket: WebSocketClient) -> None:
        self._socket = socket

    async def read(self) -> bytes:
        return await self._socket.receive() or b""

    async def write(self, data: bytes) -> None:
        self._socket.send(data)


async def spdy(api: Api, path: str, protocol: str) -> tuple[Session, asyncio.Task]:
    client = Client(api)
    headers = {"Connection": "Upgrade", "Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": f"v9.x, {protocol}"}
    client.send_request("POST", path, headers)
    status, answer, early = await client.head()
    assert (status, answer.get("x-stream-protocol-version")) == (101, protocol), (status, early)
    session = Session(Role.CLIENT, Bytes(client, early))
    return session, asyncio.ensure_future(session.run())


async def started_command(kubelets: Kubelets):
    """Return the request and the stream that follow the check of an SPDY session."""
    await until(lambda: len(kubelets.opened) == 2)
    return kubelets.opened[1][1:]


async def all_of(stream) -> bytes:
    parts = []
    while data := await stream.read():
        parts.append(data)
    return b"".join(parts)


def test_exec_works_over_spdy():
    async def scenario(api, kubelets):
        session, running = await spdy(api, EXEC, V4)
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        _, kubelet = await started_command(kubelets)
        await streams["stdin"].write(b"in", fin=True)
        await kubelet.until(lambda: len(kubelet.received) == 2)
        assert kubelet.received == [Input(b"in"), InputEnd()]
        kubelet.feed(Output(b"out"), Output(b"err", True), Exited(4))
        assert await all_of(streams["stdout"]) == b"out"
        assert await all_of(streams["stderr"]) == b"err"
        assert json.loads(await all_of(streams["error"]))["details"]["causes"][0]["message"] == "4"
        await running

    with_pod(scenario)


def test_spdy_input_is_delivered_after_client_disconnects():
    async def scenario(api, kubelets):
        session, running = await spdy(api, EXEC, V4)
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        _, kubelet = await started_command(kubelets)
        for number in range(50):
            await streams["stdin"].write(b"%d" % number)
        session._transport._client.lose()
        await kubelet.until(lambda: HangUp() in kubelet.received)
        assert kubelet.received == [*(Input(b"%d" % number) for number in range(50)), InputEnd(), HangUp()]
        kubelet.feed(None)
        await kubelet.closed.wait()
        await running

    with_pod(scenario)


@pytest.mark.parametrize(
    ("protocol", "query", "opened"),
    [
        (V4, "stdout=1&stderr=1&tty=1", "stdout stderr"),
        (V4, "stdout=1&stderr=1", "stdin stdout"),
        (V4, "stdin=1", "stdout"),
        (V4, "stdout=1", "stdin stdout resize"),
        ("v2.channel.k8s.io", "stdout=1&tty=1", "stdout"),
    ],
)
def test_spdy_streams_are_counted_and_decide_what_is_connected(protocol, query, opened):
    async def scenario(api, kubelets):
        session, running = await spdy(api, f"{POD}/exec?command=sh&{query}", protocol)
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", *opened.split())}
        request, kubelet = await started_command(kubelets)
        assert (request.stdin, request.stdout, request.tty) == ("stdin" in opened, True, "tty" in query)
        kubelet.feed(Output(b"out"), Exited(4))
        assert await all_of(streams["stdout"]) == b"out" and b"exit status 4" in await all_of(streams["error"])
        await running

    with_pod(scenario)


def test_an_attach_to_a_container_without_a_terminal_needs_no_resize_stream():
    async def scenario(api, kubelets):
        session, running = await spdy(api, f"{POD}/attach?stdout=1&tty=1", V4)
        _, stdout = [await session.open({"streamtype": kind}) for kind in ("error", "stdout")]
        _, kubelet = await started_command(kubelets)
        kubelet.feed(Output(b"out"), Exited(0))
        assert await all_of(stdout) == b"out"
        await running

    with_pod(scenario)


def test_the_end_of_a_connection_hides_only_the_failures_of_its_streams():
    async def end_after(error):
        async def fail():
            raise error

        await asyncio.wait([task := asyncio.ensure_future(fail())])
        await cancel_and_wait(task)

    asyncio.run(end_after(SessionEnded()))
    with pytest.raises(KeyError):
        asyncio.run(end_after(KeyError("Width")))


def test_too_few_spdy_streams_start_nothing_and_get_a_failure(monkeypatch):
    monkeypatch.setattr(command, "STREAM_CREATION_TIMEOUT_S", 1.0)

    async def scenario(api, kubelets):
        session, running = await spdy(api, f"{POD}/exec?command=sh&stdout=1&tty=1", V4)
        status = json.loads(await all_of(await session.open({"streamtype": "error"})))
        assert status["status"] == "Failure" and status["message"].endswith("requests: resize, stdout")
        assert [request.method for _, request, _ in kubelets.opened] == ["kubelet.check_stream"]
        await running

    with_pod(scenario)


def test_a_stopped_container_is_reported_before_an_spdy_upgrade_or_after_it_if_it_stops_meanwhile():
    async def scenario(api, kubelets):
        client, error = Client(api), RemoteError("it is not running", kind=NOT_RUNNING)
        kubelets.answer, kubelets.prepare = error, lambda request, stream: stream.feed(error)
        client.send_request("POST", EXEC, {"Connection": "Upgrade", "Upgrade": "SPDY/3.1"})
        assert (await client.status())["message"] == error.message
        kubelets.answer = None  # the check passes
        session, running = await spdy(api, EXEC, V4)
        streams = [await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")]
        assert json.loads(await all_of(streams[0]))["message"] == error.message
        await running

    with_pod(scenario)


def test_an_spdy_client_with_no_protocol_in_common_is_refused():
    async def scenario(api, kubelets):
        client = Client(api)
        headers = {"Connection": "Upgrade", "Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": "v9.x"}
        client.send_request("POST", EXEC, headers)
        assert (await client.status())["code"] == 403

    with_pod(scenario)


async def port_session(api: Api, tunnelled: bool) -> tuple[Session, asyncio.Task, Client]:
    if not tunnelled:
        session, running = await spdy(api, f"{POD}/portforward", "portforward.k8s.io")
        return session, running, session._transport._client
    client = Client(api)
    socket = await WebSocketClient.open(client, f"{POD}/portforward", "SPDY/3.1+portforward.k8s.io")
    session = Session(Role.CLIENT, WebSocketBytes(socket))
    return session, asyncio.ensure_future(session.run()), client


def forwarding(scenario, tunnelled: bool):
    """Run `scenario(session, kubelets)` with a client's session that forwards ports, by either way."""

    async def main(api, kubelets):
        session, running, _ = await port_session(api, tunnelled)
        await scenario(session, kubelets)
        running.cancel()
        await asyncio.wait([running])

    with_pod(main)


async def forwarded(session, number: int, port: str = "80"):
    headers = {"port": port, "requestid": str(number)}
    error = await session.open({"streamtype": "error", **headers})
    await error.end()
    return await session.open({"streamtype": "data", **headers}), error


@pytest.mark.parametrize("tunnelled", [True, False])
def test_connections_are_forwarded_each_with_its_own_tunnel(tunnelled):
    async def scenario(session, kubelets):
        pairs = [await forwarded(session, number) for number in range(20)]
        while len(kubelets.opened) < 20:
            await asyncio.sleep(0)
        for number, ((data, error), (node, request, kubelet)) in enumerate(zip(pairs, kubelets.opened, strict=True)):
            assert (node, request.port, request.inside, request.uid) == ("sim-0", 80, True, kubelets.uid)
            kubelet.feed(TunnelData(b""))
            await data.write(b"question %d" % number)
            await data.end()
            await kubelet.until(lambda kubelet=kubelet: kubelet.ended)
            assert kubelet.received == [TunnelData(b"question %d" % number)]
            kubelet.feed(TunnelData(b"answer"), TunnelData(b""), None)
            assert await all_of(data) == b"answer"
            assert await all_of(error) == b""

    forwarding(scenario, tunnelled)


def test_pod_may_half_close_first():
    async def scenario(session, kubelets):
        data, _ = await forwarded(session, 1)
        while not kubelets.opened:
            await asyncio.sleep(0)
        kubelet = kubelets.opened[0][2]
        kubelet.feed(TunnelData(b""), TunnelData(b"bye"), TunnelData(b""))
        assert await all_of(data) == b"bye"
        await data.write(b"still here", fin=True)
        await kubelet.until(lambda: kubelet.ended)
        assert kubelet.received == [TunnelData(b"still here")]

    forwarding(scenario, True)


@pytest.mark.parametrize(
    ("port", "expected"), [("80", "connection refused"), ("0", "is not a valid port"), ("x", "is not a valid port")]
)
def test_failed_connection_is_reported_on_its_error_stream(port, expected):
    async def scenario(session, kubelets):
        kubelets.prepare = lambda request, stream: stream.feed(RemoteError("connection refused", kind=UNREACHABLE))
        data, error = await forwarded(session, 1, port)
        message = (await all_of(error)).decode()
        assert message.startswith(f"error forwarding port {port} to pod web, uid ")
        assert expected in message
        assert await all_of(data) == b""

    forwarding(scenario, True)


def test_a_client_s_reset_ends_the_tunnel():
    async def scenario(session, kubelets):
        data, _ = await forwarded(session, 1)
        while not kubelets.opened:
            await asyncio.sleep(0)
        kubelets.opened[0][2].feed(TunnelData(b""))
        await data.reset()
        await kubelets.opened[0][2].closed.wait()

    forwarding(scenario, True)


@pytest.mark.parametrize("way", ["channels", "tunnel", "spdy"])
def test_forwarded_data_is_delivered_after_client_disconnects(way):
    async def scenario(api, kubelets):
        kubelets.prepare = lambda request, stream: stream.feed(TunnelData(b""))
        if way == "channels":
            client = Client(api)
            socket = await WebSocketClient.open(client, f"{POD}/portforward?ports=80", V4)
            for _ in range(50):
                socket.send(b"\x00data")
            client.lose()
        else:
            session, running, client = await port_session(api, tunnelled=way == "tunnel")
            data, _ = await forwarded(session, 1)
            for _ in range(50):
                await data.write(b"data")
            client.lose()
            running.cancel()
        while not kubelets.opened:
            await asyncio.sleep(0)
        kubelet = kubelets.opened[0][2]
        await kubelet.until(lambda: kubelet.ended)
        assert kubelet.received == [TunnelData(b"data")] * 50
        assert not kubelet.closed.is_set(), "the pod may still read"
        kubelet.feed(TunnelData(b"an answer"), TunnelData(b""), None)
        await kubelet.closed.wait()

    with_pod(scenario)


def test_a_data_stream_without_its_error_stream_is_reset():
    async def scenario(session, kubelets):
        with pytest.raises(SessionEnded):
            stream = await session.open({"streamtype": "data", "port": "80", "requestid": "7"})
            assert await stream.read() == b""
            await stream.write(b"x")
        assert kubelets.opened == []

    forwarding(scenario, True)


def test_ports_are_forwarded_over_websocket_channels():
    async def scenario(api, kubelets):
        kubelets.prepare = lambda request, stream: stream.feed(
            TunnelData(b"") if request.port == 80 else RemoteError("connection refused", kind=UNREACHABLE)
        )
        socket = await WebSocketClient.open(Client(api), f"{POD}/portforward?ports=80&ports=81", V4)
        greetings = sorted([await socket.receive() for _ in range(4)])
        assert greetings == [b"\x00P\x00", b"\x01P\x00", b"\x02Q\x00", b"\x03Q\x00"]
        complaint = await socket.receive()
        assert complaint[:1] == b"\x03"
        assert complaint.endswith(b"connection refused")
        socket.send(b"\x00question")
        kubelet = next(stream for _, request, stream in kubelets.opened if request.port == 80)
        await kubelet.until(lambda: kubelet.received)
        assert kubelet.received == [TunnelData(b"question")]
        kubelet.feed(TunnelData(b"answer"), TunnelData(b""))
        assert await socket.everything() == [b"\x00answer"]

    with_pod(scenario)
