"""When the proxy reports that it cannot route the Service CIDR."""

from unittest import mock

import pytest

from kubus.actors.proxy import actor
from kubus.runtime.system.command import CommandError
from tests.simulated.faults import virtual_time


@pytest.mark.parametrize(("failures", "warnings"), [(1, 0), (3, 1)])
def test_a_bridge_is_reported_only_if_it_stays_down(monkeypatch, failures: int, warnings: int):
    attempts = mock.AsyncMock(side_effect=[*[CommandError("not up")] * failures, True, EOFError])
    proxy = mock.Mock(tables=[mock.Mock()], _ensure_service_route=attempts)
    monkeypatch.setattr(actor, "set_problem", set_problem := mock.Mock())
    with pytest.raises(EOFError):
        virtual_time.run(actor.ProxyActor._maintain_service_routes(proxy))
    assert [call.args[1] for call in set_problem.call_args_list] == ["", *["not up"] * (failures - 1), ""]
    assert proxy.log.warning.call_count == warnings
