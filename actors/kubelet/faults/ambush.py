"""Kills a Pod's containers at the moment at which it creates, renames or deletes a file on a persistent volume.

A flush, a compaction and a shutdown each take several such steps, and a store must recover from a crash between any
two. They take a small share of its time, so a crash at a random moment rarely meets one.
"""

import asyncio
import itertools
import os
import re
import struct
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path

from kubus.actors.kubelet.faults import containers
from kubus.actors.kubelet.faults.messages import HoldFaultRequest, KillAtFileChange, PodFacts
from kubus.actors.kubelet.faults.target import Observation, Observer, Target
from kubus.actors.kubelet.messages import UNSUPPORTED
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.volumes.claims import claim_volumes
from kubus.bus import RemoteError
from kubus.path_checks import is_directory
from kubus.runtime.linux import libc

MAX_DIRECTORIES = 256  # of one volume; each takes one of the user's inotify watches, and further ones are not watched
EVENT_HEADER = struct.Struct("iIII")  # of `struct inotify_event`: the watch, the mask, a cookie and the name's length
READ_BYTES = 65_536
VERBS = {libc.IN_CREATE: "created", libc.IN_DELETE: "deleted", libc.IN_MOVED_TO: "renamed a file to"}
SERIAL_NUMBER = re.compile(r"[0-9a-f]{8,}|\d+")


def describe_change(verb: str, path: Path) -> str:
    """Return the same text for the same change of files that differ only in their numbers."""
    return f"{verb} {SERIAL_NUMBER.sub('#', str(path))!r}"


def volumes_of(target: Target) -> dict[str, Path]:
    """Return the directories of the Pod's persistent volumes by name. Raises RemoteError if it has none."""
    target.require_real_node()
    names = claim_volumes(pods.without_unused_volumes(target.pod))
    locations = {name: target.node.files.volume_location(pods.uid(target.pod), name) for name in names}
    if not (found := {name: each.path for name, each in locations.items() if each and is_directory(each.path)}):
        raise RemoteError("this fault needs a persistent volume, and the Pod has none", kind=UNSUPPORTED)
    return found


@asynccontextmanager
async def lie_in_wait(target: Target, effect: KillAtFileChange) -> AsyncIterator[Observer]:
    async def strike() -> Observation:
        while True:
            for change in await watcher.read_changes():
                is_due = change not in effect.spared and (target.is_terminating() or not effect.while_stopping)
                # Once the containers have exited, the changes are those of the Pod's replacement.
                if is_due and (running := target.runtime.running_containers()):
                    stack.enter_context(target.node.starter.hold_back(pods.uid(target.pod)))
                    await containers.kill_all(target, [status.container for status in running])
                    return Observation(f"killed as it {change}", PodFacts(killed_at=change))

    async def observe(request: HoldFaultRequest) -> Observation:
        return striking.result() if striking.done() else Observation("its files are watched")

    with ExitStack() as stack:
        watcher = _Watcher()
        stack.callback(watcher.close)
        for name, directory in volumes_of(target).items():
            await asyncio.to_thread(watcher.add_tree, directory, Path(name))
        striking = asyncio.ensure_future(strike())
        try:
            yield observe
        finally:
            striking.cancel()
            await asyncio.wait([striking])


class _Watcher:
    """Reports the changes of the entries of some trees. The methods raise OSError."""

    def __init__(self) -> None:
        self._descriptor = libc.create_watcher()
        self._directories: dict[int, tuple[Path, Path]] = {}  # the real path and the reported one, by watch

    def close(self) -> None:
        os.close(self._descriptor)

    def add_tree(self, root: Path, name: Path) -> None:
        for directory, _, _ in itertools.islice(os.walk(root), MAX_DIRECTORIES):
            self._add(Path(directory), name / Path(directory).relative_to(root))

    def _add(self, directory: Path, name: Path) -> None:
        with suppress(FileNotFoundError):  # the Pod has removed it again
            self._directories[libc.watch_entries(self._descriptor, directory)] = directory, name

    async def read_changes(self) -> list[str]:
        loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._descriptor, is_readable.set)
        try:
            await is_readable.wait()
        finally:
            loop.remove_reader(self._descriptor)
        return list(self._decode(os.read(self._descriptor, READ_BYTES)))

    def _decode(self, data: bytes) -> Iterator[str]:
        offset = 0
        while offset < len(data):
            watch, mask, _, length = EVENT_HEADER.unpack_from(data, offset)
            offset += EVENT_HEADER.size + length
            entry = os.fsdecode(data[offset - length : offset].rstrip(b"\0"))
            if verb := VERBS.get(mask & ~libc.IN_ISDIR):
                directory, name = self._directories[watch]
                if mask == libc.IN_CREATE | libc.IN_ISDIR:
                    self._add(directory / entry, name / entry)
                yield describe_change(verb, name / entry)
