"""The public functions return exported types, and explain their arguments where an editor shows them."""

import inspect
import re
from annotationlib import Format, get_annotations

import kubus
from kubus.runtime.release import VERSION
from kubus.runtime.user_modules import signature_of
from kubus.testing.cluster import Cluster as Fixture
from tests.tools.python_reference import public_members

EXPORTED = [getattr(kubus, name) for name in kubus.__all__]
CLIENTS = (kubus.Cluster, kubus.AsyncCluster, Fixture)
# Kubus itself uses further methods of these classes. Only those in the reference are public.
SHARED = (kubus.Actor, kubus.ApiClient, kubus.Informer, kubus.WorkQueue)
# The types of Python and of kubus.api_types, and the aliases of dicts.
OTHER_TYPES = """None Any Path Task Callable Collection Iterator AsyncIterator AsyncGenerator AbstractContextManager
    Optional OwnerReference Object ObjectT ReadOnlyObject"""


def public_functions():
    found = set(filter(inspect.isfunction, EXPORTED))
    for kind in (*CLIENTS, *SHARED, kubus.FilterPlugin, kubus.ScorePlugin):
        for name, member in inspect.getmembers(kind):
            function = member.fget if isinstance(member, property) else member
            is_public = name in public_members(kind.__name__) if kind in SHARED else True
            if inspect.isfunction(function) and is_public and not name.startswith("_"):
                found.add(inspect.unwrap(function))
    assert {"connect", "wait", "isolate", "reconcile", "by_index"} <= {each.__name__ for each in found}
    return found


def test_the_package_has_its_version():
    assert kubus.__version__ == VERSION


def test_returned_types_are_exported():
    annotations = " ".join(get_annotations(each, format=Format.STRING)["return"] for each in public_functions())
    returned = set(re.findall(r"\b[A-Z]\w+", annotations))
    assert {"Timeline", "Verdict"} <= returned
    assert returned - {each.__name__ for each in EXPORTED} - set(OTHER_TYPES.split()) == set()


def test_each_argument_is_explained():
    unexplained = [
        f"{function.__qualname__}: {name}"
        for function in public_functions()
        for name in signature_of(function).parameters.keys() - {"self", "cluster"}
        if not re.search(rf"`{name}\b|^ +{name}: ", function.__doc__ or "", re.M)
    ]
    assert sorted(unexplained) == []


def test_both_clients_have_the_same_explanations():
    shared = [name for name in dir(kubus.AsyncCluster) if name[0] != "_" and hasattr(kubus.Cluster, name)]
    differing = [n for n in shared if getattr(kubus.Cluster, n).__doc__ != getattr(kubus.AsyncCluster, n).__doc__]
    assert "wait" in shared and differing == []
