"""The paths of the node's containerd. The client package defines them, because commands need them too."""

from kubus.containerd.paths import ContainerdPaths, containerd_paths

__all__ = ["ContainerdPaths", "containerd_paths"]
