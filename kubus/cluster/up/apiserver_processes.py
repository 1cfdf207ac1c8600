"""Chooses the number of API server processes for a config that does not set `apiserver.processes`.

The result becomes part of the recorded config, so that all commands and actors agree on the processes.
"""

import msgspec

from kubus.api.addresses import bus_endpoints, nodes_of_role
from kubus.api.config import ClusterConfig

NODES_PER_PROCESS = 500  # each process caches all objects, which a smaller cluster should not pay for
CORES_PER_PROCESS = 3  # the datastore, controllers and kubelets need about two cores to keep one process busy
MAX_DEFAULT_PROCESSES = 4  # with more, the datastore's single core limits the cluster


def with_default_processes(config: ClusterConfig, nodes: int, cores: int) -> ClusterConfig:
    """Return the config with as many API server processes as suit this number of nodes and of usable CPU cores."""
    if bus_endpoints(config):  # only the first process of an API server accepts bus connections over TCP
        return config
    useful = min(1 + nodes // NODES_PER_PROCESS, 1 + (cores - 1) // CORES_PER_PROCESS, MAX_DEFAULT_PROCESSES)
    processes = max(1, useful // max(1, len(nodes_of_role(config, "apiserver"))))
    return msgspec.structs.replace(config, apiserver=msgspec.structs.replace(config.apiserver, processes=processes))
