"""A state actor in a process of its own, on a directory that outlives it."""

import contextlib
import dataclasses
import gc
import importlib
import multiprocessing
import os
import signal
import sys
import time

import msgspec

from kubus.actors.state import actor
from kubus.api.config import ClusterConfig, NodeConfig, StateConfig
from kubus.bus import BlockingClient, DeadlineExceeded, Directory, Unavailable
from kubus.cluster.compose import ACTOR_CLASS_BY_ROLE
from kubus.runtime.actor import Setup, run
from kubus.runtime.messages import FailpointRequest, HealthRequest, InspectRequest, StopRequest
from kubus.runtime.process import python_gc
from kubus.runtime.system import disk

NAME = "state@m1"
TARGET = ACTOR_CLASS_BY_ROLE["state"]
START_S = 20.0
REQUEST_TIMEOUT_S = 20.0  # for what takes milliseconds where the disk and the processors have nothing else to do
PATIENCE = 4  # times as long as others do, patient members bear a silent leader


class StateProcess:
    def __init__(self, path, before=lambda: None, name=NAME, names=(NAME,), network=None, is_patient=False, **state):
        self.path = path
        self.name = name
        self.before = before  # called in the new process
        self.is_patient = is_patient
        nodes = [each.partition("@")[2] for each in names]
        config = ClusterConfig(nodes={node: NodeConfig(roles=["state"]) for node in nodes}, state=StateConfig(**state))
        plain = msgspec.to_builtins(config)
        node = name.partition("@")[2]
        settings = {"cluster": plain, "node": plain["nodes"][node]}
        self.setup = Setup(name, "state", node, settings, path, path, list(names), **(network or {}))
        directory = Directory(path, names)
        self.endpoint, self.control, self.events = (
            directory.work(name), directory.control(name), directory.events(name)
        )  # fmt: skip
        self.process = None

    def launch(self):
        """Start without waiting until it serves."""
        importlib.import_module(TARGET.partition(":")[0])  # once, and not in every child
        self.process = multiprocessing.get_context("fork").Process(target=self._live)
        self.process.start()

    def _live(self):
        sys.stdout = sys.stderr = open(self.log_path, "a", buffering=1)  # noqa: SIM115 - for the process's life
        gc.freeze()  # and the rest as for an actor that a warm parent has forked
        python_gc.enable_adaptive_gc()
        if self.is_patient:
            be_patient()
            skip_flushes()
        self.before()
        os._exit(run(TARGET, self.setup))

    def start(self):
        self.launch()
        deadline = time.monotonic() + START_S
        with BlockingClient("cli@test") as client:
            while time.monotonic() < deadline and self.process.is_alive():
                with contextlib.suppress(Unavailable, DeadlineExceeded):
                    if client.request(self.control, HealthRequest(), timeout_s=1.0).state == "serving":
                        return self
        raise AssertionError(f"it does not serve:\n{self.log}")

    @property
    def log(self):
        return self.log_path.read_text()

    @property
    def log_path(self):
        return self.path / ("log" if self.name == NAME else f"log-{self.name}")

    def send_request(self, request, sender="apiserver@m1", timeout_s=REQUEST_TIMEOUT_S):
        with BlockingClient(sender) as client:
            return client.request(self.endpoint, request, timeout_s=timeout_s)

    def send_requests(self, requests):
        """Send requests one after another over one connection."""
        with BlockingClient("apiserver@m1") as client:
            for request in requests:
                client.request(self.endpoint, request, timeout_s=REQUEST_TIMEOUT_S)

    def inspect(self):
        with BlockingClient("cli@test") as client:
            return client.request(self.control, InspectRequest()).state

    def arm(self, failpoint, action="crash", skip=0):
        with BlockingClient("cli@test") as client:
            client.request(self.control, FailpointRequest(failpoint, action, skip))

    def kill(self):
        if self.process.is_alive():
            os.kill(self.process.pid, signal.SIGKILL)
        self.process.join()

    def pause(self):
        os.kill(self.process.pid, signal.SIGSTOP)

    def resume(self):
        os.kill(self.process.pid, signal.SIGCONT)

    def stop(self):
        """End in good order; return the exit status."""
        if self.process is not None and self.process.is_alive():
            with BlockingClient("cli@test") as client, contextlib.suppress(Unavailable):
                client.request(self.control, StopRequest())
        if self.process is not None:
            self.process.join(15)
            return self.process.exitcode
        return None


def be_patient():
    """Let this process follow a leader that a busy machine keeps from speaking, where a test counts on the one it has
    found. The first election begins as soon as ever, and so does one after a leader's death."""
    make_node = actor.StateActor._create_raft_node

    def made(self, recovered):
        node = make_node(self, recovered)
        node.timing = dataclasses.replace(node.timing, election=PATIENCE * node.timing.election)
        return node

    actor.StateActor._create_raft_node = made


def skip_flushes():
    """Keep this process from waiting for a device that other tests keep busy.

    A leader gives up its leadership if one write takes a second. A killed process loses nothing from the page cache,
    so only a test of power loss needs the flush, and those tests use a simulated disk.
    """
    disk.sync_data = lambda descriptor: None
    disk.DirectoryDisk.sync_directory = lambda self: None
