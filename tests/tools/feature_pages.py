"""Renders the tables of `kubus.api.features` for the site's page of feature gates."""

from collections import defaultdict

from kubus.api.features import VERSIONS, tables
from tests.tools.site_tables import table

REFERENCE = """\
## Gates

Each cell has the gate's stage and default in one Kubernetes version. An empty cell means that the version does not have
the gate. "Not supported" means that the gate needs an API that Kubus does not serve in that version. You cannot change
a gate that is locked or absent.

{gates}

## Beta APIs

{apis}

## Gates that Kubus does not follow

These tables omit the gates that select between implementations inside Kubernetes, and the gates for Windows and cloud
providers. Kubus lacks the features of the following gates:

{missing}

In Kubus, the features of the following gates are always active, even in versions before the one in the first column.
You cannot switch them off:

{early}
"""


def gate_sections() -> str:
    def cell(gate: tables.Gate, version: str) -> str:
        if gate.stage(version) and gate.lacks_api(version):
            return "not supported"
        return gate.stage(version) and f"{gate.stage(version)}, {'on' if gate.default(version) else 'off'}"

    gates = [gate for gate in tables.read_gates().values() if gate.support == "switch"]
    versions_by_api: dict[tuple[str, str], dict[str, None]] = defaultdict(dict)
    for version in VERSIONS:
        for api in tables.optional_apis(version):
            versions_by_api[api.group_version, api.gate][version] = None
    apis = [
        [f"`{name}`", gate and f"`{gate}`", ", ".join(versions)]
        for (name, gate), versions in sorted(versions_by_api.items())
    ]
    return REFERENCE.format(
        gates=table(
            ["Gate", *VERSIONS], [[f"`{gate.name}`", *(cell(gate, version) for version in VERSIONS)] for gate in gates]
        ),
        apis=table(["API", "Gate of its feature", "Versions"], apis),
        missing=by_first_default("off", VERSIONS),
        early=by_first_default("on", VERSIONS[1:]),
    )


def by_first_default(support: str, versions: tuple[str, ...]) -> str:
    """Return a table of the gates with some support, by the first version that enables them."""
    names: dict[str, list[str]] = defaultdict(list)
    for gate in tables.read_gates().values():
        enabled_in = [version for version in VERSIONS if gate.default(version)]
        if gate.support == support and enabled_in:
            names[enabled_in[0]].append(
                f"`{gate.name}`" + (f" (until {enabled_in[-1]})" if enabled_in[-1] != VERSIONS[-1] else "")
            )
    rows = [
        [version + (" or earlier" if version == VERSIONS[0] else ""), ", ".join(names[version])]
        for version in versions
        if names[version]
    ]
    return table(["On by default since", "Gates"], rows)
