"""Switches feature gates in both API servers, and compares the responses to the requests in gates.yaml.

Every run sends the requests of all gates. For any two independent gates, some run switches only one of them, so the
test also finds behaviour that Kubus ties to the wrong gate.
"""

import base64
import datetime
import json
import tempfile
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from kubus.actors.apiserver.resources.patch.patch import merge_patch
from kubus.api.features import tables
from kubus.api.meta import deep_copy
from tests.judges.differential.api.campaign import NAMESPACE, Campaign, Server, describe, started
from tests.judges.differential.api.cases import PATCHES, Case, Json
from tests.judges.differential.api.comparison import RESULT, VERDICT, Response, compare, content
from tests.judges.differential.api.versions import differences
from tests.judges.differential.reference import feature_set, switchable_gates

pytestmark = pytest.mark.long

PLAN = yaml.safe_load(Path(__file__).with_name("gates.yaml").read_text())
UID_ATTRIBUTE = x509.ObjectIdentifier("1.3.6.1.4.1.57683.2")
FIXTURES = {
    "/api/v1/nodes": {"name": "zoned", "labels": {"topology.kubernetes.io/zone": "a"}},
    "/api/v1/namespaces": {"name": NAMESPACE},
    f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts": {"name": "default"},
}

Exchanges = dict[str, list[tuple[Case, Response]]]  # the reference's responses, by gate


def to_case(gate: str, request: Json) -> Case:
    verb, target, body = json.loads(json.dumps(request).replace("NAME", gate.lower()))
    path, _, query = target.partition("?")
    collection, slash, rest = path.partition("/")
    url, base = PLAN["collections"].get(collection, ("", {}))
    if verb == "POST" and not slash:
        body = merge_patch(deep_copy(base) | {"metadata": {"name": gate.lower()}}, body)
    method, headers = (
        {"HEAD": "GET", "COUNT": "GET", "WHOAMI": "POST"}.get(verb, verb),
        PATCHES["merge"] if verb == "PATCH" else {"Accept": "*/*"},
    )
    return Case(verb, method, url + slash + rest, [body] * 2, dict(parse_qsl(query)), headers, target)


def review_certificate_with_uid(server: Server, case: Case) -> Response:
    """Send a SelfSubjectReview with a new client certificate, and return only the user's UID."""
    authority = x509.load_pem_x509_certificate((server.authority_directory / "ca.crt").read_bytes())
    signing_key = serialization.load_pem_private_key((server.authority_directory / "ca.key").read_bytes(), None)
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "a"), x509.NameAttribute(UID_ATTRIBUTE, "b")])
    day, pem = datetime.timedelta(days=1), serialization.Encoding.PEM
    builder = x509.CertificateBuilder(authority.subject, subject, key.public_key(), 2, now - day, now + day)
    parts = {
        "client-certificate-data": builder.sign(signing_key, hashes.SHA256()).public_bytes(pem),
        "client-key-data": key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
    }
    user = {name: base64.b64encode(data).decode() for name, data in parts.items()}
    cluster = {"server": f"https://{server.connection.host}:{server.connection.port}"}
    with tempfile.NamedTemporaryFile(buffering=0) as kubeconfig:
        kubeconfig.write(json.dumps({"clusters": [{"cluster": cluster}], "users": [{"user": user}]}).encode())
        client = Server(Path(kubeconfig.name))
    client.send(case, {})
    uid = client.receive().json()["status"]["userInfo"].get("uid")
    client.connection.close()
    return Response(200, json.dumps({"uid": uid}).encode())


class GateCampaign(Campaign):
    def run_requests(self) -> Exchanges:
        for url, metadata in FIXTURES.items():
            responses = self._request(Case("create", "POST", url, [{"metadata": metadata}] * 2))
            assert all(response.is_success for response in responses), responses
        exchanges: Exchanges = {gate: [] for gate in PLAN["requests"]}
        for gate, requests in PLAN["requests"].items():
            for case in (to_case(gate, request) for request in requests):
                self._check(str(self.total()), {"kind": gate}, case)
                exchanges[gate].append((case, self._responses[1]))
        return exchanges

    def _request(self, case: Case) -> list[Response]:
        if case.verb == "WHOAMI":
            self._responses = [review_certificate_with_uid(server, case) for server in self.servers]
        elif case.verb == "COUNT":
            counts = [len(response.json()["items"]) for response in super()._request(case)]
            self._responses = [Response(200, b'{"count": %d}' % count) for count in counts]
        elif case.verb == "HEAD":
            self._responses = [Response(response.status, b"{}") for response in super()._request(case)]
        else:
            self._responses = super()._request(case)
        return self._responses


def run(switch: str) -> tuple[Exchanges, list[object]]:
    """Return the responses of the reference, and how Kubus differs."""
    with started(switch) as general:
        campaign = GateCampaign(general.servers)
        exchanges = campaign.run_requests()
        return exchanges, [*describe(campaign.records).splitlines(), *differences(campaign.servers)]


def groups_to_switch(gates: list[str]) -> list[list[str]]:
    """Number the gates, and return a group for each binary digit. A gate that would turn off others is on its own."""
    defaults, table = feature_set(), tables.read_gates()
    alone = [gate for gate in gates if defaults.enabled(gate) and any(gate in table[other].needs for other in gates)]
    rest = [gate for gate in gates if gate not in alone]
    digits = range(len(rest).bit_length())
    return [[gate] for gate in alone] + [[gate for n, gate in enumerate(rest, 1) if n >> digit & 1] for digit in digits]


def has_effect(gate: str, defaults: Exchanges, switched: Exchanges) -> bool:
    return any(
        difference.letter in VERDICT + RESULT
        for (case, before), (_, after) in zip(defaults[gate], switched[gate], strict=True)
        for difference in compare([before, after], [content(before, case, ""), content(after, case, "")], "")
    )


@pytest.mark.timeout(1800)
def test_each_gate_agrees_on_and_off():
    settings = feature_set()
    gates = [gate for gate in switchable_gates(settings.version) if gate not in PLAN["elsewhere"]]
    if not settings.serves("resource.k8s.io/v1", "resourceclaims"):  # which their requests use
        gates = [gate for gate in gates if not gate.startswith("DRA")]
    assert set(gates) <= set(PLAN["requests"])
    # This gate guards only a field of the Pod's status, which older versions keep even if the gate is off.
    ineffective = set() if settings.enabled("PodStatusDropsGatedFields") else {"ResourceHealthStatus"}
    defaults, failures = run("")
    for group in groups_to_switch(gates):
        switched, unexpected = run(",".join(group))
        effective = {gate for gate in group if has_effect(gate, defaults, switched)}
        unexpected += [f"{gate} has no effect" for gate in group if gate not in effective | ineffective]
        unexpected += [f"{gate} has an effect" for gate in effective & ineffective]
        print(f"switched {', '.join(group)}", *unexpected, sep="\n  ", flush=True)
        failures += unexpected
    print(f"{len(gates)} gates of Kubernetes {settings.version}: {len(failures)} differences")
    assert failures == []
