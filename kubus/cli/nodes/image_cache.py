"""`kubus image cache`: list, empty and limit the cache of pulled images."""

import os
import re
import shlex
import time
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus.cli.shared_options import data_dir_option, echo, echo_data, exit_on_error, fail, format_table
from kubus.cluster import exits
from kubus.path_checks import path_exists

if TYPE_CHECKING:
    from kubus.containerd.image_cache.store import BlobStore

# A quantity of Kubernetes, or a size as `list` prints it
SIZE_PATTERN = re.compile(r"0|[0-9]{1,15}(\.[0-9]{1,15})? ?(k|Ki|[MGT]i?)B?")


@click.group("cache")
def cache() -> None:
    """Manage the cache of pulled images that your clusters share.

    Selecting a cluster matters only if the cluster's nodes are Docker containers, because such nodes keep their cache
    in a Docker volume.
    """


@cache.command("list")
@data_dir_option
def list_images(data_dir: Path) -> None:
    """List the cached images, and the size and limit of the cache.

    If several images share a layer, its size counts towards the image that used the layer last.
    """
    from kubus.cluster.backup.inventory import format_size

    sizes, last_uses = Counter[str](), dict[str, str]()
    with exit_on_error(OSError):
        store = _open_store()
        for entry in store.entries():
            image = entry.image() or "<unknown>"
            sizes[image] += entry.size_bytes
            last_uses[image] = time.strftime("%Y-%m-%d %H:%M", time.localtime(entry.used_s))
        if rows := [(image, format_size(sizes[image]), last_uses[image]) for image in sorted(sizes)]:
            echo_data("\n".join(format_table([("IMAGE", "SIZE", "LAST USED"), *rows])))
        _print_usage(store)


@cache.command("clear")
@data_dir_option
def clear(data_dir: Path) -> None:
    """Empty the cache. Nodes keep their images, and running pulls continue."""
    from kubus.cluster.backup.inventory import format_size

    with exit_on_error(OSError):
        store = _open_store(for_change=True)
        echo_data(f"Removed {format_size(store.shrink_to(0))} from {store.directory.parent}.")


@cache.command("limit")
@click.argument("size")
@data_dir_option
def limit(size: str, data_dir: Path) -> None:
    """Set the size limit of the cache, also for running clusters.

    SIZE has a unit, as in 20G or 500Mi. The least recently used layers are removed first. A SIZE of 0 empties the cache
    and switches it off.
    """
    from kubus.api.quantity import parse_quantity

    if not SIZE_PATTERN.fullmatch(size):
        fail(f"{size!r} is not a size; use 0, or a positive number with a unit such as M, G or Gi", exits.USAGE)
    with exit_on_error(OSError):
        store = _open_store(for_change=True)
        store.set_limit(int(parse_quantity(size.replace(" ", "").removesuffix("B"))))
        _print_usage(store)


def describe_kept_cache(data_dir: Path) -> str:
    """Return the notice of a purge, or "" if the cluster's cache is empty."""
    from kubus.cluster.backup.inventory import format_size
    from kubus.containerd.image_cache.store import BlobStore
    from kubus.node.images.cache_location import VARIABLE, cache_directory

    try:
        if (directory := _cache_of_cluster(data_dir)) is None or not (size_bytes := BlobStore(directory).size_bytes()):
            return ""
    except OSError as error:
        return f"The image cache stays, and cannot be listed: {error}"
    owner, condition = "all your clusters", ""
    if directory != cache_directory():
        owner, condition = "this cluster", f"With {VARIABLE}={shlex.quote(str(directory.parent))}, "
    return (
        f"The image cache of {owner} stays in {directory.parent} ({format_size(size_bytes)}). "
        f"{condition}`kubus image cache clear` empties it."
    )


def _cache_of_cluster(data_dir: Path) -> Path | None:
    """Kubus 0.9 did not record a node's cache, so the shell's is assumed for its clusters. Raises OSError."""
    from kubus.containerd.paths import containerd_paths
    from kubus.node.images.cache_location import cache_directory

    nodes = [containerd_paths(data_dir, path.parent.name) for path in data_dir.glob("nodes/*/containerd")]
    if not (records := [node.image_cache_record for node in nodes if path_exists(node.image_cache_record)]):
        return cache_directory() if nodes else None
    recorded = max(records, key=os.path.getmtime).read_bytes()
    return Path(os.fsdecode(recorded)) if recorded else None


def refuse_empty_variable() -> None:
    """Exit if a script meant to name its own cache, and would change the default one instead."""
    from kubus.node.images.cache_location import VARIABLE

    if os.environ.get(VARIABLE) == "":
        fail(f"${VARIABLE} is empty; to change the default cache, unset it", exits.USAGE)


def _open_store(*, for_change: bool = False) -> BlobStore:
    from kubus.containerd.image_cache.store import BlobStore
    from kubus.node.images import cache_location

    if for_change:
        refuse_empty_variable()
    with exit_on_error(ValueError):
        cache_location.check_variable()
    if (directory := cache_location.cache_directory()) is None:
        fail(f"the image cache is switched off; unset ${cache_location.VARIABLE}, or set it to the cache's directory")
    cache_location.create_private_directory(directory)
    return BlobStore(directory)


def _print_usage(store: BlobStore) -> None:
    from kubus.cluster.backup.inventory import format_size
    from kubus.containerd.image_cache.store import RESERVED_BYTES

    if limit_bytes := store.limit_bytes(warn=echo):
        echo_data(f"{format_size(store.size_bytes())} of {format_size(limit_bytes)} used in {store.directory.parent}.")
        if (capacity_bytes := store.capacity_bytes()) < limit_bytes:
            reserve = f"{RESERVED_BYTES >> 30} GiB"
            echo(
                f"The cache can hold only {format_size(capacity_bytes)}, because it leaves {reserve} of its disk free."
            )
    else:
        echo("The image cache is switched off. `kubus image cache limit 10G` switches it on.")
