"""The record of an injected fault."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass


@dataclass
class Strike:
    """A fault that has begun. It has struck its victims only if it has had an effect, as a failpoint may not."""

    began_s: float
    duration_s: float  # as planned
    victims: Sequence[str] = ()
    has_effect: Callable[[], bool] = lambda: True
    ended_s: float = math.inf
    text: str = ""

    @property
    def struck(self) -> Sequence[str]:
        return self.victims if self.has_effect() else ()

    def end(self, now_s: float) -> None:
        """Keep the effects of later faults from counting for this one."""
        self.ended_s, self.victims = now_s, self.struck
