"""A pull that several Pods can share outlives the Pod that has started it."""

import asyncio

import pytest

from kubus.actors.kubelet.images.images import ImagePuller, ImagePullError
from kubus.runtime.clock import SystemClock


class FailingRegistry:
    def __init__(self):
        self.has_begun, self.may_fail, self.pull = asyncio.Event(), asyncio.Event(), None

    async def image_status(self, reference):
        return None

    async def pull_image(self, reference, auth):
        self.pull = asyncio.current_task()
        self.has_begun.set()
        await self.may_fail.wait()
        raise ImagePullError("not found")


def test_its_failure_after_the_deletion_of_that_pod_logs_no_traceback():
    async def scenario():
        reports, driver = [], FailingRegistry()
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: reports.append(context["message"]))
        puller = ImagePuller(driver, lambda *event: None, SystemClock())
        start = asyncio.create_task(puller.ensure({"metadata": {"uid": "1"}}, {"name": "a", "image": "web:404"}, ()))
        await driver.has_begun.wait()
        start.cancel()
        with pytest.raises(asyncio.CancelledError):
            await start
        driver.may_fail.set()
        await asyncio.wait([driver.pull])
        assert isinstance(driver.pull.exception(), ImagePullError)
        assert reports == []

    asyncio.run(scenario())
