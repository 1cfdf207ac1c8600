"""Records of the credentials that each image was pulled with, which protect cached private images (KEP-2535).

An image that was pulled anonymously is available to all Pods. An image that was pulled with a Secret is available to
Pods with that Secret or identical credentials, and other Pods must pull it again. Preloaded images, such as those from
`kubus image import`, are available to all Pods unless the policy requires verification.

As in the upstream kubelet, each record is a file. `pulling/` marks pulls in progress, so that a crash cannot expose a
private image. `pulled/` stores credential hashes, and `loaded/` lists imported images. Together
they also show which images can be pulled again.
"""

import contextlib
import hashlib
import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from kubus.api.machine.state_inventory import ImageOrigin, image_origin
from kubus.api.meta import rfc3339
from kubus.node.errors import ImagePullError
from kubus.node.images.image_names import full_name_of, full_repository_of, matches_allowlist
from kubus.node.records import Image, ImageAuth
from kubus.path_checks import find_paths, is_directory, path_exists
from kubus.runtime.system.files import atomic_write

API_VERSION = "kubelet.config.k8s.io/v1beta1"
MAX_SECRETS_PER_IMAGE = 100  # Secrets recorded per image; Pods with further Secrets pull every time
MAX_IDS_PER_NAME = 1000  # earlier builds of a name are pruned only together with all repositories
UNKNOWN_ORDER = 0  # of inherited images, which count as equally old

VerificationPolicyName = Literal[
    "NeverVerifyPreloadedImages", "NeverVerify", "NeverVerifyAllowlistedImages", "AlwaysVerify"
]


@dataclass(frozen=True, slots=True)
class VerificationPolicy:
    """The policy that determines which cached images require credential verification."""

    policy: VerificationPolicyName = "NeverVerifyPreloadedImages"
    allowlist: Sequence[str] = ()  # exempt repositories for NeverVerifyAllowlistedImages

    def requires_verification(self, reference: str, pulled_by_kubelet: bool) -> bool:
        if self.policy == "NeverVerifyPreloadedImages":
            return pulled_by_kubelet
        if self.policy == "NeverVerifyAllowlistedImages":
            return not matches_allowlist(reference, self.allowlist)
        return self.policy == "AlwaysVerify"


class PullRecords:
    def __init__(self, folder: Path, verification: VerificationPolicy = VerificationPolicy()):
        """Keep the image pull records in `folder`, which is DATA/nodes/NODE/image_manager."""
        self._pulling, self._pulled, self._loaded = folder / "pulling", folder / "pulled", folder / "loaded"
        self._verification = verification
        self._in_flight: Counter[str] = Counter()  # pulls by reference

    @property
    def data_dir(self) -> Path:
        return self._pulled.parents[3]

    def can_use_cached_image(self, reference: str, image_id: str, auths: Iterable[ImageAuth]) -> bool:
        """Return whether a Pod with these credentials can use a cached image without pulling it."""
        record = _read_record(_record_path(self._pulled, image_id))
        loaded = path_exists(_record_path(self._loaded, full_name_of(reference)))
        is_pulled = not loaded and (record is not None or path_exists(_record_path(self._pulling, reference)))
        if not self._verification.requires_verification(reference, is_pulled):
            return True
        known = (record or {}).get("credentialMapping", {}).get(full_repository_of(reference), {})
        if known.get("nodePodsAccessible"):
            return True
        for auth in auths:
            if auth.secret and any(
                _is_same_secret(_pull_secret_record(auth), recorded)
                for recorded in known.get("kubernetesSecrets") or ()
            ):
                self._add_credentials(reference, image_id, auth)
                return True
        return False

    @contextlib.contextmanager
    def record_pull_intent(self, reference: str) -> Iterator[None]:
        """Record on disk that an image pull has begun, so that after a crash the image is not treated as preloaded."""
        intent = _record_path(self._pulling, reference)
        _write_record(intent, {"kind": "ImagePullIntent", "image": reference})
        self._in_flight[reference] += 1
        is_known = False
        try:
            yield
            is_known = True
        except ImagePullError:
            is_known = True
            raise
        finally:
            self._in_flight[reference] -= 1
            if not self._in_flight[reference]:
                del self._in_flight[reference]
                if is_known:
                    intent.unlink(missing_ok=True)

    def record_pull(self, reference: str, image_id: str, auth: ImageAuth | None, now_s: float) -> None:
        """Record a successful pull and its credentials, if any."""
        self._add_credentials(reference, image_id, auth, now_s)
        self.forget_imported_images([reference])

    def record_imported_images(
        self, references: Iterable[str], order: int | None = None, image_ids: Mapping[str, str] | None = None
    ) -> None:
        """Record that images were imported from an archive, so that they count as preloaded rather than pulled.

        By default they become the newest in `import_order`, whatever the clock says. `image_ids` has their IDs by
        reference, which `repositories_by_id` remembers after a later import has taken the name.
        """
        if order is None:
            order = max(self.import_order().values(), default=UNKNOWN_ORDER) + 1
        for reference in references:
            path = _record_path(self._loaded, full_name_of(reference))
            ids = dict.fromkeys(
                [*([image_ids[reference]] if image_ids else []), *(_read_record(path) or {}).get("ids", ())]
            )
            _write_record(path, {"image": reference, "order": order, "ids": list(ids)[:MAX_IDS_PER_NAME]})

    def repositories_by_id(self) -> dict[str, str]:
        """Return the repository into which each image was imported, as far as that is known."""
        records = (_read_record(path) or {} for path in self._loaded.glob("sha256-" + "?" * 64))
        return {image_id: full_repository_of(each["image"]) for each in records for image_id in each.get("ids", ())}

    def forget_imported_images(self, references: Iterable[str]) -> None:
        for reference in references:
            _record_path(self._loaded, full_name_of(reference)).unlink(missing_ok=True)

    def import_order(self) -> dict[str, int]:
        """Return the full names of the imported images, each with a number that is higher for a later import."""
        orders = {}
        for path in find_paths(self._loaded, "sha256-" + "?" * 64):
            with contextlib.suppress(FileNotFoundError):
                if (record := _read_record(path) or {}).get("image"):  # up to release 0.8.0, it had no order
                    orders[full_name_of(record["image"])] = record.get("order", path.stat().st_mtime_ns)
        return orders

    def imported_image_names(self) -> set[str]:
        """Return the full names of the images that were imported. Some may have been removed since."""
        return set(self.import_order())

    def was_imported_after(self, reference: str, time_ns: int) -> bool:
        record = _record_path(self._loaded, full_name_of(reference))
        return path_exists(record) and record.stat().st_mtime_ns > time_ns

    def origin_of(self, name: str, image_id: str) -> ImageOrigin:
        """Return how the image with this tag or digest got onto the node.

        The records of imports are not enough: an import has none while it runs, or if another tool made it.
        """
        repositories = (_read_record(_record_path(self._pulled, image_id)) or {}).get("credentialMapping", {})
        was_imported = path_exists(_record_path(self._loaded, full_name_of(name)))
        return image_origin(name, has_pull_record=full_repository_of(name) in repositories and not was_imported)

    def is_irreplaceable(self, image: Image) -> bool:
        """Return whether an image has a name that cannot be recreated. One that was replaced has no name left."""
        return not all(self.origin_of(name, image.id).is_recreatable for name in (*image.tags, *image.digests))

    def delete_imported_image_records(self) -> None:
        for path in self._loaded.glob("*"):
            path.unlink(missing_ok=True)

    def prune(self, image_ids: Collection[str], before_s: float) -> None:
        """Delete the records of images that are not in `image_ids`, unless they were written after `before_s`."""
        for path in self._pulled.glob("*") if is_directory(self._pulled) else ():
            record = _read_record(path)
            if record is None or (record["imageRef"] not in image_ids and path.stat().st_mtime < before_s):
                path.unlink(missing_ok=True)

    def _add_credentials(
        self, reference: str, image_id: str, auth: ImageAuth | None, now_s: float | None = None
    ) -> None:
        path, name = _record_path(self._pulled, image_id), full_repository_of(reference)
        record = _read_record(path) or {"kind": "ImagePulledRecord", "imageRef": image_id, "credentialMapping": {}}
        before = record["credentialMapping"].get(name)
        after = _pull_record_with_credentials(before or {}, auth)
        if after == before:
            return
        record["credentialMapping"][name] = after
        if now_s is not None:
            record["lastUpdatedTime"] = rfc3339(now_s)
        _write_record(path, record)


def _pull_record_with_credentials(known: Mapping[str, Any], auth: ImageAuth | None) -> dict[str, Any]:
    if known.get("nodePodsAccessible") or auth is None:
        return {"nodePodsAccessible": True}
    new = _pull_secret_record(auth)
    others = [recorded for recorded in known.get("kubernetesSecrets") or () if recorded["uid"] != new["uid"]]
    if len(others) == len(known.get("kubernetesSecrets") or ()) >= MAX_SECRETS_PER_IMAGE:
        return dict(known)
    return {"kubernetesSecrets": sorted([*others, new], key=lambda recorded: str(recorded["uid"]))}


def _is_same_secret(secret: Mapping[str, str], recorded: Mapping[str, str]) -> bool:
    """Return whether two records of image pull Secrets have equal credentials or refer to the same Secret."""
    return any(secret[field] and secret[field] == recorded[field] for field in ("credentialHash", "uid"))


def _pull_secret_record(auth: ImageAuth) -> dict[str, str]:
    uid, _, rest = auth.secret.partition("/")
    namespace, _, name = rest.partition("/")
    credentials = (auth.username, auth.password, auth.auth, auth.identity_token, auth.registry_token)
    hashed = hashlib.sha256(json.dumps(credentials).encode()).hexdigest()
    return {"uid": uid, "namespace": namespace, "name": name, "credentialHash": hashed}


def _record_path(folder: Path, name: str) -> Path:
    return folder / f"sha256-{hashlib.sha256(name.encode()).hexdigest()}"


def _read_record(path: Path) -> dict[str, Any] | None:
    """Read an image's pull record, or return None if it is missing. A corrupt record lets no Pod reuse the image."""
    try:
        record = json.loads(path.read_bytes())
    except FileNotFoundError:
        return None
    except ValueError:
        record = {}
    is_valid = isinstance(record, dict) and isinstance(record.get("credentialMapping", {}), dict)
    return {"imageRef": "", "credentialMapping": {}} | (record if is_valid else {})


def _write_record(path: Path, record: Mapping[str, Any]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    atomic_write(path, json.dumps({"apiVersion": API_VERSION, **record}), 0o600)
