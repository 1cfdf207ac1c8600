"""Sends sequences of real writes to Kubus and the reference, and compares the responses and the watch events."""

import copy
import json
import re
from collections.abc import Iterator

from tests.judges.differential import intended
from tests.judges.differential.api.campaign import Campaign, Server
from tests.judges.differential.api.cases import PATCHES, Case, Json
from tests.judges.differential.api.comparison import WORDING, Response, compare, content

WATCH_TIMEOUT_S = 5  # the events already exist, and all watches run at the same time
# The differences that remain. tests/judges/results/known_differences.csv describes them.
KNOWN = re.compile(
    r"""^z.*(\.metadata\.continue|AdmissionReview.*lastProbeTime):
    | ^m\ AdmissionReview.*/Update/(binding|scale)\.
    | ^d\ AdmissionReview\ DELETE\ \S+/(pods/web\ .*deletionGracePeriodSeconds:\ 30|deployments\ .*DELETE\.name:)
    | ^d\ AdmissionReview\ POST.*validating\ CREATE\.object\.spec\.clusterIP""",
    re.VERBOSE,
)


class Sequences:
    def __init__(self, campaign: Campaign) -> None:
        self.campaign, self.servers = campaign, campaign.servers
        self.count = 0
        self._differences: list[str] = []
        self._watches: list[tuple[str, str, list[Case]]] = []

    def seeds(self) -> Iterator[tuple[str, Json, Json]]:
        """Yield the collection, a uniquely named object and its status for each seed that only clients write."""
        plan = self.campaign.plan
        for index, seed in enumerate(plan["seeds"]):
            url, (main, *_) = self.campaign._locate(seed)
            if "watch" in main["verbs"] and seed["kind"] not in (*plan["controlled"], *plan["conditions"]):
                obj = copy.deepcopy(seed)
                if seed["kind"] not in ("IPAddress", "ClusterTrustBundle"):  # their names have a meaning
                    obj["metadata"]["name"] += f"-{index}"
                yield url, obj, obj.pop("status", None)

    def send(self, label: str, method: str, url: str, body: Json = None, headers: Json = None, **query: str) -> Json:
        """Compare one request, and return the reference's response. A patch is a merge patch by default."""
        headers = headers or (PATCHES["merge"] if method == "PATCH" else {})
        case = Case(method, method, url, [body, body], query, headers)
        responses = self.campaign._request(case)
        self.compare(label, responses, case)
        return responses[1]

    def compare(self, label: str, responses: list[Response], case: Case, name: str = "") -> None:
        """Record the differences. `label` starts with the kind, as the patterns of intended.yaml expect."""
        self.count += 1
        contents = [content(response, case, name) for response in responses]
        if "events" in contents[1]:
            contents[1]["events"] = [event for event in contents[1]["events"] if not _announces_eviction(event)]
        types = [[event["type"] for event in decoded.get("events", ())] for decoded in contents]
        if types[0] != types[1]:
            self._differences.append(f"{label} => {types[0]} | {types[1]}")
            return
        lines = [f"{letter} {label} => {detail}" for letter, detail in compare(responses, contents, "")]
        for line in lines:
            if intended.match("api", line) or KNOWN.search(line):
                continue
            if line.startswith(WORDING):
                print(line)
            else:
                self._differences.append(line)

    def compare_values(self, label: str, values: list[Json]) -> None:
        responses = [Response(200, json.dumps({"value": value}).encode()) for value in values]
        self.compare(label, responses, Case("get", "GET", ""))

    def watch(self, label: str, url: str, name: str, **query: str) -> None:
        """Make `check` compare the events that an object has from now on."""
        query |= {"watch": "true", "timeoutSeconds": str(WATCH_TIMEOUT_S)}
        versions = [server.get(url)["metadata"]["resourceVersion"] for server in self.servers]
        cases = [Case("watch", "GET", url, query=query | {"resourceVersion": version}) for version in versions]
        self._watches.append((label, name, cases))

    def check(self) -> None:
        """Compare the watches, and assert that nothing but the wording of errors has differed."""
        streams = [list(map(_open_watch, self.servers, cases, strict=False)) for _, _, cases in self._watches]
        for (label, name, cases), pair in zip(self._watches, streams, strict=True):
            self.compare(label, [stream.receive() for stream in pair], cases[0], name)
            for stream in pair:
                stream.connection.close()
        print(f"{self.count} comparisons, of which {len(self._watches)} are watches")
        assert self.count and not self._differences, "\n".join(["Kubus | reference", *self._differences])


def _announces_eviction(event: Json) -> bool:
    """Return whether an event only adds the DisruptionTarget condition, which Kubus stores with the deletion."""
    return "EvictionByEvictionAPI" in str(event) and "deletionTimestamp" not in event["object"]["metadata"]


def _open_watch(server: Server, case: Case) -> Server:
    server.connection.close()  # each copy then opens its own connection
    stream = copy.copy(server)
    stream.connection = copy.copy(server.connection)
    stream.send(case, None)
    return stream
