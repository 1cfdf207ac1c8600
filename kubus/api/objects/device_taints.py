"""A compatibility module that exports `taints.tolerates` under the import path used by earlier releases."""

from kubus.api.objects.taints import tolerates
from kubus.runtime.objects import Object

__all__ = ["Object", "tolerates"]
