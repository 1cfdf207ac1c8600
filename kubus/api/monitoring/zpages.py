"""A component's /statusz and /flagz pages (KEP-4827 and KEP-4828), as text or as config.k8s.io objects.

Actors have no command-line flags, so /flagz lists the component's config keys. It omits lists and nested sections,
which can hold credentials.
"""

import time
from collections.abc import Iterable

import msgspec
import orjson

from kubus.api import errors, features
from kubus.api.meta import Object, rfc3339
from kubus.runtime import environment
from kubus.runtime.http_server import PLAIN_TEXT, Response

GATE_BY_PATH = {"/flagz": "ComponentFlagz", "/statusz": "ComponentStatusz"}
GROUP, VERSIONS = "config.k8s.io", ("v1alpha1", "v1beta1")
JSON, YAML = "application/json", "application/yaml"
TEXT_WARNING = (
    "Warning: This endpoint is not meant to be machine parseable, has no formatting compatibility guarantees and is "
    "for debugging purposes only."
)


def enabled_paths() -> list[str]:
    return [path for path, gate in GATE_BY_PATH.items() if features.enabled(gate)]


class ZPages:
    """The pages of one component. `paths` are its other debugging endpoints, and `config` is its config section."""

    def __init__(self, component: str, paths: Iterable[str], config: msgspec.Struct) -> None:
        self._component, self._paths, self._config = component, frozenset(paths), config
        self._started_s = environment.wall()

    def respond(self, path: str, accept: str = "") -> Response | None:
        """Return a page in the first supported format of an Accept header, or None if the path is not served."""
        if path not in enabled_paths():
            return None
        kind = path[1:].title()
        for choice in (accept.strip() or "*/*").split(","):
            media_type, *pairs = (part.strip() for part in choice.split(";"))
            options = dict(pair.partition("=")[::2] for pair in pairs)
            if media_type in ("*/*", "text/*", "text/plain"):
                return Response(200, self._render_text(kind).encode(), PLAIN_TEXT)
            names_kind = (options.get("g"), options.get("as")) == (GROUP, kind) and options.get("v") in VERSIONS
            if media_type in (JSON, YAML) and names_kind:
                document = self._build_object(kind, options["v"])
                encode = orjson.dumps if media_type == JSON else _encode_yaml
                return Response(200, encode(document), media_type)
        refusal = errors.not_acceptable(f"only the following media types are accepted: {JSON}, {YAML}, text/plain")
        return Response(refusal.code, orjson.dumps(refusal.status()), JSON)

    def _build_object(self, kind: str, version: str) -> Object:
        content = self._status() if kind == "Statusz" else {"flags": self._flags()}
        return {"kind": kind, "apiVersion": f"{GROUP}/{version}", "metadata": {"name": self._component}, **content}

    def _render_text(self, kind: str) -> str:
        values = self._status_lines() if kind == "Statusz" else self._flags()
        lines = "".join(f"{name}: {value}\n" for name, value in values.items())
        return f"\n{self._component} {kind.lower()}\n{TEXT_WARNING}\n\n{lines}"

    def _status(self) -> Object:
        return {
            "startTime": rfc3339(self._started_s),
            "uptimeSeconds": max(0, int(environment.wall() - self._started_s)),
            "goVersion": "",
            "binaryVersion": features.current().git_version.removeprefix("v"),
            "emulationVersion": features.current().version,
            "paths": sorted(self._paths.union(enabled_paths()) - {"/statusz"}),
        }

    def _status_lines(self) -> dict[str, str]:
        status = self._status()
        minutes, seconds = divmod(status["uptimeSeconds"], 60)
        return {
            "Started": time.strftime("%a %b %e %H:%M:%S UTC %Y", time.gmtime(self._started_s)),
            "Up": f"{minutes // 60} hr {minutes % 60:02} min {seconds:02} sec",
            "Binary version": status["binaryVersion"],
            "Emulation version": status["emulationVersion"],
            "Paths": " ".join(status["paths"]),
        }

    def _flags(self) -> dict[str, str]:
        return {
            name: value if isinstance(value, str) else orjson.dumps(value).decode()
            for name, value in sorted(msgspec.structs.asdict(self._config).items())
            if isinstance(value, str | int | float)
        }


def _encode_yaml(document: object) -> bytes:
    from kubus.runtime.user_files.writing import dump_api_yaml  # most actors never load a YAML library

    return dump_api_yaml(document).encode()
