"""LeaseCandidates (KEP-4355), which exist only as a beta API."""

import re

from kubus.actors.apiserver.resources.columns.cells import AGE_COLUMN, NAME_COLUMN, string_column
from kubus.actors.apiserver.resources.kinds.cluster import validate_election_strategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.resource_builders import define_resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.leases import OLDEST_EMULATION_VERSION

_SEMANTIC_VERSION = re.compile(
    r"(0|[1-9][0-9]{0,18})\.(0|[1-9][0-9]{0,18})\.(0|[1-9][0-9]{0,18})(?:[-+][0-9A-Za-z.+-]+)?"
)


class LeaseCandidateStrategy(Strategy):
    allow_create_on_update = True
    allow_unconditional_update = False

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.config_key(name)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj.get("spec") or {}
        strategy = spec.get("strategy", "")
        required = ["leaseName", "binaryVersion", "strategy"]
        if strategy == OLDEST_EMULATION_VERSION:
            required.append("emulationVersion")
        causes = [field.required(f"spec.{name}") for name in required if not spec.get(name)]
        versions = {}
        for name in filter(spec.get, ("emulationVersion", "binaryVersion")):
            if match := _SEMANTIC_VERSION.fullmatch(spec[name]):
                versions[name] = tuple(map(int, match.groups()))
            else:
                causes.append(field.invalid(f"spec.{name}", spec[name], "must be a valid semantic version"))
        if "binaryVersion" in versions and versions["binaryVersion"] < versions.get("emulationVersion", ()):
            detail = "must be greater than or equal to `emulationVersion`"
            causes.append(field.invalid("spec.binaryVersion", spec["binaryVersion"], detail))
        return causes + (validate_election_strategy(strategy) if strategy else [])

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        name = (obj.get("spec") or {}).get("leaseName", "")
        return [] if name == old["spec"]["leaseName"] else [field.immutable("spec.leaseName", name)]


LEASE_CANDIDATES = define_resource(
    "coordination.k8s.io/v1beta1",
    "LeaseCandidate",
    "leasecandidates",
    strategy=LeaseCandidateStrategy(),
    columns=(
        NAME_COLUMN,
        string_column("LeaseName", "spec.leaseName", ""),
        string_column("BinaryVersion", "spec.binaryVersion", ""),
        string_column("EmulationVersion", "spec.emulationVersion", ""),
        AGE_COLUMN,
    ),
)
