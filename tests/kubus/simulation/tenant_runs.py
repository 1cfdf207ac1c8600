"""Options for runs of the operators in operators/tenant_operators.py, as `kubus chaos --simulate --actor` sets them."""

from pathlib import Path

from msgspec.structs import replace

from kubus.cluster.up.manifests import read_manifests
from kubus.simulation.campaign.records import RunOptions
from kubus.simulation.faults.plan import AIMED_FAULT_KINDS
from kubus.simulation.setup import default_config

DIRECTORY = Path(__file__).with_name("operators")


def tenant_options(operator, **changes):
    config = default_config(1, 1)
    worker = replace(config.nodes["w1"], actors={"operator": f"tenant_operators:{operator}"})
    config = replace(config, nodes=config.nodes | {"w1": worker}, python_path=[str(DIRECTORY)])
    manifests = [(str(item.file), item.line, item.content) for item in read_manifests([DIRECTORY / "tenants.yaml"])]
    checks = [f"tenant_operators:{operator}.check"]
    options = RunOptions(config, 30.0, list(AIMED_FAULT_KINDS), manifests, actors=["operator@w1"], checks=checks)
    return replace(options, **changes)
