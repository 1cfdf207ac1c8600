"""The event loop in which a build, which is synchronous, talks to containerd."""

import asyncio
from collections.abc import Coroutine
from typing import Any


class BuildLoop:
    """Runs one coroutine at a time. All share one loop, because gRPC's channels belong to it."""

    def __init__(self) -> None:
        self._runner = asyncio.Runner()

    def close(self) -> None:
        self._runner.close()

    def run[ResultT](self, work: Coroutine[Any, Any, ResultT]) -> ResultT:
        """An interrupt lets `work` clean up before the caller does. asyncio sees to that only for SIGINT."""
        loop = self._runner.get_loop()
        try:
            return self._runner.run(work)
        except KeyboardInterrupt:
            if tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks))
            raise
