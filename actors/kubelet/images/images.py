"""Image pulls for containers, according to imagePullPolicy.

Concurrent anonymous pulls of the same reference are shared. A failed pull is retried after 10 s, and the delay doubles
up to 5 minutes.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, Image, ImageAuth, ImagePullError, RuntimeDriver
from kubus.api.objects.container_defaults import default_pull_policy
from kubus.node.images.image_names import (
    LOCAL_REGISTRY,
    is_valid_reference,
    with_default_tag,
)
from kubus.node.images.pull_records import PullRecords
from kubus.runtime.clock import Clock
from kubus.runtime.offload import result_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

ERR_IMAGE_PULL_DISPLAY_S = 2.0  # how long the status shows ErrImagePull before ImagePullBackOff
RETRY_DELAY_S = 10.0  # the retry delay for errors that need a user to import the image or fix its name
MAX_PARALLEL_PULLS = 4  # more concurrent pulls would only compete for bandwidth


class ImageNotReadyError(Exception):
    """An error for an unavailable image, with a container status `reason` and a wall-clock retry time."""

    def __init__(self, reason: str, message: str, retry_s: float):
        super().__init__(message)
        self.reason, self.message, self.retry_s = reason, message, retry_s


class ImagePuller:
    def __init__(
        self,
        driver: RuntimeDriver,
        record_event: RecordEvent,
        clock: Clock,
        records: PullRecords | None = None,
        *,
        is_simulated: bool = False,
        on_missing: Callable[[], None] = lambda: None,
    ):
        """Create the image puller. If `records` is None, Pods can use any cached image without pull credentials.

        `on_missing` lets the Node report its current images, with which a diagnosis compares the missing one.
        """
        self._driver, self._record_event, self._clock, self._records = driver, record_event, clock, records
        self._is_simulated, self._on_missing = is_simulated, on_missing
        self._backoff = Backoff()
        self._failures: dict[str, tuple[float, str]] = {}  # key -> wall time and message of the last failure
        self._pulling: dict[str, asyncio.Task[str]] = {}
        self._slots = asyncio.Semaphore(MAX_PARALLEL_PULLS)

    async def ensure(self, pod: Pod, container: Container, auths: Sequence[ImageAuth]) -> Image:
        """Return a container's image, pulling it if required. Raises ImageNotReadyError or ContainerRuntimeError."""
        reference, name = with_default_tag(container.get("image", "")), container.get("name", "")
        policy = pull_policy(container)
        if not is_valid_reference(reference):
            raise self._invalid_name_error(pod, container, "invalid reference format")
        try:
            image = await self._driver.image_status(reference)
        except ImagePullError as error:
            raise self._invalid_name_error(pod, container, str(error)) from error
        if image is not None:
            await self._driver.unpack_image(image.id)
        if image is not None and policy == "Always" and not reference.startswith(LOCAL_REGISTRY):
            image = None
        if image is not None and self._can_use_cached_image(reference, image, auths):
            message = f'Container image "{container["image"]}" already present on machine'
            self._record_pulled(pod, message, name)
            return image
        if policy == "Never":
            problem = "is not present with pull policy of Never"
            if image is not None:
                problem = (
                    "is present with pull policy of Never but does not have the proper credentials to access the image"
                )
            message = f'Container image "{container["image"]}" {problem}'
            self._record_event(pod, "Warning", "ErrImageNeverPull", message, name)
            self._on_missing()
            raise ImageNotReadyError("ErrImageNeverPull", message, self._clock.wall() + RETRY_DELAY_S)
        image_id = await self._pull(pod, container, reference, auths)
        image = await self._driver.image_status(reference)
        if image is not None and image.id != image_id:  # on Docker, the name stays with a user's own image
            image = await self._driver.image_status(image_id)
        if image is None:
            raise ContainerRuntimeError(f"image {reference} is missing from the runtime after a successful pull")
        return image

    def _can_use_cached_image(self, reference: str, image: Image, auths: Sequence[ImageAuth]) -> bool:
        if self._records is None or reference.startswith(LOCAL_REGISTRY):
            return True
        return self._records.can_use_cached_image(reference, image.id, auths)

    def _invalid_name_error(self, pod: Pod, container: Container, reason: str) -> ImageNotReadyError:
        image_name = container.get("image", "")
        message = (
            f'Failed to apply default image tag "{image_name}": couldn\'t parse image name "{image_name}": {reason}'
        )
        self._record_event(pod, "Warning", "InspectFailed", message, container.get("name", ""))
        return ImageNotReadyError("InvalidImageName", message, self._clock.wall() + RETRY_DELAY_S)

    async def _pull(self, pod: Pod, container: Container, reference: str, auths: Sequence[ImageAuth]) -> str:
        image_name, name = container["image"], container.get("name", "")
        key = f"{pods.uid(pod)}/{reference}"
        failed_s, reason = self._failures.get(key, (0.0, ""))
        due_s = self._backoff.next_retry_time_s(key, failed_s, self._clock.wall())
        if due_s > self._clock.wall():
            message = f'Back-off pulling image "{image_name}"'
            self._record_event(pod, "Normal", "BackOff", message, name)
            raise ImageNotReadyError("ImagePullBackOff", f"{message}: ErrImagePull: {reason}", due_s)
        self._record_event(pod, "Normal", "Pulling", f'Pulling image "{image_name}"', name)
        if not self._is_simulated:
            self._on_missing()
        begin = self._clock.monotonic()
        try:
            image_id = await self._pull_or_join_running_pull(reference, auths)
        except ImagePullError as error:
            raise self._record_pull_failure(pod, key, container, str(error)) from error
        self._backoff.forget(key)
        self._failures.pop(key, None)
        took_s = self._clock.monotonic() - begin
        self._record_pulled(pod, f'Successfully pulled image "{image_name}" in {took_s:.3f}s', name)
        return image_id

    def _record_pulled(self, pod: Pod, message: str, container: str) -> None:
        note = " (simulated: the image was not checked, and no process runs)" if self._is_simulated else ""
        self._record_event(pod, "Normal", "Pulled", message + note, container)

    def _record_pull_failure(self, pod: Pod, key: str, container: Container, reason: str) -> ImageNotReadyError:
        name = container.get("name", "")
        now_s = self._clock.wall()
        self._backoff.record_retry(key, now_s, now_s)
        self._failures[key] = (now_s, reason)
        self._record_event(pod, "Warning", "Failed", f'Failed to pull image "{container["image"]}": {reason}', name)
        return ImageNotReadyError("ErrImagePull", reason, now_s + ERR_IMAGE_PULL_DISPLAY_S)

    async def _pull_or_join_running_pull(self, reference: str, auths: Sequence[ImageAuth]) -> str:
        """Pull an image. Concurrent pulls of one image without credentials share a task that outlives its callers."""
        if self._is_simulated:  # the pull takes no time
            await asyncio.sleep(0)  # or all containers of a Pod would start in one event loop iteration
            return await self._pull_with_credentials(reference, None)
        if auths:
            return await self._pull_trying_all_credentials(reference, auths)
        task = self._pulling.get(reference)
        if task is None:
            task = self._pulling[reference] = asyncio.ensure_future(self._pull_trying_all_credentials(reference, ()))
            task.add_done_callback(lambda done: self._on_pull_done(reference, done))
        return await result_of(task)

    def _on_pull_done(self, reference: str, task: asyncio.Task[str]) -> None:
        self._pulling.pop(reference, None)
        if not task.cancelled():
            task.exception()  # marks the exception as retrieved, in case all waiters were cancelled

    async def _pull_trying_all_credentials(self, reference: str, auths: Sequence[ImageAuth]) -> str:
        """Pull an image, trying each registry credential in order. If all fail, raise the last error."""
        with self._records.record_pull_intent(reference) if self._records else contextlib.nullcontext():
            async with self._slots:
                for auth in auths[:-1]:
                    try:
                        return await self._pull_with_credentials(reference, auth)
                    except ImagePullError:
                        continue
                return await self._pull_with_credentials(reference, auths[-1] if auths else None)

    async def _pull_with_credentials(self, reference: str, auth: ImageAuth | None) -> str:
        image_id = await self._driver.pull_image(reference, auth)
        if self._records is not None:
            self._records.record_pull(reference, image_id, auth, self._clock.wall())
        return image_id

    def forget(self, uid: str) -> None:
        self._backoff.forget_with_prefix(f"{uid}/")
        for key in [key for key in self._failures if key.startswith(f"{uid}/")]:
            del self._failures[key]


def pull_policy(container: Container) -> str:
    """Return the imagePullPolicy, which static Pods and image volumes may omit."""
    return container.get("imagePullPolicy") or default_pull_policy(container.get("image", ""))
