"""Find, parse and validate a Dockerfile, and determine which of its stages must be built.

The parser is a port of BuildKit's. The whole Dockerfile is validated before any instruction runs, so errors appear
immediately, even on clusters that run no containers.
"""

import os
import platform
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from e2b_dockerfile_utils import DockerfileInstruction, DockerfileSyntaxError, ShellLex, parse_dockerfile_ast

from kubus.images.context import read_text
from kubus.images.errors import BuildError
from kubus.images.instructions import flag_values, parse_flags, validate_instruction
from kubus.images.mounts import parse_mount_options
from kubus.node.images.archive import ArchiveError
from kubus.node.images.image_names import full_repository_of, is_valid_reference
from kubus.path_checks import is_directory, is_regular_file
from kubus.runtime.system.architecture import go_architecture


@dataclass(frozen=True)
class Stage:
    """A build stage, which starts with FROM and can copy files from earlier stages."""

    number: int
    name: str  # lowercase; empty without AS
    base: DockerfileInstruction
    steps: tuple[DockerfileInstruction, ...]


def split_into_stages(steps: Sequence[DockerfileInstruction]) -> Iterator[Stage]:
    """Split instructions into stages at each FROM."""
    starts = [number for number, step in enumerate(steps) if step.name == "FROM"]
    for number, (start, end) in enumerate(zip(starts, [*starts[1:], len(steps)], strict=True)):
        base = steps[start]
        yield Stage(number, base.args[2].lower() if len(base.args) == 3 else "", base, tuple(steps[start + 1 : end]))


def is_stage_index(name: str) -> bool:
    return re.fullmatch("[0-9]{1,9}", name) is not None


def find_stage_by_name(stages: Sequence[Stage], name: str) -> Stage | None:
    """Return the last stage with this name, or None."""
    return next((stage for stage in reversed(stages) if stage.name == name.lower() != ""), None)


def resolve_from_stage(stages: Sequence[Stage], name: str, user: Stage) -> Stage | None:
    """Return the stage that a `--from` name or index refers to, or None if it refers to an image. Raises BuildError."""
    if "$" in name:
        way = "define a new stage with FROM using ARG from global scope as a workaround"
        raise BuildError(f"variable expansion is not supported for --from, {way}")
    if is_stage_index(name):
        if int(name) >= user.number:
            raise BuildError(f"invalid stage index {name}")
        return stages[int(name)]
    found = find_stage_by_name(stages[: user.number], name)
    if found is None and find_stage_by_name(stages, name):
        raise BuildError(f'cannot copy from stage "{name}", it needs to be defined before current stage "{user.name}"')
    return found


def referenced_stages(step: DockerfileInstruction) -> list[str]:
    """Return the stages and images that an instruction reads through `--from` or `--mount=from=`."""
    if step.name == "RUN":
        return [fields["from"] for fields in map(parse_mount_options, flag_values(step, "mount")) if "from" in fields]
    return [parse_flags(step)["from"]] if step.name == "COPY" and "from" in parse_flags(step) else []


DIRECTIVE_PATTERN = re.compile(r"\s*#\s*(syntax|escape|check)\s*=(.+)", re.I)
STANDARD_FRONTENDS = ("docker/dockerfile", "docker/dockerfile-upstream")
OVERRIDE_ARGUMENTS = {"syntax": "BUILDKIT_SYNTAX", "check": "BUILDKIT_DOCKERFILE_CHECK"}
UNSUPPORTED_ARGUMENTS = ("BUILDKIT_CACHE_MOUNT_NS", "BUILDKIT_SANDBOX_HOSTNAME", "BUILDKIT_MULTI_PLATFORM")
FALSE_VALUES = ("false", "f", "0")


def check_directives(text: str, name: str, arguments: Mapping[str, str]) -> None:
    """Raise BuildError if a parser directive or build argument needs a BuildKit feature that Kubus does not have.

    The Dockerfile parser itself handles the `escape` directive.
    """
    for argument in UNSUPPORTED_ARGUMENTS:
        if arguments.get(argument):
            raise BuildError(f"the build argument {argument} is not supported")
    settings = {}
    lines = text.split("\n")
    first = int(text.startswith("#!"))
    for number, line in enumerate(lines[first:], first + 1):
        if (match := DIRECTIVE_PATTERN.fullmatch(line)) is None:
            break
        settings[match[1].lower()] = (f"{name}:{number}", match[2].strip())
    settings |= {
        key: (argument, arguments[argument]) for key, argument in OVERRIDE_ARGUMENTS.items() if arguments.get(argument)
    }
    checks = {"syntax": _syntax_directive_error, "check": _check_directive_error}
    for key, (location, value) in settings.items():
        if key in checks and (problem := checks[key](value)):
            raise BuildError(f"{location}: {problem}")


def _syntax_directive_error(value: str) -> str:
    """Return an error if `# syntax=` names a non-standard Dockerfile frontend, or else "". The registry is ignored."""
    repository = full_repository_of(value.partition(" ")[0])
    if repository.endswith(tuple(f"/{frontend}" for frontend in STANDARD_FRONTENDS)):
        return ""
    return f"the frontend {value} is not supported; only {STANDARD_FRONTENDS[0]} is"


def _check_directive_error(value: str) -> str:
    for option in value.split(";"):
        key, _, setting = (part.strip() for part in option.partition("="))
        if key not in ("skip", "experimental", "error"):
            return f"invalid check option {option.strip()!r}"
        if key == "error" and setting.lower() not in FALSE_VALUES:
            override = f"--build-arg {OVERRIDE_ARGUMENTS['check']}=skip=all"
            return f"error={setting} is not supported, because Kubus runs no build checks; override it with {override}"
    return ""


DEFAULT_FILE_NAMES = ("Dockerfile", "dockerfile")  # Docker looks for these, in this order
DOCKERFILE_LIKE_NAME = re.compile(r"(.*\.)?(docker|container)file([._-].*)?", re.I)
SCRATCH = "scratch"  # the empty base image
PROXY_ARGUMENTS = ("HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY")
SOURCE_DATE_EPOCH = "SOURCE_DATE_EPOCH"
BASELINE_CPU_VARIANTS = {"amd64": "v1", "arm64": "v8", "arm": "v7"}
IMPLICIT_DOCKERFILE = f"FROM {SCRATCH}\nCOPY . /\n"


@dataclass(frozen=True)
class Dockerfile:
    """A parsed Dockerfile with its build options. `path` is None for the implicit one of a directory that has none.

    `arguments` are the ARG instructions before the first FROM, and `given` has the values of `--build-arg`. `target` is
    the name or index of the stage to build, by default the last one.
    """

    path: Path | None
    arguments: tuple[DockerfileInstruction, ...]
    stages: tuple[Stage, ...]
    escape: str
    given: Mapping[str, str]
    target: str = ""
    mtime: float = 0

    @property
    def name(self) -> str:
        return self.path.name if self.path else ""

    def describe(self, step: DockerfileInstruction) -> str:
        return f"{self.name}:{step.start_line}: {step.original}" if self.name else step.original

    @contextmanager
    def error_location(self, step: DockerfileInstruction) -> Iterator[None]:
        """Add an instruction's location in the Dockerfile to errors that are raised inside the `with` block."""
        try:
            yield
        except (BuildError, ArchiveError, OSError) as error:
            raise BuildError(f"{self.name}:{step.start_line}: {error}" if self.name else str(error)) from error

    def expand_variables(self, text: str, variables: Mapping[str, str], *, is_file: bool = False) -> str:
        """Expand variables and remove quotes. A here-document keeps its quotes, and always escapes with a backslash."""
        escape = "\\" if is_file else self.escape
        lexer = ShellLex(escape, env=variables, skip_unset_env=False, skip_process_quotes=is_file)
        try:
            return lexer.process_word(text)
        except ValueError as error:
            raise BuildError(str(error)) from error

    def resolve_arg(self, text: str, variables: Mapping[str, str]) -> tuple[str, str | None]:
        """Return the name and value of an ARG instruction. Variables in its default are expanded only if needed."""
        name, has_default, default = text.partition("=")
        name = self.expand_variables(name, variables)
        if name in self.given:
            return name, self.given[name]
        return name, self.expand_variables(default, variables) if has_default else None

    def proxy_arguments(self) -> dict[str, str]:
        """Return the build arguments such as HTTP_PROXY, in both letter cases, that every RUN gets without an ARG."""
        given = sorted((name, value) for name, value in self.given.items() if name.upper() in PROXY_ARGUMENTS)
        return {spelling: value for name, value in given for spelling in (name.upper(), name.lower())}

    def global_arguments(self) -> dict[str, str]:
        """Return the global arguments: the predefined ones, and those declared before the first FROM."""
        architecture = go_architecture(platform.machine())
        native = {"PLATFORM": f"linux/{architecture}", "OS": "linux", "ARCH": architecture}
        native |= {"VARIANT": "", "OSVERSION": ""}
        known = {f"{side}{name}": value for side in ("BUILD", "TARGET") for name, value in native.items()}
        known["TARGETSTAGE"] = self.target or self.stages[-1].name or "default"
        known = {name: self.given.get(name, value) for name, value in known.items()}
        for step in self.arguments:
            with self.error_location(step):
                for word in step.args:
                    name, value = self.resolve_arg(word, known)
                    if value is not None:
                        known[name] = value
        return known

    def source_date_epoch(self) -> int | None:
        """Return SOURCE_DATE_EPOCH, from `--build-arg` or a global ARG. Raises BuildError."""
        text = self.given.get(SOURCE_DATE_EPOCH, self.global_arguments().get(SOURCE_DATE_EPOCH, ""))
        if text and not re.fullmatch("[0-9]{1,11}", text):
            raise BuildError(f"invalid {SOURCE_DATE_EPOCH}: {text!r} is not a number of seconds since 1970")
        return int(text) if text else None

    def unused_arguments(self, triggers: Iterable[DockerfileInstruction]) -> list[str]:
        """Return the build arguments that have no effect, because no ARG declares them."""
        steps = (*self.arguments, *(step for stage in self.stages for step in stage.steps), *triggers)
        declared = {word.partition("=")[0] for step in steps if step.name == "ARG" for word in step.args}
        predefined = {*self.global_arguments(), *OVERRIDE_ARGUMENTS.values(), SOURCE_DATE_EPOCH}
        return sorted(self.given.keys() - declared - predefined - self.proxy_arguments().keys())

    def required_stages(self) -> list[Stage]:
        """Return the target stage and the stages that it depends on, in build order. Raises BuildError."""
        wanted = self._target_stage()
        found = {wanted.number: wanted}
        for stage in reversed(self.stages[: wanted.number + 1]):
            if stage.number in found:
                found |= {source.number: source for source in self._stage_dependencies(stage)}
        return [found[number] for number in sorted(found)]

    def required_images(self) -> list[str]:
        """Return the images that the required stages name in FROM and `--from`. Raises BuildError."""
        references = []
        for stage in self.required_stages():
            if isinstance(base := self.resolve_base(stage), str):
                references.append(base)
            names = (name for step in stage.steps for name in referenced_stages(step))
            references += [name for name in names if resolve_from_stage(self.stages, name, stage) is None]
        return [name for name in dict.fromkeys(references) if name != SCRATCH and is_valid_reference(name)]

    def _target_stage(self) -> Stage:
        found = find_stage_by_name(self.stages, self.target) if self.target else self.stages[-1]
        if found is None and is_stage_index(self.target) and int(self.target) < len(self.stages):
            found = self.stages[int(self.target)]
        if found is None:
            raise BuildError(f'{self.name}: target stage "{self.target}" could not be found')
        return found

    def _stage_dependencies(self, stage: Stage) -> Iterator[Stage]:
        if isinstance(base := self.resolve_base(stage), Stage):
            yield base
        for step in stage.steps:
            with self.error_location(step):
                found = [resolve_from_stage(self.stages, name, stage) for name in referenced_stages(step)]
            yield from filter(None, found)

    def resolve_base(self, stage: Stage) -> Stage | str:
        """Return the earlier stage or image reference that a stage's FROM names. Raises BuildError if it is invalid."""
        known = self.global_arguments()
        with self.error_location(stage.base):
            if (wanted := parse_flags(stage.base).get("platform")) is not None:
                _check_platform(self.expand_variables(wanted, known))
            reference = self.expand_variables(stage.base.args[0], known)
            before = find_stage_by_name(self.stages[: stage.number], reference)
            if before is None and not is_valid_reference(reference):
                raise BuildError(f"FROM {reference}: invalid reference format")
        return before or reference


def _check_platform(text: str) -> None:
    native = go_architecture(platform.machine())
    architecture, _, variant = text.lower().removeprefix("linux/").partition("/")
    is_native = go_architecture(architecture) == native and variant in ("", BASELINE_CPU_VARIANTS.get(native))
    if not is_native and text.lower() != "linux":
        raise BuildError(f"FROM --platform={text} is not supported; this machine builds only for linux/{native}")


def load_dockerfile(
    folder: Path, dockerfile: Path | None = None, arguments: Mapping[str, str] | None = None, target: str = ""
) -> Dockerfile:
    """Return the validated Dockerfile for a build context. Raises BuildError."""
    if not is_directory(folder):
        raise BuildError(f"{folder} is not a directory")
    path = dockerfile or find_default_dockerfile(folder)
    plan = _parse_dockerfile(read_text(path) if path else IMPLICIT_DOCKERFILE, path, arguments or {}, target)
    plan.required_stages()
    plan.source_date_epoch()
    return replace(plan, mtime=(path or folder).stat().st_mtime)


def find_default_dockerfile(folder: Path) -> Path | None:
    """Return the default Dockerfile, or None.

    Raises BuildError if only a similarly named file exists, because the build would silently just copy the directory.
    """
    for name in DEFAULT_FILE_NAMES:
        if os.path.lexists(folder / name):
            return folder / name
    if similar := sorted(
        path for path in folder.iterdir() if DOCKERFILE_LIKE_NAME.fullmatch(path.name) and is_regular_file(path)
    ):
        raise BuildError(
            f"{folder} has no {DEFAULT_FILE_NAMES[0]}; to build from {similar[0].name}, pass --file {similar[0]}"
        )
    return None


def _parse_dockerfile(text: str, path: Path | None, given: Mapping[str, str], target: str) -> Dockerfile:
    name = path.name if path else ""
    check_directives(text, name, given)
    try:
        ast = parse_dockerfile_ast(text)
    except DockerfileSyntaxError as error:
        raise BuildError(f"{name}:{error.line}: {str(error).partition(': ')[2]}") from error
    except RecursionError as error:
        raise BuildError(f"{name}: a JSON array is nested too deeply") from error
    steps = ast.instructions
    first = next((number for number, step in enumerate(steps) if step.name != "ARG"), len(steps))
    if first == len(steps) or steps[first].name != "FROM":
        raise BuildError(f"{name}: the first instruction must be FROM")
    plan = Dockerfile(
        path, tuple(steps[:first]), tuple(split_into_stages(steps[first:])), ast.escape_token, given, target
    )
    for step in steps:
        with plan.error_location(step):
            validate_instruction(step)
    return plan
