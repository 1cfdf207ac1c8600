"""The two sides of the comparison. Both have the interface of `tests.judges.differential.api.campaign.Server`."""

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

from kubus.api import features
from kubus.simulation.cluster import InProcessCluster
from tests.judges.differential.api.cases import Case, Json
from tests.judges.differential.api.comparison import Response
from tests.support.in_process_api import InProcessApi
from tests.support.real_etcd import RealEtcd
from tests.tools.apigen import inputs

FIRST_VERSION = "1.35"  # tests/judges/differential compares the earlier ones with the real programs
VERSIONS = features.VERSIONS[features.VERSIONS.index(FIRST_VERSION) :]
HEADERS = {"User-Agent": "differ", "Content-Type": "application/json"}


class Side:
    def send(self, case: Case, body: Json) -> None:
        text = "" if body is None else json.dumps(body, separators=(",", ":"))
        self._write(case.method, f"{case.url}?{urlencode(case.query)}", HEADERS | case.headers, text)

    def _write(self, method: str, url: str, headers: dict[str, str], body: str) -> None:
        raise NotImplementedError

    def receive(self) -> Response:
        raise NotImplementedError

    def ask(self, case: Case, body: Json = None) -> Response:
        self.send(case, body)
        return self.receive()

    def get(self, url: str) -> Json:
        return self.ask(Case("get", "GET", url)).json()


class Kubus(Side):
    """The API server of a cluster in this process."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.cluster = cluster
        self._connection = InProcessApi(cluster).connect()

    def _write(self, method: str, url: str, headers: dict[str, str], body: str) -> None:
        self._connection.request(method, url, body.encode() or None, headers)

    def receive(self) -> Response:
        response = self._connection.getresponse()
        return Response(response.status, response.read(), tuple(response.headers.get_all("Warning", ())))


class Libraries(Side):
    """The program `verdicts` in tests/tools/apigen/go."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self._process, self._log = process, log

    def _write(self, method: str, url: str, headers: dict[str, str], body: str) -> None:
        request = {"method": method, "url": url, "headers": headers, "body": body}
        print(json.dumps(request), file=self._process.stdin, flush=True)

    def receive(self) -> Response:
        line = self._process.stdout.readline()
        assert line, f"the program ended: {self._log.read_text()[-2000:]}"
        answer = json.loads(line)
        return Response(answer["status"], answer["body"].encode(), tuple(answer["warnings"] or ()))


def build(version: str, directory: Path) -> Path:
    """Return the program for a version. Without Go's build cache, this takes several minutes."""
    program = directory / f"verdicts-{version}"
    with inputs.go_module(version) as module:
        inputs.run_go(module, "build", inputs.UNOPTIMIZED, "-o", str(program), "./verdicts")
    return program


@contextlib.contextmanager
def started(version: str, program: Path) -> Iterator[tuple[Kubus, Libraries]]:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kubus-libraries-")))
        etcd, log = stack.enter_context(RealEtcd(directory)), directory / "verdicts.log"
        command = ["kube-apiserver", *etcd.endpoints]  # the name becomes the field manager of its controllers
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": stack.enter_context(log.open("w"))}
        process = stack.enter_context(subprocess.Popen(command, executable=program, text=True, **streams))
        stack.callback(process.kill)
        stack.enter_context(features.using(features.FeatureSet(version)))
        cluster = stack.enter_context(InProcessCluster(nodes=1, kubernetes_version=version))
        yield Kubus(cluster), Libraries(process, log)
