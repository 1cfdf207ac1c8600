"""Tests for exec, attach and Pod connections on real containerd, without the bus."""

import asyncio
import contextlib
import functools
import hashlib
import os
import random
import select
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.actors.kubelet.containerd.driver import ContainerdDriver
from kubus.actors.kubelet.containerd.streaming.streaming import ExecProcess
from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.actors.kubelet.streaming.namespace import SocketConnection, connect
from kubus.actors.kubelet.streaming.process import Process, Stdio, UnreachableError
from tests.actors.kubelet.containerd.node import POD_CIDR, Node, container, running_node, sandbox
from tests.support import polling
from tests.support.speed import check_in_benchmark

pytestmark = pytest.mark.real

OUTPUTS = Stdio(stdin=False, stdout=True, stderr=True, tty=False)
ALL = Stdio(stdin=True, stdout=True, stderr=True, tty=False)
TERMINAL = Stdio(stdin=True, stdout=True, stderr=False, tty=True)
FOREVER = ("/bin/sh", "-c", "trap 'exit 0' TERM; while :; do sleep 3600 & wait $!; done")
LINES = 400_000
FLOOD = "printf '%600000s\\n' x"  # more than all pipes and buffers hold; one line, because a terminal is slow with many


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    async def start_pod() -> None:
        async with asyncio.timeout(60), node.driver() as driver:
            await driver.ensure_network([POD_CIDR])
            sandbox_id = await driver.run_sandbox(sandbox(node, "talk"))
            await driver.start_container(await driver.create_container(sandbox_id, container("talk", "main", *FOREVER)))

    with running_node() as node:
        asyncio.run(start_pod())
        yield node


def on(node: Node, scenario) -> None:
    """Run `scenario(driver, container_id, sandbox_id)` with a new driver, and the container that all tests share."""

    async def main() -> None:
        async with asyncio.timeout(60), node.driver() as driver:
            state = await driver.list()
            (container_id,) = (item.id for item in state.containers if item.name == "main")
            await scenario(driver, container_id, state.sandboxes[0].id)
        assert not list((node.data_dir / "nodes/m1/containerd/commands").glob("*")), "folders of commands are left"

    asyncio.run(main())


async def read_output(process: Process) -> tuple[bytes, bytes]:
    out, err = [], []
    while (piece := await process.read()) is not None:
        (err if piece.is_stderr else out).append(piece.data)
    return b"".join(out), b"".join(err)


async def ran(driver: ContainerdDriver, container_id: str, *command: str, stdio: Stdio = OUTPUTS):
    process = await driver.streams.exec(container_id, command, stdio)
    try:
        out, err = await read_output(process)
        return await process.wait(), out, err
    finally:
        await process.close()


def processes(marker: str) -> list[str]:
    """Return the processes with exactly this argument. A substring could also match a container ID."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if marker.encode() in path.read_bytes().split(b"\0"):
                found.append(path.parent.name)
        except OSError:
            continue
    return found


until = functools.partial(polling.until, interval_s=0.02)


async def wait_until_shim_releases(process: ExecProcess, sandbox_id: str) -> None:
    """The shim keeps a FIFO open for as long as it is blocked in writing to it."""
    (shim,) = processes(sandbox_id)
    await until(
        lambda: not any(process.name in os.readlink(link) for link in Path(f"/proc/{shim}/fd").iterdir()),
        "the shim has closed the command's FIFOs",
        retry_on=(FileNotFoundError,),
    )


def test_disconnect_at_any_time_leaks_no_process(node):
    """Cancelling an exec while it starts must not leave an untracked process."""
    seed = random.randrange(1 << 32)
    print(f"seed {seed}")
    chance = random.Random(seed)
    marker = f"{900_000 + os.getpid()}"
    commands = (["true"], ["sleep", marker], ["cat"], ["no-such-program"])

    async def scenario(driver, container_id, _):
        slots = asyncio.Semaphore(6)

        async def hang_up() -> None:
            async with slots:
                stdio = chance.choice((ALL, OUTPUTS, TERMINAL))
                starting = asyncio.ensure_future(driver.streams.exec(container_id, chance.choice(commands), stdio))
                await asyncio.wait([starting], timeout=chance.random() * 0.1)
                starting.cancel()
                with contextlib.suppress(asyncio.CancelledError, RuntimeRejectedError):
                    await (await starting).close()

        await asyncio.gather(*(hang_up() for _ in range(60)))
        folder = node.data_dir / "nodes/m1/containerd/commands"
        await until(lambda: not list(folder.glob("*")) and not processes(marker))

    on(node, scenario)


def test_exec_returns_stdout_stderr_and_exit_code(node):
    async def scenario(driver, container_id, _):
        assert await ran(driver, container_id, "/bin/sh", "-c", "echo out; echo err >&2; exit 7") == (
            7,
            b"out\n",
            b"err\n",
        )
        with pytest.raises(RuntimeRejectedError, match="no such file|not found"):
            await ran(driver, container_id, "/no/such/command")

    on(node, scenario)


@pytest.mark.parametrize("stdin", [False, True])
@pytest.mark.parametrize(("stdout", "stderr"), [(True, False), (False, True), (False, False)])
@pytest.mark.parametrize("tty", [False, True])
def test_unrequested_output_does_not_block_the_command(node, stdin, stdout, stderr, tty):
    script = f"{FLOOD}; {FLOOD} >&2; echo last; echo end >&2; exit 3"

    async def scenario(driver, container_id, _):
        stdio = Stdio(stdin=stdin, stdout=stdout, stderr=stderr and not tty, tty=tty)
        code, out, err = await ran(driver, container_id, "/bin/sh", "-c", script, stdio=stdio)
        assert (code, out[-5:].split()[-1:], err[-4:]) == (
            3,
            [b"end" if tty else b"last"] if stdout else [],
            b"end\n" if stderr and not tty else b"",
        )

    on(node, scenario)


def test_repeated_exec_succeeds(node):
    async def scenario(driver, container_id, _):
        times = []
        for _ in range(7):
            begun = time.monotonic()
            assert (await ran(driver, container_id, "/bin/true"))[0] == 0
            times.append(time.monotonic() - begun)
        check_in_benchmark(min(times), 0.1, "seconds for an exec")

    on(node, scenario)


def test_stdin_is_delivered_completely_with_eof(node):
    async def scenario(driver, container_id, _):
        data = os.urandom(3_000_000)
        process = await driver.streams.exec(container_id, ["/bin/sh", "-c", "sha256sum"], ALL)

        async def feed():
            for at in range(0, len(data), 40_000):
                await process.write(data[at : at + 40_000])
            await process.close_stdin()

        feeder = asyncio.ensure_future(feed())
        out, _ = await read_output(process)
        await feeder
        assert await process.wait() == 0
        await process.close()
        assert out.split()[0].decode() == hashlib.sha256(data).hexdigest()

    on(node, scenario)


def test_stdin_eof_right_after_start_is_delivered(node):
    async def scenario(driver, container_id, _):
        for _ in range(10):
            process = await driver.streams.exec(container_id, ["/bin/cat"], ALL)
            await process.write(b"x")
            await process.close_stdin()
            assert await read_output(process) == (b"x", b"")
            assert await process.wait() == 0
            await process.close()

    on(node, scenario)


def test_large_output_arrives_completely_in_order_and_fast(node):
    async def scenario(driver, container_id, _):
        begun = time.monotonic()
        code, out, _ = await ran(driver, container_id, "/bin/sh", "-c", f"seq 1 {LINES}")
        took_s = time.monotonic() - begun
        lines = out.split()
        assert code == 0
        assert lines == [b"%d" % number for number in range(1, LINES + 1)]
        print(f"{LINES / took_s / 1000:.0f} lines per ms")

    on(node, scenario)


@pytest.mark.parametrize("stdio", [ALL, OUTPUTS, TERMINAL], ids=["input", "no input", "terminal"])
def test_detached_command_runs_to_completion(node, stdio):
    """With a terminal, the command receives a hangup, as usual."""
    script = "trap 'echo hup >> /left' HUP; echo ready; cat > /got; seq 1 100000; sleep 0.3; echo end >> /left"

    async def scenario(driver, container_id, _):
        data = os.urandom(500_000).hex().encode()
        process = await driver.streams.exec(container_id, ["/bin/sh", "-c", f"rm -f /left; {script}"], stdio)
        assert (await process.read()).data.startswith(b"ready")
        if stdio == ALL:
            for at in range(0, len(data), 40_000):
                await process.write(data[at : at + 40_000])
        await process.detach()
        assert await process.read() is None
        await process.close()

        async def left() -> bytes:
            return (await ran(driver, container_id, "/bin/sh", "-c", "cat /left; wc -c < /got"))[1]

        async with asyncio.timeout(10):
            while b"end" not in (output := await left()):
                await asyncio.sleep(0.05)
        size = len(data) if stdio == ALL else 0
        assert output.split() == [*([b"hup"] if stdio == TERMINAL else []), b"end", b"%d" % size]
        await until(lambda: not list((node.data_dir / "nodes/m1/containerd/commands").glob("*")))

    on(node, scenario)


def test_detached_command_with_endless_output_is_terminated(node):
    async def scenario(driver, container_id, sandbox_id):
        process = await driver.streams.exec(container_id, ["yes", marker := f"{910_000 + os.getpid()}"], OUTPUTS)
        await until(lambda: processes(marker))
        await process.detach()
        await process.close()
        await until(lambda: not processes(marker))
        await wait_until_shim_releases(process, sandbox_id)

    on(node, scenario)


def test_unread_command_blocks_without_using_resources(node):
    async def scenario(driver, container_id, sandbox_id):
        process = await driver.streams.exec(container_id, ["/bin/sh", "-c", "yes; true"], OUTPUTS)
        await asyncio.sleep(0.3)
        read = 0
        while read < 10_000_000:
            piece = await process.read()
            assert piece is not None
            read += len(piece.data)
        await process.close()
        await until(lambda: not list((node.data_dir / "nodes/m1/containerd/commands").glob("*")))
        await wait_until_shim_releases(process, sandbox_id)

    on(node, scenario)


def test_closing_an_exec_kills_the_command(node):
    async def scenario(driver, container_id, _):
        process = await driver.streams.exec(container_id, ["/bin/sleep", "86413"], OUTPUTS)
        await until(lambda: processes("86413"))
        await process.close()
        await until(lambda: not processes("86413"))

    on(node, scenario)


def test_closing_the_driver_kills_its_commands(node):
    async def scenario(driver, container_id, _):
        async with node.driver() as another:
            await another.streams.exec(container_id, ["/bin/sleep", "86415"], ALL)
            await until(lambda: processes("86415"))
        assert not processes("86415")

    on(node, scenario)


def test_commands_of_a_killed_kubelet_are_killed_after_restart(node):
    async def scenario(driver, container_id, _):
        async with node.driver() as earlier:
            process = await earlier.streams.exec(container_id, ["/bin/sleep", "86417"], ALL)
            await until(lambda: processes("86417"))
            earlier.streams._running.clear()
            await driver.streams.kill_orphaned_execs()
            await until(lambda: not processes("86417"))
            assert await process.wait() == 137

    on(node, scenario)


def test_unread_output_of_a_killed_kubelet_does_not_block_the_shim(node):
    async def scenario(driver, container_id, sandbox_id):
        async with node.driver() as earlier:
            process = await earlier.streams.exec(container_id, ["yes"], OUTPUTS)
            with os.fdopen(os.open(process._fifos.stdout, os.O_WRONLY | os.O_NONBLOCK), "wb") as fifo:
                await until(lambda: not select.select([], [fifo], [], 0)[1], "the FIFO is full")
            earlier.streams._running.clear()
            await driver.streams.kill_orphaned_execs()
            await wait_until_shim_releases(process, sandbox_id)
            await process.remove()

    on(node, scenario)


def test_tty_has_size_echo_and_term_variable(node):
    async def scenario(driver, container_id, _):
        process = await driver.streams.exec(container_id, ["/bin/sh"], TERMINAL)
        await process.resize(123, 45)
        await process.write(b"stty size; echo $TERM; exit 3\n")
        out, _ = await read_output(process)
        assert await process.wait() == 3
        await process.close()
        assert b"45 123\r\n" in out
        assert b"xterm\r\n" in out

    on(node, scenario)


READER = """
(until [ -e /tmp/begun ]; do echo ready; sleep 0.05; done) &
while read line; do touch /tmp/begun; wait; echo got $line; done
echo end
"""


def test_attach_forwards_stdin_to_the_container(node):
    """The container prints until it reads input, which proves that the attach is connected before the write."""

    async def scenario(driver, _, sandbox_id):
        spec = container("talk", "reader", "/bin/sh", "-c", READER, stdin=True, stdin_once=True)
        container_id = await driver.create_container(sandbox_id, spec)
        await driver.start_container(container_id)
        process = await driver.streams.attach(container_id, ALL)
        first_output = (await process.read()).data
        assert b"ready\n".startswith(first_output) or first_output.startswith(b"ready\n")
        await process.write(b"one\n")
        echoed = b""
        while not echoed.endswith(b"got one\n"):  # a stream keeps no boundaries: a line may come in pieces
            echoed += (await process.read()).data
        await process.write(b"two\n")
        await process.close_stdin()
        out, err = await read_output(process)
        assert (out, err) == (b"got two\nend\n", b"")
        assert await process.wait() == 0
        await process.close()

    on(node, scenario)


async def connected(namespace: Path | None, port: int) -> SocketConnection:
    """Connect as soon as the port is listening."""
    while True:
        try:
            return await connect(namespace, ["127.0.0.1", "::1"], port)
        except UnreachableError:
            await asyncio.sleep(0.02)


def test_connection_reaches_a_port_inside_the_pod(node):
    async def scenario(driver, container_id, sandbox_id):
        listener = await driver.streams.exec(
            container_id, ["/bin/sh", "-c", "echo hello from inside | nc -l -p 8099"], OUTPUTS
        )
        namespace = await driver.streams.network_namespace_path(sandbox_id)
        own_namespace = os.readlink("/proc/thread-self/ns/net")
        connection = await connected(namespace, 8099)
        assert os.readlink("/proc/thread-self/ns/net") == own_namespace
        assert await connection.read() == b"hello from inside\n"
        connection.close_write()
        connection.close()
        with pytest.raises(UnreachableError, match="refused"):
            await connect(namespace, ["127.0.0.1"], 8098)
        await listener.close()

    on(node, scenario)
