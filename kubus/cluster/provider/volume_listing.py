"""Prints a line for each of the user's volumes, files and images in a Docker volume, for `contents`."""

import json
import sys
from pathlib import Path

from kubus.cluster.backup import inventory
from kubus.cluster.node_namespaces.user_files import user_paths
from kubus.cluster.provider.layer_copy import is_placeholder
from kubus.cluster.purge.data_files import (
    describe_data,
    has_volume_data,
    loaded_images,
    node_data,
    undeclared_paths,
    unsaved_paths,
)
from kubus.path_checks import find_paths


def list_user_data(data_dir: Path) -> list[str]:
    """Raises OSError."""
    volumes = inventory.format_size_lines(inventory.volume_sizes(data_dir), inventory.claims_by_volume(data_dir))
    of_nodes = [path for node in find_paths(data_dir, "nodes/*/") for path in node_data(data_dir, node.name)]
    files = describe_data(data_dir, dict.fromkeys([*of_nodes, *undeclared_paths(data_dir), *unsaved_paths(data_dir)]))
    lent = _lines_of_lent_paths(data_dir)
    files = [lent.get(line, line) for line in files]
    return [*volumes, *files, *(f"  {name}  (a built or imported image)" for name in loaded_images(data_dir, "*"))]


def _lines_of_lent_paths(data_dir: Path) -> dict[str, str]:
    """Return a replacement for each line that would call a path empty, although only its placeholder is."""
    return {
        line: f"  {root.parent.name}:{path}  (its files are in the node's container)"
        for root in data_dir.glob("nodes/*/rootfs")
        for path in user_paths(root)
        if is_placeholder(Path(f"{root}{path}"))
        for line in inventory.format_size_lines({f"{root.parent.name}:{path}": 0}, {})
    }


def describe_volumes(data_dir: Path) -> str:
    """Return the JSON of `contents.Volumes`. Raises OSError."""
    sizes, claims = inventory.volume_sizes(data_dir), inventory.claims_by_volume(data_dir)
    return json.dumps({"sizes": sizes, "claims": claims, "has_data": has_volume_data(data_dir)})


if __name__ == "__main__":
    text = describe_volumes(Path.cwd()) if "--json" in sys.argv else "\n".join(list_user_data(Path.cwd()))
    sys.stdout.buffer.write(text.encode(errors="backslashreplace"))
