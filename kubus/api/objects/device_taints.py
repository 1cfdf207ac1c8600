"""The name under which earlier releases published `taints.tolerates`."""

from kubus.api.objects.taints import Object, tolerates

__all__ = ["Object", "tolerates"]
