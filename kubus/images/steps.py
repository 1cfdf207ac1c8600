"""Execute the instructions of one Dockerfile stage in order. The instructions have already been validated."""

import posixpath
import re
import tarfile
import time
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from e2b_dockerfile_utils import DockerfileHeredoc, DockerfileInstruction, chomp_heredoc_content

from kubus.images.container import SCRIPT_PATH, RunCommand
from kubus.images.copy_instruction import CopyInstruction, InlineSourceFile, compile_exclude_patterns
from kubus.images.dockerfile import Dockerfile
from kubus.images.entries import Entry, FileContent
from kubus.images.errors import BuildError
from kubus.images.image import Image
from kubus.images.instructions import (
    check_stop_signal,
    flag_values,
    is_flag_enabled,
    is_heredoc,
    parse_flags,
    parse_healthcheck,
    parse_mounts,
)
from kubus.images.mounts import Mount
from kubus.images.permissions import parse_mode, resolve_owner, resolve_user
from kubus.images.sources import CopySource
from kubus.images.triggers import ONBUILD_CONFIG_KEY, trigger_text
from kubus.images.urls import file_name_from_url, url_sources

DEFAULT_SHELL = ["/bin/sh", "-c"]
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The settings of an image that has no base.
SCRATCH_IMAGE_SETTINGS = {"Env": [f"PATH={DEFAULT_PATH}"], "WorkingDir": "/"}
# SOURCE_DATE_EPOCH makes Python validate compiled files by hash, so they stay valid when a cached RUN is applied over
# sources with other times. The value is 1980, the first year that a zip file can store.
RUN_ENVIRONMENT = {"SOURCE_DATE_EPOCH": "315532800"}
PORT_PATTERN = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(?:/(tcp|udp|sctp))?", re.I | re.A)
MAX_PORT = 65535


class BuilderServices(Protocol):
    """The operations, such as downloads and running commands, that Dockerfile instructions need from the builder."""

    def copy_source(self, name: str) -> CopySource:
        """Return the files of the stage or image that `--from` names, or the build context for an empty name."""

    def copy(self, copy: CopyInstruction, line: str, warn: Callable[[str], None]) -> None:
        """Add copied files to the current image as a layer. `line` is the instruction for display."""

    def download(self, address: str, digest: str) -> Path:
        """Download a URL and return the file's path. If `digest` is not empty, the content must match it."""

    def run(self, command: RunCommand) -> None:
        """Run a command on the current image and add its changes as a layer."""

    def warn(self, message: str) -> None:
        """Print a warning."""


class StageExecutor:
    """Executes the instructions of one build stage. `settings` is the image's `config`, copied from its base image."""

    def __init__(self, dockerfile: Dockerfile, image: Image, services: BuilderServices) -> None:
        self.settings: dict[str, Any] = dict(image.config.get("config") or SCRATCH_IMAGE_SETTINGS)
        self._dockerfile, self._image, self._files, self._services = dockerfile, image, image.files, services
        self._global_arguments = dockerfile.global_arguments()
        # ARG and ENV share one namespace, in which the later instruction wins. Only ENV is stored in the image.
        self._variables = image.variables
        inherited = self._environment()
        self._set_environment(inherited | {"PATH": inherited.get("PATH", DEFAULT_PATH)})
        self._has_command = False
        self._line = 0

    def execute(self, steps: Iterable[DockerfileInstruction]) -> None:
        """Execute each instruction with its `_execute_NAME` method. Raises BuildError with the line number."""
        for step in steps:
            self._line = step.start_line
            with self._dockerfile.error_location(step):
                getattr(self, f"_execute_{step.name.lower()}")(step)

    def _warn(self, message: str) -> None:
        self._services.warn(f"{self._dockerfile.name}:{self._line}: {message}")

    def _environment(self) -> dict[str, str]:
        return {name: value for name, _, value in (each.partition("=") for each in self.settings.get("Env") or ())}

    def _set_environment(self, values: dict[str, str]) -> None:
        self.settings["Env"] = [f"{name}={value}" for name, value in (self._environment() | values).items()]
        self._variables |= values

    def _expand_variables(self, text: str) -> str:
        return self._dockerfile.expand_variables(text, self._variables)

    def _expanded_args(self, step: DockerfileInstruction) -> list[str]:
        return [self._expand_variables(word) for word in step.args]

    def _key_value_pairs(self, step: DockerfileInstruction) -> dict[str, str]:
        """Return the names and values that an ENV or LABEL instruction sets."""
        words = self._expanded_args(step)
        if "" in words[::3]:
            raise BuildError(f"{step.name} names can not be blank")
        return dict(zip(words[::3], words[1::3], strict=True))

    def _execute_arg(self, step: DockerfileInstruction) -> None:
        for word in step.args:
            name, value = self._dockerfile.resolve_arg(word, self._variables)
            value = self._global_arguments.get(name) if value is None else value
            if value is not None:
                self._variables[name] = value

    def _execute_env(self, step: DockerfileInstruction) -> None:
        self._set_environment(self._key_value_pairs(step))

    def _execute_healthcheck(self, step: DockerfileInstruction) -> None:
        self.settings["Healthcheck"] = parse_healthcheck(step)

    def _execute_maintainer(self, step: DockerfileInstruction) -> None:
        self._image.config["author"] = step.args[0]

    def _execute_label(self, step: DockerfileInstruction) -> None:
        self.settings["Labels"] = (self.settings.get("Labels") or {}) | self._key_value_pairs(step)

    def _execute_cmd(self, step: DockerfileInstruction) -> None:
        self.settings["Cmd"], self._has_command = self._command_argv(step), True

    def _execute_entrypoint(self, step: DockerfileInstruction) -> None:
        """Set the entrypoint and clear any inherited CMD, which was meant for the base image's entrypoint."""
        self.settings["Entrypoint"] = self._command_argv(step)
        if not self._has_command:
            self.settings.pop("Cmd", None)

    def _command_argv(self, step: DockerfileInstruction) -> list[str]:
        shell = () if step.json or not step.args else self.settings.get("Shell") or DEFAULT_SHELL
        return [*shell, *step.args]

    def _execute_shell(self, step: DockerfileInstruction) -> None:
        self.settings["Shell"] = list(step.args)

    def _execute_run(self, step: DockerfileInstruction) -> None:
        text, script = run_command_and_script(step)
        words = step.args if step.json else [*(self.settings.get("Shell") or DEFAULT_SHELL), text]
        self._services.run(
            RunCommand(
                self._dockerfile.describe(step),
                tuple(words),
                RUN_ENVIRONMENT | self._variables,
                self._absolute_path("."),
                resolve_user(self.settings.get("User") or "", self._files),
                has_network=parse_flags(step).get("network") != "none",
                script=script,
                proxies=self._dockerfile.proxy_arguments(),
                mounts=self._resolve_mounts(step),
            )
        )

    def _resolve_mounts(self, step: DockerfileInstruction) -> tuple[Mount, ...]:
        found = parse_mounts(step, self._expand_variables)
        placed = tuple(replace(mount, target=mount.target and self._absolute_path(mount.target)) for mount in found)
        if any(mount.target == "/" for mount in placed):
            raise BuildError('invalid mount target "/"')
        return placed

    def _execute_expose(self, step: DockerfileInstruction) -> None:
        ports = dict(self.settings.get("ExposedPorts") or {})
        for word in " ".join(self._expanded_args(step)).split():
            found = PORT_PATTERN.fullmatch(word)
            first, last = (int(found[1]), int(found[2] or found[1])) if found else (0, 0)
            if found is None or not 0 < first <= last <= MAX_PORT:
                raise BuildError(f"EXPOSE: invalid containerPort: {word}")
            ports |= {f"{port}/{(found[3] or 'tcp').lower()}": {} for port in range(first, last + 1)}
        self.settings["ExposedPorts"] = ports

    def _execute_onbuild(self, step: DockerfileInstruction) -> None:
        self.settings[ONBUILD_CONFIG_KEY] = [*self.settings.get(ONBUILD_CONFIG_KEY, ()), trigger_text(step)]

    def _execute_stopsignal(self, step: DockerfileInstruction) -> None:
        self.settings["StopSignal"] = self._expanded_args(step)[0]
        check_stop_signal(self.settings["StopSignal"])

    def _execute_user(self, step: DockerfileInstruction) -> None:
        self.settings["User"] = self._expanded_args(step)[0]

    def _execute_volume(self, step: DockerfileInstruction) -> None:
        paths = self._expanded_args(step)
        if "" in paths:
            raise BuildError("VOLUME specified can not be an empty string")
        self.settings["Volumes"] = (self.settings.get("Volumes") or {}) | {path: {} for path in paths}

    def _execute_workdir(self, step: DockerfileInstruction) -> None:
        """Set the working directory. If it is missing, create it with the current USER as its owner."""
        directory = self.settings["WorkingDir"] = self._absolute_path(self._expanded_args(step)[0])
        if not self._files.is_folder(directory):
            uid, gid = resolve_owner(self.settings.get("User") or "", self._files) or (0, 0)
            self._files.make_directories(directory, Entry(uid=uid, gid=gid, mtime=self._dockerfile.mtime))

    def _absolute_path(self, path: str) -> str:
        """Resolve a path against the working directory, without a trailing slash."""
        return posixpath.normpath(posixpath.join("/", self.settings.get("WorkingDir") or "", path)).replace("//", "/")

    def _execute_copy(self, step: DockerfileInstruction) -> None:
        flags = {name: self._expand_variables(value) for name, value in parse_flags(step).items()}
        target = self._expand_variables(step.args[-1])
        place = self._absolute_path(target)
        if is_flag_enabled(step, "link") and self._files.resolve(place) != place.lstrip("/"):
            self._warn(f"--link follows the symbolic link in {place}; BuildKit would replace it with a directory")
        self._services.copy(
            CopyInstruction(
                self._services.copy_source(flags.get("from", "")),
                self._copy_sources(step, flags.get("checksum", "")),
                place,
                into=target.endswith("/") or posixpath.basename(target) in (".", ".."),
                owner=resolve_owner(flags.get("chown", ""), self._files),
                mode=parse_mode(flags.get("chmod", "")),
                unpacks=step.name == "ADD" and is_flag_enabled(step, "unpack", default=True),
                excluded=compile_exclude_patterns(map(self._expand_variables, flag_values(step, "exclude"))),
                keeps_parents=is_flag_enabled(step, "parents"),
            ),
            self._dockerfile.describe(step),
            self._warn,
        )

    _execute_add = _execute_copy

    def _copy_sources(self, step: DockerfileInstruction, checksum: str) -> list[str | InlineSourceFile]:
        """Return the sources in the order in which they are copied: paths and URLs, then here-documents."""
        paths = [self._expand_variables(word) for word in step.args[:-1] if not (step.heredocs and is_heredoc(word))]
        urls = url_sources(paths, checksum) if step.name == "ADD" else []
        sources = [self._download_source(step, path, checksum) if path in urls else path for path in paths]
        return [*sources, *(self._heredoc_file(step, heredoc) for heredoc in step.heredocs)]

    def _download_source(self, step: DockerfileInstruction, url: str, checksum: str) -> InlineSourceFile:
        path = self._services.download(url, checksum)
        entry = Entry(tarfile.REGTYPE, 0o600, content=FileContent(str(path)), mtime=path.stat().st_mtime)
        return InlineSourceFile(file_name_from_url(url), entry, is_flag_enabled(step, "unpack"))

    def _heredoc_file(self, step: DockerfileInstruction, heredoc: DockerfileHeredoc) -> InlineSourceFile:
        """Return a here-document as a file. It has the Dockerfile's mtime if only the Dockerfile affects its
        content.
        """
        literal = chomp_heredoc_content(heredoc.content) if heredoc.chomp else heredoc.content
        text = self._dockerfile.expand_variables(literal, self._variables, is_file=True) if heredoc.expand else literal
        is_constant = not (heredoc.expand and "$" in literal) and any(step in s.steps for s in self._dockerfile.stages)
        mtime = self._dockerfile.mtime if is_constant else time.time()
        content = text.encode(errors="surrogateescape")
        return InlineSourceFile(heredoc.name, Entry(tarfile.REGTYPE, 0o644, content=content, mtime=mtime))


def run_command_and_script(step: DockerfileInstruction) -> tuple[str, str]:
    """Return the shell command of a RUN, and the script that it executes ("" if there is none).

    For `RUN <<END`, the here-document is the command, or a script if it starts with `#!`. Here-documents in any other
    position are passed to the shell unchanged.
    """
    line = step.args[0]
    if not step.heredocs or not is_heredoc(line):
        return "\n".join([line, *(f"{each.content}{each.name}" for each in step.heredocs)]), ""
    text = chomp_heredoc_content(step.heredocs[0].content) if step.heredocs[0].chomp else step.heredocs[0].content
    return (SCRIPT_PATH, text) if text.startswith("#!") else (text, "")
