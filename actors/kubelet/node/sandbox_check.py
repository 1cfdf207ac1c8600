"""Starts and removes one sandbox with a network, to verify that the node can run Pods.

A runtime can report that it is healthy although it rejects every Pod, for example because a kernel module is missing.
The sandbox has no API object. Its UID is fixed, so that a later check finds whatever an interrupted check has left.
"""

import asyncio
import os
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.messages import CheckSandboxReply
from kubus.actors.kubelet.node.node_network import NodeNetwork
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.runtime.runtime import (
    OWNER_ANNOTATION,
    ContainerRuntimeError,
    RuntimeDriver,
    RuntimeRejectedError,
    RuntimeUnreachableError,
    SandboxSpec,
)
from kubus.actors.kubelet.runtime.runtime_specs import TEST_SANDBOX_UID, Resources
from kubus.runtime.offload import run_to_completion

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

NAME = "kubus-sandbox-check"
CPU_SHARES = 1024  # the default weight; with less, a busy machine delays the check by seconds
PERSISTENT_FAILURES = 4  # attempts to set up the node after which an error is reported; they take about a second


class SandboxCheck:
    def __init__(self, driver: RuntimeDriver, pleg: Pleg, owner: str, record: Path, log: FilteringBoundLogger):
        """`record` is the file that remembers a successful check."""
        self._driver, self._pleg, self._record, self._log = driver, pleg, record, log
        self._spec = SandboxSpec(
            pod_name=NAME,
            pod_namespace="kube-system",
            pod_uid=TEST_SANDBOX_UID,
            attempt=0,
            hostname=NAME,
            log_directory="",
            qos_class="Guaranteed",
            pod_resources=Resources(cpu_shares=CPU_SHARES),
            annotations={OWNER_ANNOTATION: owner},
        )
        self._lock = asyncio.Lock()
        self.has_passed = os.path.exists(record)

    async def run_before_ready(self) -> None:
        """Run the check if it is due, unless the node has Pods. Raises ContainerRuntimeError.

        A failure keeps the Node from becoming Ready, which would evict Pods that still work.
        """
        running = {status.sandbox.pod_uid for status in self._pleg.sandboxes() if status.sandbox.ready}
        if not self.has_passed and running <= {TEST_SANDBOX_UID}:
            await self._run()
        elif TEST_SANDBOX_UID in (*self._pleg.uids(), *self._driver.pods_with_cgroups()):
            async with self._lock:
                await self._clean_up_after_failure()

    async def run_on_request(self, network: NodeNetwork, *, force: bool) -> CheckSandboxReply:
        """Run the check if it is due or forced, once the Pod network has been set up."""
        if self.has_passed and not force:
            return CheckSandboxReply()
        if not self._pleg.reachable:
            return CheckSandboxReply(f"container runtime is down: {self._pleg.fault}", is_pending=True)
        if network.fault:
            return CheckSandboxReply(network.fault, is_pending=network.failures < PERSISTENT_FAILURES)
        try:
            await run_to_completion(self._run())  # a caller that disconnects must not leave the sandbox behind
        except ContainerRuntimeError as error:
            return CheckSandboxReply(str(error), is_pending=isinstance(error, RuntimeUnreachableError))
        return CheckSandboxReply()

    async def _run(self) -> None:
        """Run the check and remember its result. Raises ContainerRuntimeError."""
        async with self._lock:
            try:
                await self._remove_sandbox()
                await self._start_sandbox()
                await self._remove_sandbox()
            except RuntimeUnreachableError:
                raise
            except ContainerRuntimeError as error:
                self._remember(has_passed=False)
                await self._clean_up_after_failure()
                raise RuntimeRejectedError(f"a test sandbox failed: {error}") from error
            self._remember(has_passed=True)
            self._log.info("a test sandbox has started")

    async def _start_sandbox(self) -> None:
        status = await self._driver.sandbox_status(await self._driver.run_sandbox(self._spec))
        if not status.sandbox.ready:
            raise RuntimeRejectedError("its pause container exited")
        if not status.ips:
            raise RuntimeRejectedError("the CNI plugins assigned no IP address")

    async def _remove_sandbox(self) -> None:
        for sandbox in (await self._driver.list()).sandboxes:
            if sandbox.pod_uid == TEST_SANDBOX_UID:
                await self._driver.stop_sandbox(sandbox.id)
                await self._driver.remove_sandbox(sandbox.id)
                self._pleg.forget(sandbox.id)
        if TEST_SANDBOX_UID in self._driver.pods_with_cgroups():
            await self._driver.remove_pod(TEST_SANDBOX_UID)

    async def _clean_up_after_failure(self) -> None:
        try:
            await self._remove_sandbox()
        except ContainerRuntimeError as error:  # the next check retries
            self._log.warning("cannot remove the test sandbox", error=str(error))

    def _remember(self, *, has_passed: bool) -> None:
        self.has_passed = has_passed
        try:
            if has_passed:
                self._record.parent.mkdir(parents=True, exist_ok=True)
                self._record.touch()
            else:
                self._record.unlink(missing_ok=True)
        except OSError as error:
            self._log.info("cannot record the result of the test sandbox", error=str(error))
