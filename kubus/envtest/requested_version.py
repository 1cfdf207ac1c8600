"""Finds the Kubernetes version that a project requests, in its Makefile and when a suite starts a control plane."""

import re
from collections.abc import Mapping

from kubus.api.features import DEFAULT_VERSION
from kubus.api.features.tables import VERSIONS
from kubus.envtest.flags import StartError, Values

MAKE_VARIABLE = "KUBUS_ENVTEST_REQUESTED_VERSION"  # exported by make
_STORE_DIRECTORY = re.compile(r"(?:^|/)(\d+\.\d+\.\d+)-\w+-\w+/*$")  # setup-envtest's, such as 1.33.0-linux-amd64
_SELECTOR = re.compile(r"(<=|>=|<|>|~|)v?1\.(\d+)(?:\.(\d+|x|\*))?!?")
_USE_COMMAND = re.compile(r"envtest\S*\s+(?:-\S+\s+)*use\b(.*)", re.I)
_FLAG = re.compile(r"(?<!\S)(?:(?:-p|-v|--print|--bin-dir|--os|--arch|--index)\s+\S+|-\S+)")
_VERSION_WORD = re.compile(r"""\s*["']?(\$\(\w+\)|\$\{\w+}|v?1\.\d+(?:\.\w+)?|latest)(?:\.x)?!?(?:["')\s]|$)""")
_CAPTURED_OUTPUT = re.compile(r"\$\(shell|\$\$\(|`|(?<!\|)\|(?!\|)|>(?!\s*/dev/null|&)")
_FILE_COMMAND = re.compile(r"\b(?:cp|ln|mv|rsync|install|chmod|rm)\s.*KUBEBUILDER_ASSETS")


def find_in_makefile(text: str) -> str | None:
    """Return the make expression for the version that a Makefile passes to `setup-envtest use`.

    With a result, setup-envtest is made to print Kubus' directory. The result is therefore None unless that output only
    sets KUBEBUILDER_ASSETS: a Makefile that copies or links the programs would overwrite the real ones.
    """
    expressions = set()
    for line in re.sub(r"#.*", "", text.replace("\\\n", " ")).splitlines():
        if _FILE_COMMAND.search(line):
            return None
        if command := _USE_COMMAND.search(line):
            word = _VERSION_WORD.match(_FLAG.sub("", command[1]))
            sets_variable = re.search(r"KUBEBUILDER_ASSETS\s*[:?]?=", line[: command.start()])
            if word is None or (_CAPTURED_OUTPUT.search(line) and not sets_variable):
                return None
            expressions.add(word[1])
    return expressions.pop() if len(expressions) == 1 else None


def select(values: Values, environment: Mapping[str, str]) -> tuple[str, str]:
    """Return the requested version and the source of the request, in envtest's precedence. Raises StartError."""
    requests = {
        "DownloadBinaryAssetsVersion": values.text("kubus-download-version"),
        "KUBEBUILDER_ASSETS": _version_of_directory(environment.get("KUBEBUILDER_ASSETS", "")),
        "the Makefile": environment.get(MAKE_VARIABLE, "").strip("\"' "),
        "BinaryAssetsDirectory": _version_of_directory(values.text("kubus-assets-directory")),
    }
    for source, selector in requests.items():
        if selector:
            if version := _newest_match(selector):
                return version, f"requested by {source}"
            raise StartError(
                f"{source} requests Kubernetes {selector}, which Kubus does not support; "
                f"select one of {', '.join(VERSIONS)} with --kubernetes-version"
            )
    return DEFAULT_VERSION, "the default"


def _version_of_directory(path: str) -> str:
    match = _STORE_DIRECTORY.search(path)
    return match[1] if match else ""


def _newest_match(selector: str) -> str | None:
    """Return the newest version that matches a selector of setup-envtest, such as 1.33.x or <1.35.

    A version after the default is chosen only if the default does not match.
    """
    if selector.startswith("latest"):
        return DEFAULT_VERSION
    if not (match := _SELECTOR.fullmatch(selector)):
        return None
    operator, minor, has_patch = match[1], int(match[2]), (match[3] or "").isdecimal()
    includes_minor = {"<": has_patch and match[3] != "0", ">": has_patch}.get(operator, True)
    for version in (DEFAULT_VERSION, *reversed(VERSIONS)):
        candidate = int(version.partition(".")[2])
        if includes_minor if candidate == minor else operator.startswith("<" if candidate < minor else ">"):
            return version
    return None
