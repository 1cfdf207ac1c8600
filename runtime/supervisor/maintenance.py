"""Keeps the supervisor's background work running. Its failure must neither stop the cluster nor go unnoticed."""

import asyncio
import traceback
from collections.abc import Callable, Coroutine
from typing import Any

from kubus.backoff import ExponentialBackoff
from kubus.runtime.problems import set_problem
from kubus.runtime.process.stack_dump import describe_error

FIRST_RETRY_S, MAX_RETRY_S = 1.0, 30.0
RECOVERED_AFTER_S = 10.0  # longer than the interval of the frequent checks, so that a lasting failure stays visible

type Work = Callable[[], Coroutine[Any, Any, None]]


async def keep_running(name: str, work: Work, log: Callable[[str, str], None]) -> None:
    """Run `work` until it returns. After a failure, log it, show it in `kubus status`, and start the work again."""
    summary, backoff = f"the task for {name} has failed, and is retried", ExponentialBackoff(FIRST_RETRY_S, MAX_RETRY_S)
    while True:
        attempt = asyncio.create_task(work(), name=name)  # the problems that the work reports end with this task
        try:
            await asyncio.wait([attempt], timeout=RECOVERED_AFTER_S)
            if not attempt.done():
                set_problem(summary, "")
                backoff.reset()
            return await attempt
        except Exception as error:  # noqa: BLE001 - it is reported below
            log("task failed", f"{name}: {traceback.format_exc()}")
            set_problem(summary, describe_error(_first_cause(error)))
        finally:
            attempt.cancel()
        await asyncio.sleep(backoff.step())


def _first_cause(error: BaseException) -> BaseException:
    return _first_cause(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error
