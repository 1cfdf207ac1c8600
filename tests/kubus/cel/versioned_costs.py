"""Validation rules whose estimated cost depends on the Kubernetes version, and a CRD that reveals the estimate."""

import re

from kubus.api.features.tables import state_in
from kubus.api.meta import Object

DEFINITIONS_PATH = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
# The versions that changed each rule's estimate. tests/judges/differential/api/long_cel_costs.py checks 1.32 to 1.34.
COSTS = {
    "self.words.all(w, w.contains('a'))": "1.32:2203",
    "['ab', 'c'].all(w, self.text.contains(w))": "1.32:23",
    "{'ab': 1}.all(w, self.text.contains(w))": "1.32:37",
    "['ab', 'c'][0].contains(self.text)": "1.32:13 1.33:53",
    "self.words.map(w, w).all(w, w.contains('a'))": "1.32:864",
    "self.words.filter(w, w != '').all(w, w.contains('a'))": "1.32:914",
    "(self.words + ['a']).all(w, w.contains('a'))": "1.32:218",
    "self.words.all(w, w == '') == self.words.exists(w, w == '')": "1.32:461 1.33:457",
    "dyn(self.text) == dyn(self.text)": "1.32:unbounded 1.33:46",
    "optional.of(1) == optional.of(2)": "1.32:unbounded 1.33:3",
    "self.?text.orValue('') == self.text": "1.32:45",
    "self.?text.optMap(t, t.contains('a')).hasValue()": "1.32:19 1.33:unbounded",
    "self.?text == self.?text": "1.32:unbounded",
    "self.words[?0] == self.words[?1]": "1.32:unbounded",
    "self.?count == self.?count": "1.32:unbounded 1.33:5",
    "self.?inner.kind == self.?inner.kind": "1.32:4",
    "self.?words[0] == self.?words[1]": "1.32:unbounded",
    "self.?words.orValue([]).all(w, w == '')": "1.32:unbounded",
    "self.words.exists_one(w, w == '')": "1.32:154",
    "self.port.contains('a')": "1.32:314575 1.34:42",
    "isIP(self.text) || isQuantity(self.text)": "1.32:84",
    "self.metadata.name.contains('a')": "1.32:314576 1.37:105",
    "self.metadata.generateName.contains('a')": "1.32:314576 1.37:43",
    "self.inner.metadata.name.contains('a')": "1.32:44",
}
# With ten items, this term uses exactly the budget of a rule. The error's factor then has the rest in its decimals.
PADDING = "self.padding.contains('a')"


def expected_costs(version: str) -> dict[str, str]:
    return {rule: state_in(version, history.split()) for rule, history in COSTS.items()}


def definition_with(rule: str) -> Object:
    text = {"type": "string", "maxLength": 100}
    resource = {"type": "object", "x-kubernetes-embedded-resource": True}
    names = {"type": "object", "properties": {"name": text, "generateName": text}}
    properties = {
        "padding": {"type": "string", "maxLength": 2_499_995},
        "text": text,
        "count": {"type": "integer"},
        "words": {"type": "array", "maxItems": 50, "items": text},
        "port": {"x-kubernetes-int-or-string": True, "maxLength": 100},
        "metadata": {"type": "object", "properties": {"generateName": text}},
        "inner": resource | {"properties": {"apiVersion": text, "kind": text, "metadata": names}},
    }
    item = resource | {"properties": properties, "x-kubernetes-validations": [{"rule": f"{PADDING} && ({rule})"}]}
    schema = {"type": "object", "properties": {"spec": {"type": "array", "maxItems": 10, "items": item}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    spec = {"group": "example.com", "scope": "Cluster", "names": {"kind": "Cost", "plural": "costs"}}
    return {"metadata": {"name": "costs.example.com"}, "spec": spec | {"versions": [version]}}


def cost_in(status: Object) -> str:
    """Return the estimate that the rejection of `definition_with` shows."""
    factor = re.search(
        r"estimated rule cost exceeds budget by factor of (1\.(\d{6})|more than 100)x", status["message"]
    )
    assert factor, status["message"]
    return str(int(factor[2])) if factor[2] else "unbounded"
