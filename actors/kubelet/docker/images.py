"""The images in a node's Docker daemon, which Kubus shares with the daemon's other users.

Pods can use every image, but Kubus moves or removes only the names that it added. Each such name has a record with the
image's ID. The record lapses when the name is given to another image, for example by `docker build`. Removal is never
forced, so Docker keeps an image that a container uses or that has other names.
"""

import asyncio
import base64
import contextlib
import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec

from kubus.actors.kubelet.docker.engine import LONG_OPERATION_TIMEOUT_S, ConflictError, Engine
from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    Image,
    ImageAuth,
    NotInRuntimeError,
    RuntimeRejectedError,
)
from kubus.node.images import builtin
from kubus.node.images.archive import FIXED_TIMESTAMP, TOOLBOX_IMAGE, ArchiveError
from kubus.node.images.image_names import PAUSE_IMAGE, full_name_of, full_repository_of, is_valid_reference
from kubus.node.images.pull_errors import classify_pull_error
from kubus.runtime.system.files import atomic_write

BUILT_IN_ARCHIVE_BUILDERS = {PAUSE_IMAGE: builtin.build_pause_archive, TOOLBOX_IMAGE: builtin.build_toolbox_archive}


class KubusImageTagRecord(msgspec.Struct, frozen=True):
    """The record of an image name that Kubus added to the daemon."""

    name: str  # the full name, with a tag or a digest; empty if Kubus has moved the name to a newer image
    image_id: str


class DockerImages:
    def __init__(self, engine: Engine, records_dir: Path, archives_dir: Path):
        """Manage a node's images in Docker. `archives_dir` holds the archives of the built-in images."""
        self._engine, self._records_dir, self._archives_dir = engine, records_dir, archives_dir
        self._loading = asyncio.Lock()

    # -- reading

    async def inspect(self, reference: str) -> dict[str, Any] | None:
        try:
            details: dict[str, Any] = await self._engine.request("GET", f"/images/{_quote(reference)}/json")
        except NotInRuntimeError:
            return None
        return details

    async def status(self, reference: str) -> Image | None:
        """Return an image by name or ID. A missing built-in image is loaded, because Docker can prune it."""
        details = await self.inspect(reference)
        if details is None and reference in BUILT_IN_ARCHIVE_BUILDERS:
            details = await self._ensure_built_in_image(reference)
        return None if details is None else parse_image(details)

    async def list(self) -> Sequence[Image]:
        """Return all images. Those that Kubus did not add are pinned, so garbage collection skips them."""
        added = {(record.name, record.image_id) for record in self._read_records()}
        images = []
        for summary in await self._engine.request("GET", "/images/json", timeout_s=LONG_OPERATION_TIMEOUT_S):
            image = parse_image(summary)
            has_added_names = all((name, image.id) in added for name in image.tags or image.digests or ("",))
            was_replaced = not image.tags and ("", image.id) in added
            images.append(replace(image, pinned=not (has_added_names or was_replaced)))
        return images

    async def ids_in_use(self) -> set[str]:
        """Return the images of all containers, including stopped ones and those of Docker's other users."""
        return {each["ImageID"] for each in await self._engine.request("GET", "/containers/json", {"all": 1})}

    def is_tagged_by_kubus(self, name: str, image_id: str) -> bool:
        """Return whether Kubus, and not another user of Docker, tagged the given image with the given name."""
        return KubusImageTagRecord(full_name_of(name), image_id) in self._read_records()

    # -- adding

    async def ensure_built_in_images(self) -> None:
        await asyncio.gather(*map(self._ensure_built_in_image, BUILT_IN_ARCHIVE_BUILDERS))

    async def _ensure_built_in_image(self, name: str) -> dict[str, Any] | None:
        """Load a built-in image into Docker if it is missing, and record that this cluster uses the image."""
        async with self._loading:
            details = await self.inspect(name)
            if details is None:
                try:
                    archive = await asyncio.to_thread(BUILT_IN_ARCHIVE_BUILDERS[name], self._archives_dir)
                except (ArchiveError, OSError) as error:
                    raise RuntimeRejectedError(f"cannot build the image {name}: {error}") from error
                if archive is None:  # the machine has no static busybox
                    return None
                await self._engine.follow_progress("/images/load", {"quiet": 1}, archive)
                details = await self.inspect(name)
            if details is not None and details.get("Created") == FIXED_TIMESTAMP:
                self._write_record(name, details["Id"])
            return details

    async def load(self, archive: Path, image_ids: Mapping[str, Collection[str]]) -> dict[str, str]:
        """Load an archive into Docker, and return each name's image ID. `image_ids` has each name's possible IDs.

        Raises RuntimeRejectedError, and loads nothing, if the archive would overwrite a tag that Kubus did not add.
        """
        replaced, loaded = {}, {}
        for name, possible_ids in image_ids.items():
            current = await self.inspect(name)
            if current is None or self.is_tagged_by_kubus(name, current["Id"]):
                replaced[name] = current["Id"] if current is not None else ""
            elif current["Id"] in possible_ids:
                loaded[name] = current["Id"]
            else:
                raise RuntimeRejectedError(
                    f"Docker has another image named {name}, which Kubus did not create; "
                    "use a different name, or replace the image with `docker load`"
                )
        unnamed = await self._unnamed_image_ids()
        await self._engine.follow_progress("/images/load", {"quiet": 1}, archive)
        for name, previous_id in replaced.items():
            loaded[name] = await self._record_kubus_tag(name, previous_id, unnamed)
        return {name: loaded[name] for name in image_ids}

    async def pull(self, reference: str, auth: ImageAuth | None) -> str:
        """Pull an image and return its ID. Raises ImagePullError or RuntimeUnreachableError.

        If a user's own image already has that tag, the image is pulled by digest, so the user's tag is unchanged.
        """
        name, headers = full_name_of(reference), {"X-Registry-Auth": encode_auth(auth)}
        try:
            current = await self.inspect(name)
            if current is None or "@" in name or self.is_tagged_by_kubus(name, current["Id"]):
                return await self._pull(name, headers)
            described = await self._engine.request(
                "GET", f"/distribution/{_quote(name)}/json", headers=headers, timeout_s=LONG_OPERATION_TIMEOUT_S
            )
            by_digest = f"{full_repository_of(name)}@{described['Descriptor']['digest']}"
            return await self._pull(by_digest, headers)
        except ContainerRuntimeError as error:
            raise classify_pull_error(reference, error) from error

    async def _pull(self, name: str, headers: Mapping[str, str]) -> str:
        before, unnamed = await self.inspect(name), await self._unnamed_image_ids()
        await self._engine.follow_progress("/images/create", {"fromImage": name}, headers=headers)
        if before is not None and not self.is_tagged_by_kubus(name, before["Id"]):
            return str(before["Id"])
        return await self._record_kubus_tag(name, before["Id"] if before is not None else "", unnamed)

    async def _unnamed_image_ids(self) -> set[str]:
        """Return the IDs of the user's own untagged images in Docker, which Kubus must never delete."""
        return {image.id for image in await self.list() if image.pinned and not image.tags}

    async def _record_kubus_tag(self, name: str, previous_id: str, foreign_ids: set[str]) -> str:
        """Record that Kubus added an image tag or moved it to another image, and return the image ID."""
        details = await self.inspect(name)
        if details is None:
            raise RuntimeRejectedError(f"Docker reported success, but has no image named {name}")
        if details["Id"] not in foreign_ids:
            self._write_record(name, details["Id"])
        if previous_id and previous_id != details["Id"]:
            self._write_record("", previous_id)  # the previous image has lost the name, and is removed by its ID
        return str(details["Id"])

    # -- removing

    async def find_removable(self, names: Sequence[str]) -> dict[str, Image]:
        """Return the existing images by name, each with only the tags that `remove` would remove.

        Raises RuntimeRejectedError if Kubus did not add one of the names, or if a container uses one of the images.
        """
        found = {}
        for name in names:
            if (details := await self.inspect(name)) is None:
                continue
            image = parse_image(details)
            if not self.is_tagged_by_kubus(name, image.id):
                raise RuntimeRejectedError(
                    f"Kubus did not add {name} to Docker; remove it with `docker rmi` (--force has no effect on Docker)"
                )
            if image.id in await self.ids_in_use():
                raise RuntimeRejectedError(
                    f"a Docker container uses {name}; delete its Pod or the container first "
                    "(--force has no effect on Docker)"
                )
            found[name] = replace(image, tags=[tag for tag in image.tags if self.is_tagged_by_kubus(tag, image.id)])
        return found

    async def remove(self, image_id: str) -> None:
        """Remove the tags that Kubus gave to an image. Raises ConflictError if a container needs the last tag."""
        for record in self._read_records():
            if record.image_id == image_id:
                await self._remove_name(record)

    async def remove_tag(self, tag: str) -> None:
        """Remove one tag that Kubus gave to an image."""
        for record in self._read_records():
            if record.name == full_name_of(tag):
                await self._remove_name(record)

    async def remove_all(self) -> None:
        """Remove all image tags that Kubus added, except the last tag of an image that a container still uses."""
        for record in sorted(self._read_records(), key=lambda record: not record.name):
            with contextlib.suppress(ConflictError):
                await self._remove_name(record)

    async def _remove_name(self, record: KubusImageTagRecord) -> None:
        details = await self.inspect(record.name or record.image_id)
        if details is not None and details["Id"] == record.image_id and (record.name or not parse_image(details).tags):
            with contextlib.suppress(NotInRuntimeError):
                path = f"/images/{_quote(record.name or record.image_id)}"
                await self._engine.request("DELETE", path, {"noprune": 1}, timeout_s=LONG_OPERATION_TIMEOUT_S)
        self._record_path(record.name, record.image_id).unlink(missing_ok=True)

    # -- records

    def _record_path(self, name: str, image_id: str) -> Path:
        return self._records_dir / f"{hashlib.sha256((name or image_id).encode()).hexdigest()}.json"

    def _write_record(self, name: str, image_id: str) -> None:
        name = name and full_name_of(name)
        try:
            self._records_dir.mkdir(parents=True, exist_ok=True)
            atomic_write(self._record_path(name, image_id), msgspec.json.encode(KubusImageTagRecord(name, image_id)))
        except OSError as error:
            raise RuntimeRejectedError(f"cannot record the image {name or image_id}: {error}") from error

    def _read_records(self) -> Sequence[KubusImageTagRecord]:
        records = []
        for path in self._records_dir.glob("*.json"):
            with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):  # without a record, the image is kept
                records.append(msgspec.json.decode(path.read_bytes(), type=KubusImageTagRecord))
        return records


def parse_image(details: Mapping[str, Any]) -> Image:
    """Convert an image summary or an inspected image. Docker's short names become full names, as in the CRI."""
    tags, digests = (
        tuple(full_name_of(name) for name in details.get(key) or () if is_valid_reference(name))
        for key in ("RepoTags", "RepoDigests")
    )
    user = (details.get("Config") or {}).get("User") or ""
    return Image(details["Id"], tags, digests, details.get("Size", 0), user.partition(":")[0])


def encode_auth(auth: ImageAuth | None) -> str:
    """Return the value of the X-Registry-Auth header."""
    fields = {}
    if auth is not None:
        username, password = auth.username, auth.password
        if auth.auth and not username:  # Docker ignores the combined field
            with contextlib.suppress(ValueError):
                username, _, password = base64.b64decode(auth.auth).decode().partition(":")
        fields = {
            "username": username,
            "password": password,
            "serveraddress": auth.server_address,
            "identitytoken": auth.identity_token,
            "registrytoken": auth.registry_token,
        }
    return base64.urlsafe_b64encode(msgspec.json.encode(fields)).decode()


def _quote(reference: str) -> str:
    return quote(reference, safe="/:@")
