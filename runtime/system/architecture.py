"""The names of processor architectures in Go, which Kubernetes and container images also use."""

_GO_NAMES = {"x86_64": "amd64", "i686": "386", "aarch64": "arm64", "loongarch64": "loong64"}
_GO_NAMES |= dict.fromkeys(("armv6l", "armv7l", "armv8l"), "arm")


def go_architecture(machine: str) -> str:
    """Return a name such as amd64 for a machine type such as x86_64."""
    return _GO_NAMES.get(machine, machine)
