"""The fork server process, which preloads the modules that actors share and forks actors on request.

A forked child starts in milliseconds and shares the memory pages of the preloaded modules. To keep forking safe, the
server has one thread, owns only its socket to the supervisor and blocks only in its selector.

Modules are preloaded while the server is idle. A request for an actor whose module is still on the list waits for that
module, so the child also shares the modules before it. A failed import is repeated by the child, which logs the error.
On macOS, nothing is preloaded, because each child becomes a new interpreter (see `kubus.runtime.process.forking`).

When the supervisor dies, the socket closes and the fork server exits along with its children (see `child`). When the
fork server dies, the supervisor starts a new one.
"""

import contextlib
import gc
import importlib
import itertools
import logging
import os
import selectors
import signal
import socket
import sys
from collections import deque
from collections.abc import Iterable, Mapping
from pathlib import Path

from kubus.runtime.forkserver import child, pid_namespace
from kubus.runtime.forkserver.messages import (
    LENGTH_PREFIX,
    Exited,
    Forked,
    ForkFailed,
    ForkServerRequest,
    InitializeRequest,
    Ping,
    Ready,
    StartActor,
    StartCommand,
    encode_message,
    request_decoder,
)
from kubus.runtime.linux import libc
from kubus.runtime.process import forking
from kubus.runtime.system import node_init

log = logging.getLogger("kubus.warm")


class SupervisorGoneError(Exception):
    """The supervisor closed its end of the socket pair."""


class ForkServer:
    """The fork server, which forks child processes on the supervisor's request and reports their exits."""

    def __init__(self, pair: socket.socket, lifeline: int):
        self._pair = pair
        self._lifeline = lifeline
        self._preload: deque[str] = deque()
        self._waiting: dict[str, list[StartActor]] = {}  # by a module in `_preload`
        self._children: dict[int, StartActor | StartCommand] = {}
        self._selector = selectors.DefaultSelector()
        self._woken, self._waker = os.pipe()

    def run(self) -> None:
        """Serve requests until the supervisor disconnects."""
        os.set_blocking(self._woken, False)
        os.set_blocking(self._waker, False)
        signal.set_wakeup_fd(self._waker, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, _noop_signal_handler)  # a handler must exist for the wakeup to be written
        self._selector.register(self._pair, selectors.EVENT_READ)
        self._selector.register(self._woken, selectors.EVENT_READ)
        try:
            while True:
                self._run_once()
        except SupervisorGoneError, ConnectionError:
            return

    def _run_once(self) -> None:
        ready = {key.fd for key, _ in self._selector.select(0 if self._preload else None)}
        if self._woken in ready:
            os.read(self._woken, 4096)
            self._reap_children()
        if self._pair.fileno() in ready:
            self._handle_message(self._receive_message())
        elif self._preload:
            module = self._preload.popleft()
            _preload_module(module)
            for message in self._waiting.pop(module, ()):
                self._handle_message(message)

    def _receive_message(self) -> ForkServerRequest:
        (length,) = LENGTH_PREFIX.unpack(self._read_exactly(LENGTH_PREFIX.size))
        return request_decoder.decode(self._read_exactly(length))

    def _read_exactly(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            more = self._pair.recv(count - len(data))
            if not more:
                raise SupervisorGoneError
            data += more
        return data

    def _handle_message(self, message: ForkServerRequest) -> None:
        if isinstance(message, Ping):
            self._pair.sendall(encode_message(message))
            return
        if isinstance(message, InitializeRequest):
            sys.path[:] = message.paths
            self._preload.extend(message.preload)
            self._pair.sendall(encode_message(Ready()))
            return
        if isinstance(message, StartActor):
            module = message.target.partition(":")[0]
            if module in self._preload:
                self._waiting.setdefault(module, []).append(message)
                return
            _preload_module("kubus.runtime.actor")
            _preload_module(module)
        try:
            self._fork_child(message)
        except OSError as error:
            self._pair.sendall(encode_message(ForkFailed(message.name, message.incarnation, str(error))))

    def _fork_child(self, message: StartActor | StartCommand) -> None:
        gc.freeze()  # so that garbage collection in a child does not write to shared pages
        node = node_init.open_namespaces(Path(message.init_record)) if message.init_record else None
        try:
            if node is None or node.pid is None:
                parent, pid = os.getpid(), os.fork()
            else:
                parent, pid = 0, pid_namespace.fork_into(node.pid)  # a parent in an outer namespace has the ID 0
            if pid == 0:
                self._release_resources_in_child()
                child.run_child(message, parent, self._lifeline, node)
        finally:
            if node is not None:
                node.close()
        self._children[pid] = message
        self._pair.sendall(encode_message(Forked(message.name, message.incarnation, pid)))

    def _release_resources_in_child(self) -> None:
        """Release the fork server's descriptors and signal handlers in a new child."""
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        self._selector.close()
        self._pair.close()
        os.close(self._woken)
        os.close(self._waker)

    def _reap_children(self) -> None:
        while self._children:
            pid, status = _reap_next_child(self._children)
            if not pid:
                return
            if (message := self._children.pop(pid, None)) is None:
                continue  # an orphan that `pid_namespace.fork_into` adopted
            by_signal = os.WTERMSIG(status) if os.WIFSIGNALED(status) else 0
            code = os.WEXITSTATUS(status) if os.WIFEXITED(status) else -by_signal
            self._pair.sendall(encode_message(Exited(message.name, pid, code, by_signal)))


def _noop_signal_handler(_number: int, _frame: object) -> None:
    """Handle a signal by doing nothing. The main loop learns of the signal through the wakeup file descriptor."""


def _reap_next_child(children: Mapping[int, StartActor | StartCommand]) -> tuple[int, int]:
    """Reap one exited child and return its PID and status. The PID is 0 if no child has exited.

    An actor's process group is killed before the actor is reaped, because its ID could be reused afterwards.
    """
    if not (pid := _find_exited_child(children)):
        return 0, 0
    if isinstance(children.get(pid), StartActor):
        _kill_process_group(pid)
    return os.waitpid(pid, 0)


def _find_exited_child(pids: Iterable[int]) -> int:
    """Return the PID of a child that has exited, or 0, and leave the child unreaped.

    On macOS, waitid also reports a stopped child, and does so each time. Each child is then asked separately.
    """
    options, exits = os.WEXITED | os.WNOHANG | os.WNOWAIT, (os.CLD_EXITED, os.CLD_KILLED, os.CLD_DUMPED)
    if (first := os.waitid(os.P_ALL, 0, options)) is None:
        return 0
    reports = itertools.chain([first], (os.waitid(os.P_PID, pid, options) for pid in pids))
    return next((each.si_pid for each in reports if each and each.si_code in exits), 0)


def _kill_process_group(pid: int) -> None:
    """Kill the processes that an actor left behind, such as a running nft."""
    with contextlib.suppress(ProcessLookupError, PermissionError):  # the process group is empty
        os.killpg(pid, signal.SIGKILL)


def _preload_module(module: str) -> None:
    """Preload a module. A failure is logged here, and again by the child that needs the module."""
    if module in sys.modules or not forking.IS_FORK_SAFE:
        return
    try:
        importlib.import_module(module)
    except Exception:
        log.exception("import of %s failed", module)
    libc.release_free_memory()  # otherwise the children would keep the buffers that the import has freed


def main() -> None:
    """Run the fork server. The arguments are its socket to the supervisor and a pipe that detects supervisor exit."""
    pair = socket.socket(fileno=int(sys.argv[1]))
    lifeline = int(sys.argv[2])
    os.set_inheritable(pair.fileno(), False)
    os.set_inheritable(lifeline, False)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # the supervisor handles signals from the terminal
    gc.disable()
    forking.set_title("kubus: warm-parent")
    ForkServer(pair, lifeline).run()
    os._exit(0)  # skip the exit handlers of preloaded libraries
