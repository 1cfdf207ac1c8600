"""Lets tasks that bind a Pod's claims wait for changes to specific API objects."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager


class ChangeNotifier:
    def __init__(self) -> None:
        self._waiting: dict[tuple[str, str], dict[asyncio.Event, None]] = {}
        self.count = 0  # number of waiting tasks

    def notify(self, resource: str, key: str) -> None:
        """Wake the tasks that are waiting for this object to change."""
        for event in self._waiting.get((resource, key), ()):
            event.set()

    @contextmanager
    def subscribe(self, *names: tuple[str, str]) -> Iterator[asyncio.Event]:
        """Yield an asyncio.Event that is set when any of the (resource, key) objects changes."""
        changed = asyncio.Event()
        for name in names:
            self._waiting.setdefault(name, {})[changed] = None
        self.count += 1
        try:
            yield changed
        finally:
            self.count -= 1
            for name in names:
                self._waiting[name].pop(changed, None)
                if not self._waiting[name]:
                    del self._waiting[name]
