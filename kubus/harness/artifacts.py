"""Saves a cluster's logs and objects after a failure, in a form that a CI system can publish.

Keys and kubeconfigs are left out, and the values of Secrets are removed from every file.
"""

import asyncio
import contextlib
import itertools
import json
import sys
from collections.abc import Iterator
from pathlib import Path

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.api.objects.pods import container_statuses
from kubus.bus.errors import BusError
from kubus.client.cluster import connect
from kubus.client.commands import CommandFailedError
from kubus.client.failure_report import create_redactor
from kubus.client.pod_access import read_log
from kubus.client.resource_names import DISCOVERY_MEDIA_TYPE
from kubus.cluster.client.method_calls import NotRunning
from kubus.diagnosis.problems import find_problems
from kubus.diagnosis.reader import list_objects
from kubus.diagnosis.redaction import Redactor, format_object
from kubus.runtime.supervisor.datadir import has_provider

API_TIMEOUT_S = 90.0  # for all requests; it leaves time for the actors' logs before the caller gives up
MAX_LOG_LINES = 10_000  # the end of each container's log


class Artifacts:
    """The files of one failure. `errors` says what could not be read."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.errors: list[str] = []
        self._redactor = Redactor(())

    def write(self, name: str, text: str) -> None:
        self._store(name, self._redactor.remove_secrets(text))

    def write_objects(self, name: str, objects: list[Object]) -> None:
        self._redactor.keep_names_of(objects)
        self._redactor.withhold_events(each for each in objects if each.get("kind") == "Event")
        self._store(name, "".join(f"---\n{format_object(each, self._redactor)}\n" for each in objects))

    def write_actor_log(self, name: str, text: str) -> None:
        """Each line that is a JSON object stays one."""
        if self._redactor.remove_secrets(text) != text:
            text = "".join(f"{self._redact_record(line)}\n" for line in text.removesuffix("\n").split("\n"))
        self._store(name, text)

    def _redact_record(self, line: str) -> str:
        if (redacted := self._redactor.remove_secrets(line)) == line:
            return line
        try:
            return json.dumps(self._redactor.remove_from_fields(json.loads(line)))
        except ValueError:  # such as a line of a traceback
            return redacted

    def _store(self, name: str, text: str) -> None:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")

    @contextlib.contextmanager
    def reading(self, subject: str) -> Iterator[None]:
        try:
            yield
        except (ApiError, BusError, CommandFailedError, NotRunning, TimeoutError, FileNotFoundError) as error:
            self.errors.append(f"cannot read {subject}: {str(error) or 'timed out'}\n")

    async def save_from_api(self, api: ApiClient) -> None:
        async with asyncio.timeout(API_TIMEOUT_S):
            self._redactor = await create_redactor(api)
            with self.reading("the problems"):
                self.write("problems.txt", "".join(f"{problem}\n" for problem in await find_problems(api, None)))
            for resource, version in (await _listable_resources(api)).items():
                with self.reading(resource):
                    if objects := await list_objects(api, f"{resource}/{version}"):
                        self.write_objects(f"objects/{resource}.yaml", objects)
            await self._save_container_logs(api)

    async def _save_container_logs(self, api: ApiClient) -> None:
        for pod in await list_objects(api, "pods"):
            substitute = self._redactor.log_substitute(pod["metadata"]["namespace"], pod["metadata"]["name"])
            for status in container_statuses(pod):
                stem = f"pods/{pod['metadata']['namespace']}/{pod['metadata']['name']}/{status['name']}"
                for previous, state in ((False, status.get("state")), (True, status.get("lastState"))):
                    if state and "waiting" not in state:
                        name = f"{stem}.previous.log" if previous else f"{stem}.log"
                        with self.reading(name):
                            log = await read_log(api, pod, status["name"], previous=previous, tail=MAX_LOG_LINES)
                            self.write(name, substitute or log)


async def _listable_resources(api: ApiClient) -> dict[str, str]:
    """Return the preferred version of each resource."""
    versions: dict[str, str] = {}
    for path in ("/api", "/apis"):
        for entry in (await api.call("GET", path, accept=DISCOVERY_MEDIA_TYPE))["items"]:
            group = (entry.get("metadata") or {}).get("name", "")
            for version in entry["versions"]:
                for row in version.get("resources") or ():
                    if "watch" in row["verbs"]:  # the others, such as metrics, are computed on request
                        versions.setdefault(f"{row['resource']}.{group}".removesuffix("."), version["version"])
    return versions


def _create_new_directory(wanted: Path) -> Path:
    """Number the name if it is taken, so that no file is overwritten, and no two failures are mixed."""
    wanted.parent.mkdir(parents=True, exist_ok=True)
    numbers, directory = itertools.count(2), wanted
    while True:
        try:
            directory.mkdir()
        except FileExistsError:
            directory = wanted.with_name(f"{wanted.name}-{next(numbers)}")
        else:
            return directory


def save_artifacts(data_dir: Path, directory: Path) -> str:
    """Save what can still be read, and return a message for the user. Raises OSError."""
    artifacts = Artifacts(_create_new_directory(directory))
    with artifacts.reading("the API"), connect(data_dir) as cluster:
        cluster._with_api(artifacts.save_from_api)
    if has_provider(data_dir):  # the log files are in the containers
        with artifacts.reading("the actors"), connect(data_dir) as cluster:
            for name in cluster.status():
                with artifacts.reading(f"the log of {name}"):
                    artifacts.write_actor_log(f"actors/{name}.log", cluster.actor_log(name))
    for log in data_dir.glob("logs/*.log"):
        with artifacts.reading(log.name):
            artifacts.write_actor_log(f"actors/{log.name}", log.read_text(errors="replace"))
    if artifacts.errors:
        artifacts.write("errors.txt", "".join(artifacts.errors))
    remark = "; errors.txt lists what is missing" if artifacts.errors else ""
    return f"Saved logs and objects in {artifacts.directory}{remark}"


if __name__ == "__main__":
    try:
        print(save_artifacts(Path(sys.argv[1]), Path(sys.argv[2])))
    except OSError as error:
        sys.exit(f"Cannot save logs and objects: {error}")
