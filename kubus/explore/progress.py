"""Describes how far an exploration is, and when it will end."""

import math
from dataclasses import dataclass


@dataclass
class Phase:
    """A part of an exploration, which consists of similar tasks."""

    name: str
    began: float
    total: int = 0  # 0 if the number of tasks is unknown
    task_s: float = 0.0  # the expected time between two finished tasks, until the first ones have finished
    deadline: float = math.inf  # after which no further task starts
    done: int = 0

    def describe(self, now: float) -> str:
        if not self.total:
            return self.name
        # The expectation counts as one more task, because all jobs finish their first task at about the same time.
        task_s = (now - self.began + self.task_s) / (self.done + 1) if self.done else self.task_s
        remaining_s = min((self.total - self.done) * task_s, max(self.deadline - now, task_s))
        return f"{self.name}, {self.done} of {self.total} done, about {format_duration(remaining_s)} left"


def format_duration(seconds: float) -> str:
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"
