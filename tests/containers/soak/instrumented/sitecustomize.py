"""With this directory on PYTHONPATH, Kubus has the limits of `soak_limits.py`, and `control.inspect` counts the heap.

Modules are changed as they are imported, so each process still loads only its own.
"""

import functools
import gc
import os
import re
import sys
from collections import Counter, deque
from importlib.machinery import SourceFileLoader
from types import MemberDescriptorType, ModuleType

import soak_leaks
from soak_limits import CACHE_ENTRIES, LIMITS

COLLECTIONS = (dict, list, set, deque)


def attributes(obj):
    found = dict(getattr(obj, "__dict__", {})) if type(obj).__dictoffset__ else {}
    for base in type(obj).__mro__:
        slots = (name for name, slot in vars(base).items() if type(slot) is MemberDescriptorType)
        found |= {name: getattr(obj, name, None) for name in slots}
    return found


def size(collection):
    """Count the entries, and those of the collections among them, as in an index."""
    items = list(collection.values() if isinstance(collection, dict) else collection)
    return len(items) + sum(len(item) for item in items if issubclass(type(item), COLLECTIONS))


def count_entries():
    """Count the objects by class, and the entries of Kubus' collections by attribute, which locates a leak."""
    entries = Counter()
    for obj in gc.get_objects():
        owner = obj.__name__ if type(obj) is ModuleType else f"{type(obj).__module__}.{type(obj).__name__}"
        if not owner.startswith("builtins."):
            entries[owner] += 1
        if owner.startswith("kubus."):
            for name, value in attributes(obj).items():
                if issubclass(type(value), COLLECTIONS) and name != "__builtins__":
                    entries[f"{owner}.{name}"] += size(value)
    return dict(+entries)


def add_census(actor_type):
    collect = actor_type._collect_diagnostics

    def collect_with_census(actor):
        (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()  # it keeps attribute names
        gc.unfreeze()
        gc.collect()
        gc.unfreeze()  # Kubus freezes the survivors, which hides them from `gc.get_objects`
        return {"heap_blocks": sys.getallocatedblocks(), "collection_entries": count_entries()} | collect(actor)

    actor_type._collect_diagnostics = collect_with_census


def exec_module(loader, module, execute=SourceFileLoader.exec_module):
    if limits := LIMITS.get(module.__name__):  # in the source, because a limit can be the default of an argument
        source = loader.get_source(module.__name__)
        for name, value in limits.items():
            source = re.sub(f"(?m)^{name} = .*", f"{name} = {value}", source)
        exec(compile(source, loader.path, "exec"), vars(module))
    else:
        execute(loader, module)
    if module.__name__ == "kubus.runtime.actor":
        add_census(module.Actor)
    if module.__name__ == soak_leaks.MODULE and os.environ.get(soak_leaks.VARIABLE):
        soak_leaks.plant(module)


def lru_cache(maxsize=128, typed=False, create=functools.lru_cache):
    if callable(maxsize):
        return create(CACHE_ENTRIES, typed)(maxsize)
    return create(maxsize and min(maxsize, CACHE_ENTRIES), typed)


SourceFileLoader.exec_module = exec_module
functools.lru_cache = lru_cache
