"""The values that Secrets no longer have, which a diagnosis must still remove from the logs of Pods.

They are kept only in memory, so that a deleted Secret leaves no copy on a disk.
"""

from collections import deque
from collections.abc import Collection

import orjson

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import DELETED, CacheEvent, Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.objects import ingress
from kubus.runtime.clock import Clock

MAX_BYTES = 4 << 20  # thousands of ordinary Secrets; beyond this, the oldest version is forgotten
# These Secrets are large and change often. They are compressed, so no text quotes them.
_HELM_RELEASE = b'"type":"helm.sh/release.v1"'
_ROUTING_TABLE = f"/registry/secrets/{ingress.KEY}".encode()


class FormerSecrets:
    """Each version of a Secret whose data was replaced or deleted after the time `_complete_since_s`."""

    def __init__(self, cache: WatchCache, secrets: Resource, clock: Clock) -> None:
        self._current, self._clock = cache.for_resource(secrets), clock
        self._versions: deque[Entry] = deque()  # oldest first
        self._size_bytes = 0
        self._complete_since_s = clock.wall()
        cache.observe(secrets, self._on_reload, self._on_change)

    def encode(self, namespaces: Collection[str]) -> bytes:
        """Return the document of FORMER_SECRETS_PATH for some namespaces, or for all if there are none."""
        prefixes = tuple(self._current.prefix + f"{name}/".encode() for name in namespaces) or b""
        secrets = [orjson.Fragment(entry.body) for entry in self._versions if entry.key.startswith(prefixes)]
        return orjson.dumps({"complete_since_s": self._complete_since_s, "secrets": secrets})

    def _on_change(self, event: CacheEvent) -> None:
        if event.kind == DELETED:
            self._keep_unless_current(event.entry, None)
        elif event.previous is not None:
            self._keep_unless_current(event.previous, event.entry)

    def _on_reload(self, entries: list[Entry]) -> None:
        loaded = {entry.key: entry for entry in entries}
        for key, entry in self._current.entries.items():
            self._keep_unless_current(entry, loaded.get(key))
        self._complete_since_s = self._clock.wall()  # the cache may have missed changes

    def _keep_unless_current(self, former: Entry, current: Entry | None) -> None:
        if former.key == _ROUTING_TABLE or _HELM_RELEASE in former.body:
            return
        if current is not None and former.content().get("data") == current.content().get("data"):
            return
        self._versions.append(former)
        self._size_bytes += len(former.body)
        while self._size_bytes > MAX_BYTES:
            self._size_bytes -= len(self._versions.popleft().body)
            self._complete_since_s = self._clock.wall()
