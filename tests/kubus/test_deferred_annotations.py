"""An annotation in a user's code may name a type that is imported only for type checkers."""

from typing import TYPE_CHECKING

import pytest

import kubus
from kubus.own_actor import _construct, _MethodParameters
from kubus.simulation.campaign.user_code import _load_check

if TYPE_CHECKING:
    from sqlite3 import Connection


def has_namespaces(cluster: Connection) -> None: ...


def test_a_workload_accepts_such_functions_and_still_checks_their_parameters():
    def write(db: Connection, value: int) -> None: ...
    def read(db: Connection) -> list[int]: ...

    assert kubus.Workload(connect=lambda member: None, write=write, read=read).write is write
    with pytest.raises(TypeError, match=r"write must be a function of \(db, value\)"):
        kubus.Workload(connect=lambda member: None, write=read, read=read)


def test_a_simulation_accepts_such_a_check():
    assert _load_check(f"{__name__}:has_namespaces") is has_namespaces


def test_an_actor_can_have_such_a_constructor():
    class Keeper(kubus.Actor):
        def __init__(self, setup: Connection) -> None:
            self.api = setup

    assert _construct(Keeper, "setup").api == "setup"


def test_a_method_needs_only_the_types_of_its_parameters():
    def count(self, table: str) -> Connection: ...
    def store(self, dbs: list[Connection]) -> None: ...

    assert _MethodParameters("count", count).validate_arguments({"table": "a"}) == {"table": "a"}
    with pytest.raises(TypeError, match="store: .* import their types at run time: name 'Connection'"):
        _MethodParameters("store", store)
