"""Inside `kubus run` and `pytest --kubus`, kind's commands address the temporary cluster.

A script that was written for kind has its own name for the cluster, so every name selects the temporary one. The
exception is a cluster that the suite has created itself. The user's other clusters cannot be selected at all.
"""

import os
from pathlib import Path

from kubus.api.machine.state_inventory import KIND_CREATOR
from kubus.kind import SUITE_VARIABLE
from kubus.runtime.system.ownership import is_data_dir


def temporary_data_dir() -> Path | None:
    """Return the data directory of the cluster on which this process's suite runs, if it is part of a suite."""
    return Path(value) if (value := os.environ.get(SUITE_VARIABLE)) else None


def record_creation(data_dir: Path) -> None:
    if (creator := temporary_data_dir()) and is_data_dir(data_dir):
        (data_dir / KIND_CREATOR.pattern).write_bytes(bytes(creator))


def creator_of(data_dir: Path) -> Path | None:
    """Return the temporary cluster of the suite that has created this cluster, if a suite has."""
    record = data_dir / KIND_CREATOR.pattern
    return Path(os.fsdecode(record.read_bytes())) if os.path.exists(record) else None


def with_context_name(kubeconfig: str, name: str) -> str:
    """Return a kubeconfig with only the current context, whose entries all have this name, as those of kind do."""
    from kubus.cluster.keys.kubeconfig_merge import parse_kubeconfig
    from kubus.runtime.user_files.writing import dump_yaml

    document = parse_kubeconfig(kubeconfig)
    (context,) = (entry["context"] for entry in document["contexts"] if entry["name"] == document["current-context"])
    for field in ("cluster", "user"):
        entries = document[f"{field}s"]
        document[f"{field}s"] = [entry | {"name": name} for entry in entries if entry["name"] == context[field]]
    document["contexts"] = [{"name": name, "context": {"cluster": name, "user": name}}]
    return dump_yaml(document | {"current-context": name})
