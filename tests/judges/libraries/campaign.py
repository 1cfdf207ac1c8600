"""Sends generated cases to Kubus and to the libraries, and classifies the differences as `differential` does."""

import json
import random
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.judges.differential.api.campaign import NAMESPACE
from tests.judges.differential.api.cases import PROTOBUF, Case, Json
from tests.judges.differential.api.comparison import VERDICT, Response
from tests.judges.differential.api.schemas import DEFINITIONS, SchemaCampaign
from tests.judges.libraries.servers import Kubus, Libraries

MATERIAL = yaml.load(Path(__file__).with_name("material.yaml").read_text(), yaml.CSafeLoader)
SEED_KINDS = ("CustomResourceDefinition", "Widget")
UNSERVED_VERBS = ("list", "watch", "delete")  # without a watch cache, their options differ from kube-apiserver's


class LibraryCampaign(SchemaCampaign):
    def __init__(self, kubus: Kubus, libraries: Libraries) -> None:
        super().__init__([kubus, libraries])
        self.kubus, self.libraries = kubus, libraries
        self.plan["protobuf"] = 0
        self.plan["verbs"] = {verb: share for verb, share in self.plan["verbs"].items() if verb not in UNSERVED_VERBS}
        self._given: Sequence[Response] = ()
        self.undecided: list[str] = []  # uncounted cases, for which the libraries have several answers

    def summary(self) -> str:
        on_purpose = sum(each["class"] == "v" and each["details"][0].letter in VERDICT for each in self.records)
        return (
            f"{super().summary()}; {on_purpose} more verdicts differ on purpose; "
            f"{len(self.undecided)} cases are not counted, because the answer of the libraries varies"
        )

    def run_seeds(self, seed: int, count: int) -> None:
        """Send `count` random changes of a CRD and of a custom object, with every verb that writes."""
        assert self.kubus.ask(
            Case("create", "POST", "/api/v1/namespaces"), {"metadata": {"name": NAMESPACE}}
        ).is_success
        self.install(next(each for each in self.plan["fixtures"] if each["kind"] == SEED_KINDS[0]))
        for obj in (each for each in self.plan["seeds"] if each["kind"] in SEED_KINDS):
            self._known = set()
            for case in self._cases(obj, count // len(SEED_KINDS), random.Random(f"{seed} {obj['kind']}")):
                if PROTOBUF not in case.headers.values():
                    self._check(str(self.total()), obj, case)
        self._known = set()

    def install(self, definition: Json) -> None:
        self._require(Case("create", "POST", DEFINITIONS, [definition] * 2))
        self._await_condition(f"{DEFINITIONS}/{definition['metadata']['name']}", "Established")
        spec = definition["spec"]
        self._await_status(Case("list", "GET", f"/apis/{spec['group']}/v1/{spec['names']['plural']}"), 200)

    def compare(self, kind: str, case: Case, change: str) -> bool:
        """Count one case, and return whether the two sides have responded with the same verdict and result."""
        recorded = len(self.records)
        self._compare(kind, case, change)
        return all(record["class"] in "ef" for record in self.records[recorded:])

    def accepts(self, kind: str, case: Case, change: str) -> bool:
        """Count one case, and return whether both sides accept it."""
        return self._compare(kind, case, change)

    def compare_responses(self, kind: str, responses: Sequence[Response], change: str) -> None:
        """Count a case for which the two sides need different requests."""
        self._given = responses
        self._compare(kind, Case("given", "", ""), change)

    def _request(self, case: Case) -> list[Response]:
        if case.verb != "given":
            return super()._request(case)
        self._responses = [*self._given]
        return self._responses

    def _document(self, url: str) -> Json:
        """The generator follows the OpenAPI documents of Kubus, because the libraries publish none."""
        if url not in self._documents:
            self._documents[url] = self.kubus.get(url)
        return self._documents[url]

    def _await_status(self, case: Case, status: int) -> None:
        self.kubus.cluster.settle()
        super()._await_status(case, status)

    def _await_condition(self, url: str, condition: str) -> None:
        self.kubus.cluster.settle()
        super()._await_condition(url, condition)


def as_response(status: int, body: Json) -> Response:
    return Response(status, json.dumps(body).encode())
