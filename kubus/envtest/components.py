"""The components that `--controllers` can name: each built-in controller, the scheduler and the simulated Nodes."""

from typing import Any

ALL, SCHEDULER, NODES = "all", "scheduler", "nodes"
REQUIREMENTS = {
    NODES: ("node-ipam", "node-lifecycle"),  # they assign the Pod CIDR, and remove the not-ready taint
    "job": ("job-orphan",),  # in Kubernetes, these two pairs are one controller each
    "disruption": ("stale-disruption",),
}


def parse(text: str) -> list[str]:
    """Return the components in a list such as `namespace,job` or `all,-job`. Raises ValueError."""
    if text == ALL:
        return [ALL]
    from kubus.actors.controller_manager.controllers import controller_names

    known = {_normalize(name): name for name in (*controller_names(), SCHEDULER, NODES)}
    included: set[str] = set()
    excluded: set[str] = set()
    for word in map(str.strip, text.split(",")):
        if word in (ALL, "*"):
            included.update(known.values())
        elif name := known.get(_normalize(word)):
            (excluded if word.startswith("-") else included).add(name)
        else:
            raise ValueError(f"unknown controller {word!r}; choose from {', '.join([ALL, *sorted(known.values())])}")
    selected = included - excluded
    if not selected:
        raise ValueError(f"{text!r} selects no controller; to exclude some, start the list with {ALL}")
    for name in sorted(selected & REQUIREMENTS.keys()):
        if missing := excluded.intersection(REQUIREMENTS[name]):
            raise ValueError(f"{name} needs {', '.join(sorted(missing))}; exclude {name} too")
        selected.update(REQUIREMENTS[name])
    return sorted(selected)


def includes(selected: list[str], name: str) -> bool:
    return ALL in selected or name in selected


def controller_settings(selected: list[str]) -> dict[str, Any]:
    """Return the settings that restrict the controller manager to the selected controllers."""
    return {} if ALL in selected else {"only_controllers": selected}


def _normalize(name: str) -> str:
    """Make kube-controller-manager's spellings equal, such as garbagecollector and garbage-collector-controller."""
    return name.replace("-", "").removesuffix("controller").removesuffix("controller").removesuffix("s")
