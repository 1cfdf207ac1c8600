"""The implementation of `kubus image prune` for the nodes of this machine."""

from collections.abc import Callable, Collection, Mapping
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from kubus.api.client import ApiClient
from kubus.containerd import exporter, imported_images
from kubus.containerd.image_store import ImageStore
from kubus.images import image_commands
from kubus.images.image_commands import AnyImageStore, ImageCommandError, add_node_name_to_errors
from kubus.images.prune_plan import WORKLOAD_KINDS, Decision, Selection, decide
from kubus.node.images.image_names import full_repository_of
from kubus.node.images.pull_records import PullRecords
from kubus.node.paths import PULL_RECORDS_DIR
from kubus.runtime.objects import Object

PAGE_SIZE = 500  # as kubectl's
CONTAINER_REASON = "a container uses it"


class _Node(NamedTuple):
    store: AnyImageStore
    needed: Mapping[str, str]


async def list_workloads(api: ApiClient) -> list[Object]:
    """Return the objects that can name an image. Raises ApiError and BusError."""
    objects: list[Object] = []
    for kind, (resource, _) in WORKLOAD_KINDS.items():
        token: str | None = ""
        while token is not None:
            page = await api.list(resource, limit=PAGE_SIZE, continue_token=token)
            objects += [{**item, "kind": kind} for item in page["items"]]
            token = page["metadata"].get("continue") or None
    return objects


async def prune_images(
    data_dir: Path,
    selection: Selection,
    needed: Mapping[str, str],
    report: Callable[[Decision], None],
    *,
    dry_run: bool,
    confirmed: Collection[Decision] | None = None,
) -> list[Decision]:
    """Decide for all nodes, and then report each decision once it is carried out.

    `confirmed` limits the removals. Raises ImageCommandError and OSError.
    """
    async with imported_images.lock_imported_images(data_dir), AsyncExitStack() as stack:
        nodes, plan = await _open_nodes(data_dir, needed, stack), []
        records = {name: PullRecords(data_dir / "nodes" / name / PULL_RECORDS_DIR) for name in nodes}
        for name, node in nodes.items():
            with add_node_name_to_errors(name):
                order, repositories = records[name].import_order(), records[name].repositories_by_id()
                plan += decide(name, await node.store.list(), order, repositories, node.needed, selection)
        found = {full_repository_of(name) for decision in plan for name in decision.names}
        if missing := sorted(set(selection.repositories) - found):
            raise ImageCommandError(f"no node has a built or imported image of {missing[0]}; see `kubus image list`")
        for decision in plan:
            if confirmed is not None and decision not in confirmed and not decision.reason_to_keep:
                report(replace(decision, reason_to_keep="its removal was not confirmed"))
                continue
            if not dry_run and not decision.reason_to_keep:
                await _remove(decision, nodes[decision.node].store)
                records[decision.node].forget_imported_images(decision.names)
            report(decision)
    return plan


async def _open_nodes(data_dir: Path, needed: Mapping[str, str], stack: AsyncExitStack) -> dict[str, _Node]:
    """Add what only a node knows: its containers, which can run an earlier build of a tag, and what digests name."""
    nodes = {}
    for name, docker in image_commands.docker_images_by_node(data_dir).items():
        with add_node_name_to_errors(name):
            nodes[name] = _Node(docker, {**dict.fromkeys(await docker.ids_in_use(), CONTAINER_REASON), **needed})
    for paths in image_commands.find_containerd_nodes(data_dir, allow_docker_only=True):
        call = await stack.enter_async_context(image_commands.connect_to_containerd(paths))
        containers = await image_commands.list_containers(call)
        reasons = {name: CONTAINER_REASON for each in containers for name in (each.image, each.image_id)}
        for reference, reason in needed.items():
            image_id = await exporter.find_image_id(paths.socket, reference) if "@" in reference else ""
            reasons[image_id or reference] = reason
        nodes[paths.node] = _Node(ImageStore(call), reasons)
    return nodes


async def _remove(decision: Decision, store: AnyImageStore) -> None:
    with add_node_name_to_errors(decision.node):
        if decision.has_other_names:
            for name in decision.names:
                await store.remove_tag(name)
        else:
            await store.remove(decision.image.id)
