"""The dashboard of one machine shows the actors and Pods of another."""

import os
from types import SimpleNamespace

import pytest

from tests.containers.faults.machines import Machines
from tests.kubus.dashboard.browser import check_geometry, opened, quiet_network, served

CONFIG = """
name: two-machines
apiserver: {port: 6443}
nodes:
  m1: {roles: [state, apiserver], address: 10.77.0.1}
  m2: {roles: [scheduler, controller-manager, kubelet], runtime: simulated, address: 10.77.0.2}
"""

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(300)]


@pytest.fixture
def machines():
    found = Machines(CONFIG, ("m1", "m2"))
    try:
        found.up()
        yield found
    finally:
        found.purge()
        found.forget()


def test_actors_of_another_machine_have_cards_without_buttons(machines):
    local = machines["m1"]
    command_line = SimpleNamespace(command=local.command, environment=local._env, working_directory=local.home)
    with quiet_network(), open(f"/var/run/netns/{local.namespace}") as namespace:
        os.setns(namespace, os.CLONE_NEWNET)  # until `quiet_network` restores this thread's own
        with served(command_line) as (address, _), opened(address) as page:
            page.get_by_role("button", name="kubelet@m2: Remote").wait_for()
            page.locator('#workers [data-node="m2"]').get_by_text("ready", exact=True).wait_for()
            page.get_by_role("button", name="scheduler@m2: Leader").click()
            page.get_by_text("This actor runs on another machine.").wait_for()
            assert page.get_by_role("button", name="Kill").count() == 0
            check_geometry(page)
