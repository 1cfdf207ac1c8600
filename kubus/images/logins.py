"""The credentials of `docker login`, which are in Docker's config file or in a credential helper that it names.

A helper needs the user's session, such as a keychain. So a build that runs in a container or a user namespace gets the
credentials for its base images beforehand, and no others.
"""

import base64
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from kubus.images.dockerfile import Dockerfile
from kubus.images.errors import BuildError
from kubus.node.images.image_names import DEFAULT_REGISTRY, full_repository_of
from kubus.node.images.pull_secrets import credentials_for_image
from kubus.node.records import ImageAuth
from kubus.runtime.user_files.documents import read_settings
from kubus.runtime.user_files.files import UserFileError, log_warning

LOGINS_VARIABLE = "KUBUS_BUILD_LOGINS"  # carries them into a node's container
HELPER_TIMEOUT_S = 120.0  # a helper may ask for a passphrase
# Of the protocol of credential helpers.
DOCKER_HUB_SERVER = "https://index.docker.io/v1/"
TOKEN_USERNAME = "<token>"
NOT_FOUND = "credentials not found"

Logins = Mapping[str, list[ImageAuth]]  # by image reference, as the Dockerfile has it


class _DockerConfig(msgspec.Struct, rename="camel"):
    auths: dict[str, Any] | None = None
    creds_store: str | None = None
    cred_helpers: dict[str, str] | None = None


class _HelperReply(msgspec.Struct):
    """Docker ignores the case of these keys."""

    secret: str
    username: str = ""


def logins_for(plan: Dockerfile) -> Logins:
    """Raises BuildError for an invalid Dockerfile."""
    return {reference: docker_credentials(reference) for reference in plan.required_images()}


def as_variables(logins: Logins) -> dict[str, str]:
    return {LOGINS_VARIABLE: msgspec.json.encode(logins).decode()}


def passed_logins() -> Logins:
    """Return what the caller has passed with `as_variables`. Raises BuildError."""
    try:
        return msgspec.json.decode(os.environ.get(LOGINS_VARIABLE) or "{}", type=dict[str, list[ImageAuth]])
    except msgspec.DecodeError as error:
        raise BuildError(f"${LOGINS_VARIABLE}: {error}") from error


def docker_credentials(reference: str) -> list[ImageAuth]:
    """Return the credentials to try for an image. A failure is only a warning, because the image may be public."""
    path = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker") / "config.json"
    if not os.path.isfile(path):
        return []
    try:
        config = msgspec.convert(read_settings(path).value or {}, _DockerConfig)
    except (OSError, UserFileError, msgspec.ValidationError) as error:
        log_warning(f"Pulling without Docker's credentials in {path}: {error}")
        return []
    registry = full_repository_of(reference).partition("/")[0]
    server = DOCKER_HUB_SERVER if registry == DEFAULT_REGISTRY else registry
    helper = (config.cred_helpers or {}).get(server, config.creds_store)
    # `docker login` leaves an empty entry for each registry whose password is in a helper.
    stored = msgspec.json.encode({"auths": {name: entry for name, entry in (config.auths or {}).items() if entry}})
    secret = {"data": {".dockerconfigjson": base64.b64encode(stored).decode()}}
    in_file = [login for entry in credentials_for_image(reference, [secret]) for login in _token_first(entry)]
    return [*(_ask_helper(helper, server) if helper else ()), *in_file]


def _token_first(entry: ImageAuth) -> list[ImageAuth]:
    """Docker prefers an entry's identity token, which containerd ignores if it comes with a user name."""
    if not entry.identity_token:
        return [entry]
    return [ImageAuth(identity_token=entry.identity_token), *([entry] if entry.password else [])]


def _ask_helper(helper: str, server: str) -> list[ImageAuth]:
    program = f"docker-credential-{helper}"
    try:
        result = subprocess.run([program, "get"], input=server.encode(), capture_output=True, timeout=HELPER_TIMEOUT_S)
        if result.returncode == 0:
            fields = msgspec.json.decode(result.stdout, type=dict[str, Any])
            reply = msgspec.convert({key.lower(): value for key, value in fields.items()}, _HelperReply)
            is_token = reply.username == TOKEN_USERNAME
            login = ImageAuth(identity_token=reply.secret) if is_token else ImageAuth(reply.username, reply.secret)
            return [login] if reply.secret else []
        problem = (result.stdout + result.stderr).decode(errors="replace").strip() or f"exit status {result.returncode}"
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        problem = str(error)
    if NOT_FOUND not in problem:
        log_warning(f"{program} gave no credentials for {server}: {problem}")
    return []
