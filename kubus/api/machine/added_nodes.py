"""The list of nodes that node pools or `kubus node add` created at run time, and that the config may not contain.

The nodes are stored in DATA/nodes/added.json, so that the next start brings them up again. Running actors check the
file when a request names a node that they do not know.
"""

from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.runtime.config import ConfigError
from kubus.runtime.names import InvalidNameError, parse_node_name
from kubus.runtime.system.files import make_directory, write_if_changed

RECORD = "nodes/added.json"  # relative to the data directory


class AddedNodes:
    """A cached view of the added nodes in a data directory. It reloads the file when the file changes."""

    def __init__(self, data_dir: Path) -> None:
        self._path = Path(data_dir) / RECORD
        self._seen: tuple[int, int, int] | None = None
        self._nodes: dict[str, NodeConfig] = {}

    def all(self) -> dict[str, NodeConfig]:
        """Return the configs of the nodes that were added at run time, by node name."""
        try:
            status = self._path.stat()
        except FileNotFoundError:
            self._nodes, self._seen = {}, None
            return self._nodes
        seen = status.st_mtime_ns, status.st_ino, status.st_size
        if seen != self._seen:
            self._nodes, self._seen = read(self._path.parent.parent), seen
        return self._nodes


def read(data_dir: Path) -> dict[str, NodeConfig]:
    """Return the added nodes by name. Raises ConfigError if the file is corrupt."""
    try:
        nodes = msgspec.json.decode((data_dir / RECORD).read_bytes(), type=dict[str, NodeConfig])
        return {parse_node_name(name): node for name, node in nodes.items()}
    except FileNotFoundError:
        return {}
    except (msgspec.MsgspecError, InvalidNameError) as error:
        raise ConfigError(f"the list of added nodes in {data_dir / RECORD} is corrupt: {error}") from error


def write(data_dir: Path, nodes: dict[str, NodeConfig]) -> None:
    make_directory((data_dir / RECORD).parent)
    write_if_changed(data_dir / RECORD, msgspec.json.format(msgspec.json.encode(nodes), indent=2))


def with_added(config: ClusterConfig, data_dir: Path) -> ClusterConfig:
    """Return the cluster config extended with the nodes added at run time. Nodes in the config take precedence."""
    nodes = {**config.nodes, **{name: node for name, node in read(data_dir).items() if name not in config.nodes}}
    return msgspec.structs.replace(config, nodes=nodes)
