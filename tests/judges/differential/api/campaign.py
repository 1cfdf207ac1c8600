"""Sends the same generated requests to the API servers of Kubus and of the reference, and counts the differences.

Run `python -m tests.judges.differential.api.campaign --help` for the options. Both servers are started without
controllers. A difference that the unchanged seed already has is counted there, and not again for each change.
"""

import argparse
import base64
import contextlib
import http.client
import json
import os
import random
import re
import ssl
import tempfile
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from urllib.parse import urlencode, urlsplit

import yaml

from kubus.actors.apiserver.resources.beta_versions import enabled_beta_versions
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.serializer.protobuf import encode
from kubus.api import features
from kubus.harness import network
from tests.judges.differential import intended
from tests.judges.differential.api.cases import APPLY, DRY_RUN, PATCHES, PROTOBUF, TABLE, Case, Generator, Json, edited
from tests.judges.differential.api.comparison import (
    CLASSES,
    ERROR_PATH,
    EXCUSES,
    MAX_ERROR_PATH_SHARE,
    MAX_RESULT_SHARE,
    MAX_VERDICT_SHARE,
    MAX_WORDING_SHARE,
    RESULT,
    VERDICT,
    WORDING,
    Response,
    compare,
    content,
)
from tests.judges.differential.orders import with_shuffled_keys
from tests.judges.differential.reference import VERSION, Reference, entered, feature_flags, feature_set, with_features
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.report import excuse

NAMESPACE = "differ"
CONFIG = "{apiserver: {port: 0}, nodes: {m1: {roles: [state, apiserver]}}}"
REQUEST_TIMEOUT_S = 70
# The parts of a path that are ignored when a difference is compared with those of the unchanged seed.
POSITIONS = re.compile(r"^\.(items|rows|events)\[\d+](\.object)?|(?<=managedFields)\.[^.]+|(?<!cells)\[\d+]")


class Server:
    """A connection to an API server. `send` and `receive` are separate, so that both servers work at the same time."""

    def __init__(self, kubeconfig: Path, authority_directory: Path | None = None) -> None:
        self.authority_directory = authority_directory  # has ca.crt and ca.key, which sign client certificates
        config = yaml.safe_load(kubeconfig.read_text())
        address, user = urlsplit(config["clusters"][0]["cluster"]["server"]), config["users"][0]["user"]
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # the tests started the server, on loopback
        self._headers = {"User-Agent": "differ", "Content-Type": "application/json"}
        if "token" in user:
            self._headers["Authorization"] = f"Bearer {user['token']}"
        else:
            with tempfile.NamedTemporaryFile(buffering=0) as pair:
                pair.write(b"\n".join(base64.b64decode(user[f"client-{part}-data"]) for part in ("certificate", "key")))
                tls.load_cert_chain(pair.name)
        self.connection = http.client.HTTPSConnection(address.netloc, timeout=REQUEST_TIMEOUT_S, context=tls)

    def send(self, case: Case, body: Json) -> None:
        headers = self._headers | case.headers
        data = None if body is None else json.dumps(body, separators=(",", ":")).encode()
        if headers["Content-Type"] == PROTOBUF:
            try:
                data = encode.encode(body)
            except encode.ProtobufEncodeError, TypeError, AttributeError:  # Protobuf cannot express a wrong type
                headers["Content-Type"] = "application/json"
        self.connection.request(case.method, f"{case.url}?{urlencode(case.query)}", data, headers)

    def receive(self) -> Response:
        try:
            response = self.connection.getresponse()
            return Response(response.status, response.read(), tuple(response.headers.get_all("Warning", ())))
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return Response(599, json.dumps({"message": repr(error)}).encode())

    def get(self, url: str) -> Json:
        self.send(Case("get", "GET", url), None)
        return self.receive().json()


def served_forms(obj: Json) -> list[Json]:
    """Return an object in v1 and in each beta version, as far as the cluster serves them."""
    resource = REGISTRY.by_kind(obj["apiVersion"], obj["kind"])
    if resource is None:
        return [obj]
    stable = [obj] if features.current().serves(resource.api_version, resource.plural) else []
    return stable + [
        beta.conversion.from_stored(obj) for beta in enabled_beta_versions(REGISTRY) if beta.kind == obj["kind"]
    ]


class Campaign:
    """Runs the cases. `counts` has the number of cases by kind and class, and `records` describes those that differ."""

    def __init__(self, servers: Sequence[Server]) -> None:
        self.servers = servers
        self.plan = yaml.load(Path(__file__).with_name("seeds.yaml").read_text(), yaml.CSafeLoader)
        self.plan["seeds"] = [obj for seed in self.plan["seeds"] for obj in served_forms(seed)]
        self.plan["fixtures"] = [obj for fixture in self.plan["fixtures"] for obj in served_forms(fixture)[:1]]
        self.counts: dict[str, Counter[str]] = defaultdict(Counter)
        self.records: list[Json] = []
        self._documents: dict[str, Json] = {}
        self._known: set[str] = set()  # the differences of the current seed, unchanged

    def run(self, seed: int, count: int, kinds: str = ".*", only: Collection[str] | None = None) -> None:
        """Run about `count` cases. `kinds` is a pattern, and `only` has the ids of the cases to send."""
        self._create_fixtures()
        sizes = [len(str(obj)) ** 0.8 for obj in self.plan["seeds"]]
        for index, obj in enumerate(self.plan["seeds"]):
            is_wanted = only is None or any(each.startswith(f"{index}/") for each in only)
            if not is_wanted or not re.fullmatch(kinds, obj["kind"]):
                continue
            self._known = set()
            shuffled = with_shuffled_keys(obj, random.Random(f"{seed} keys {index}"))
            cases = self._cases(shuffled, int(count * sizes[index] / sum(sizes)), random.Random(f"{seed} {index}"))
            for number, case in enumerate(cases):
                if only is None or not case.change or f"{index}/{number}" in only:
                    self._check(f"{index}/{number}", obj, case)

    def total(self, letters: str = "") -> int:
        """Return the number of cases in some classes, or of all cases."""
        return sum(counts[name] for counts in self.counts.values() for name in letters or ["cases"])

    def check_agreement(self) -> None:
        """Assert that Kubus never fails, and that few verdicts and results differ. The gate records how many do."""
        assert self.total("c") == 0, self.summary()
        self._excuse(VERDICT, self.total(VERDICT), MAX_VERDICT_SHARE * self.total())
        self._excuse(RESULT, self.total(RESULT), MAX_RESULT_SHARE * self.total())

    def _excuse(self, letters: str, count: int, limit: float) -> None:
        if count > limit:
            print(describe(self.records, letters))
        excuse(EXCUSES[letters], range(count), limit=int(limit))

    def check_errors(self, kinds: str = ".*") -> None:
        """Assert that few errors differ for the kinds that match a pattern. Older references have other wordings."""
        counts = sum((counts for kind, counts in self.counts.items() if re.fullmatch(kinds, kind)), Counter[str]())
        if feature_set().version == "1.34":
            for letter, share in ((ERROR_PATH, MAX_ERROR_PATH_SHARE), (WORDING, MAX_WORDING_SHARE)):
                self._excuse(letter, counts[letter], share * counts["cases"])

    def table(self) -> str:
        columns = ("cases", "rejected", *CLASSES)
        rows = [*sorted(self.counts.items()), ("all", sum(self.counts.values(), Counter()))]
        lines = [" " * 33 + "".join(f"{name:>9}" for name in columns)]
        lines += [f"{kind:33}" + "".join(f"{counts[name]:>9}" for name in columns) for kind, counts in rows]
        return "\n".join(lines + [f"{letter}: {meaning}" for letter, meaning in CLASSES.items()])

    def summary(self) -> str:
        cases, verdict, either = self.total(), self.total(VERDICT), self.total(VERDICT + RESULT)
        return (
            f"{cases} cases: {verdict} differ in verdict ({verdict / cases:.2%}), {either} in verdict or result "
            f"({either / cases:.2%}), {self.total('e')} in status code or field path, {self.total('f')} in wording"
        )

    def _request(self, case: Case) -> list[Response]:
        for server, body in zip(self.servers, case.bodies, strict=True):
            server.send(case, body)
        return [server.receive() for server in self.servers]

    def _check(self, case_id: str, seed: Json, case: Case) -> None:
        responses, kind = self._request(case), seed["kind"]
        contents = [content(response, case, seed.get("metadata", {}).get("name", "")) for response in responses]
        found = compare(
            responses, contents, json.dumps([case.bodies[1]] if case.verb == "create" else seed) + case.change
        )
        found = [each for each in found if POSITIONS.sub("", each.detail) not in self._known]
        if not case.change:
            self._known |= {POSITIONS.sub("", detail) for letter, detail in found if letter in RESULT + "f"}
        request = f"{kind} {case.verb} {case.change}"
        faults = [each for each in found if not intended.match("api", f"{each.letter} {request} => {each.detail}")]
        letter = faults[0].letter if faults else "v" if found else "same"
        self.counts[kind].update(["cases", letter, "accepted" if responses[1].is_success else "rejected"])
        if found:
            outcomes = [f"{r.status} {c.get('message', '')}" for r, c in zip(responses, contents, strict=True)]
            record = {"id": case_id, "class": letter, "kind": kind, "details": faults or found, "responses": outcomes}
            self.records.append(record | vars(case) | {"bodies": case.bodies[1]})

    def _document(self, url: str) -> Json:
        """Return a discovery or OpenAPI document of the reference."""
        if url not in self._documents:
            self._documents[url] = self.servers[1].get(url)
        return self._documents[url]

    def _locate(self, obj: Json) -> tuple[str, list[Json]]:
        """Return the URL of an object's collection, and the discovery entries of its resource and subresources."""
        if "postTo" in obj:
            return f"/api/v1/namespaces/{NAMESPACE}/{obj['postTo']}", [{"verbs": ["create"]}]
        root = "/api/v1" if obj["apiVersion"] == "v1" else f"/apis/{obj['apiVersion']}"
        served = self._document(root)["resources"]
        main = next(each for each in served if each["kind"] == obj["kind"] and "/" not in each["name"])
        parts = [each for each in served if each["name"].startswith(f"{main['name']}/") and "patch" in each["verbs"]]
        scope = f"/namespaces/{NAMESPACE}" if main["namespaced"] else ""
        return f"{root}{scope}/{main['name']}", [main, *(each for each in parts if "Proxy" not in each["kind"])]

    def _create_fixtures(self) -> None:
        for fixture in self.plan["fixtures"]:
            responses = self._request(Case("create", "POST", self._locate(fixture)[0], [fixture] * 2))
            assert all(response.is_success for response in responses), responses
        denied = {"metadata": {"name": "denied", "labels": {"guarded": "yes"}}}
        self._await_status(
            Case("create", "POST", f"/api/v1/namespaces/{NAMESPACE}/configmaps", [denied] * 2, DRY_RUN), 422
        )
        for url in ("/apis/example.com/v1", "/apis/example.com/v1/widgets", "/openapi/v3/apis/example.com/v1"):
            self._await_status(Case("get", "GET", url), 200)

    def _await_status(self, case: Case, status: int) -> None:
        eventually(lambda: all(each.status == status for each in self._request(case)), f"{status} for {case.url}")

    def _await_condition(self, url: str, condition: str) -> None:
        """Wait for a controller's last write. kube-apiserver first writes Established as False, and then as True."""

        def has_it(server: Server) -> bool:
            statuses = {each["type"]: each["status"] for each in server.get(url)["status"].get("conditions") or ()}
            return statuses.get(condition) == "True" if condition == "Established" else condition in statuses

        eventually(lambda: all(map(has_it, self.servers)), f"{url} has the condition {condition}")

    def _copy_controller_writes(self, url: str) -> None:
        """Write to the reference what its controller manager would write. In Kubus, the API server does that."""
        kubus, reference = self.servers
        written = eventually(lambda: (obj := kubus.get(url))["status"] and obj, f"{url} has a status")
        finalizers = {"metadata": {"finalizers": written["metadata"].get("finalizers")}}
        for at, patch in ((url, finalizers), (f"{url}/status", {"status": written["status"]})):
            reference.send(
                Case("merge", "PATCH", at, query={"fieldManager": "kube-apiserver"}, headers=PATCHES["merge"]), patch
            )
            assert reference.receive().is_success

    def _cases(self, seed: Json, count: int, rng: random.Random) -> Iterator[Case]:
        """Yield creations. Then store the seed with three field managers, yield the other verbs, and delete it."""
        url, (main, *parts) = self._locate(seed)
        group = "/".join(url.split("/")[1 : 3 + url.startswith("/apis")])
        generator = Generator(rng, self.plan, self._document(f"/openapi/v3/{group}")["components"]["schemas"])
        new = {name: part for name, part in seed.items() if name not in ("status", "postTo")}
        yield Case("create", "POST", url, [new, new], DRY_RUN)
        creations = count * 2 // 5 if "patch" in main["verbs"] else count
        yield from (generator.write("create", url, [new, new]) for _ in range(creations))
        if "patch" not in main["verbs"]:
            return
        own = f"{url}/{seed['metadata']['name']}"
        yield from self._store(seed, new, own)
        urls = [own, *(f"{own}/{part['name'].partition('/')[2]}" for part in parts)]
        stored = {at: [server.get(at) for server in self.servers] for at in urls}
        if [obj["kind"] for obj in stored[own]] == ["Status"] * 2 and features.current() != features.FeatureSet(
            VERSION
        ):
            print(f"both servers reject the seed {own} with this version and these gates")
            return
        assert [obj["kind"] for obj in stored[own]] == [seed["kind"]] * 2, f"the seed was not stored: {stored[own]}"
        yield from (Case("update", "PUT", at, stored[at], DRY_RUN) for at in urls)
        yield from (Case("table", "GET", at, headers=TABLE) for at in urls)
        yield Case("get", "GET", own, headers={"Accept": PROTOBUF})
        yield Case("list", "GET", url)
        for verb in rng.choices([*self.plan["verbs"]], [*self.plan["verbs"].values()], k=count - creations):
            at = rng.choice(urls[1:] or urls) if verb == "subresource" or rng.random() < 0.15 else own
            if verb in ("list", "watch", "delete"):
                yield generator.with_options(verb, own if verb == "delete" else url)
            else:
                yield generator.write(verb, at, [new, new] if verb == "apply" and at == own else stored[at])
        self._request(Case("delete", "DELETE", own, [{"gracePeriodSeconds": 0, "propagationPolicy": "Background"}] * 2))
        self._request(Case("merge", "PATCH", own, [{"metadata": {"finalizers": None}}] * 2, headers=PATCHES["merge"]))

    def _store(self, seed: Json, new: Json, url: str) -> Iterator[Case]:
        head = {"apiVersion": seed["apiVersion"], "kind": seed["kind"], "metadata": {"name": seed["metadata"]["name"]}}
        yield Case("store", "PATCH", url, [new] * 2, {"fieldManager": "first"}, APPLY)
        if condition := self.plan["conditions"].get(seed["kind"]):
            self._await_condition(url, condition)
        elif seed["kind"] in self.plan["controlled"]:
            self._copy_controller_writes(url)
        annotated = edited(head, ("metadata", "annotations", "second"), "too")
        yield Case("store", "PATCH", url, [annotated] * 2, {"fieldManager": "second"}, APPLY)
        if "status" in seed:
            status = head | {"status": seed["status"]}
            yield Case(
                "store", "PATCH", f"{url}/status", [status] * 2, {"fieldManager": "reporter", "force": "true"}, APPLY
            )


@contextlib.contextmanager
def started(switch: str = "", *, flags: Sequence[str] = (), apiserver: Json = None) -> Iterator[Campaign]:
    """Start both API servers, as root in a network namespace of their own, and yield a campaign against them.

    `flags` are further flags of kube-apiserver, and `apiserver` has the equivalent keys of Kubus' config.
    """
    with contextlib.ExitStack() as stack:
        if os.geteuid() == 0:
            namespace = network.plain(f"kubus-test-{os.getpid()}-differential")
            stack.callback(namespace.remove)
            stack.enter_context(entered(namespace.name))
        settings = feature_set(switch)
        stack.enter_context(features.using(settings))  # for the Protobuf definitions
        flags = [*feature_flags(settings, "kube-apiserver"), *flags]
        reference = stack.enter_context(Reference(flags={"kube-apiserver": flags}))
        config = yaml.safe_load(CONFIG)
        config["apiserver"] |= apiserver or {}
        cluster = Cluster(real=False, config=with_features(json.dumps(config), settings))
        stack.callback(cluster.forget)
        stack.callback(cluster.purge)
        cluster.up()
        servers = [
            Server(cluster.data_dir / "kubeconfig", cluster.data_dir / "pki"),
            Server(reference.kubeconfig, reference.directory),
        ]
        for server in servers:
            stack.callback(server.connection.close)
        yield Campaign(servers)


def describe(records: Sequence[Json], letters: str = VERDICT + RESULT) -> str:
    """Return one line for each record in some classes."""
    lines = []
    for record in sorted((each for each in records if each["class"] in letters), key=lambda each: each["class"]):
        subresource = record["url"].partition("/seed")[2]
        encoding = " (Protobuf)" if PROTOBUF in record["headers"].values() else ""
        request = f"{record['kind']} {record['verb']}{subresource}{encoding} {record['change'][:200]}"
        lines.append(f"{record['class']} {record['id']} {request} => {record['details'][0][1][:300]}")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the same seed and count generate the same cases")
    parser.add_argument("--count", type=int, default=10_000, help="the approximate number of cases over all kinds")
    parser.add_argument("--kinds", default=".*", help="send only the cases of the kinds that match this pattern")
    parser.add_argument("--classes", default=VERDICT + RESULT, help="the classes to print and to replay")
    parser.add_argument("--log", type=Path, help="write each case that differs to this file, as a line of JSON")
    parser.add_argument("--replay", type=Path, help="send only the cases in this log, from the same seed and count")
    parser.add_argument("--gates", choices=("on", "off"), default="", help="set every gate that both servers can set")
    parser.add_argument("--table", action="store_true", help="print the counts for each kind")
    args, only = parser.parse_args(), None
    if args.replay:
        logged = map(json.loads, args.replay.read_text().splitlines())
        only = {record["id"] for record in logged if record["class"] in args.classes}
    with started(args.gates) as campaign:
        try:
            campaign.run(args.seed, args.count, args.kinds, only)
        finally:
            if args.log:
                args.log.write_text("".join(f"{json.dumps(record)}\n" for record in campaign.records))
    print(describe(campaign.records, args.classes))
    print(*[campaign.table()] * args.table, campaign.summary(), sep="\n")


if __name__ == "__main__":
    main()
