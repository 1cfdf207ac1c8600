"""Loads the AuthenticationConfiguration and the AuthorizationConfiguration, and applies changes to their files."""

from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.authentication.jwt_issuers import load_authentication
from kubus.actors.apiserver.authentication.oidc import OidcAuthenticator, create_https_fetcher
from kubus.actors.apiserver.authorization.authorization_config import load_authorizers
from kubus.actors.apiserver.authorization.webhook_authorizer import WebhookAuthorizer, create_review_sender
from kubus.actors.apiserver.request.server import Server
from kubus.api.config import AccessConfig, ApiServerConfig
from kubus.runtime.clock import Clock
from kubus.runtime.problems import set_problem
from kubus.runtime.system.followed_file import FollowedFile
from kubus.runtime.user_files.files import UserFileError, read_bytes


class AccessConfiguration:
    def __init__(self, config: ApiServerConfig, data_dir: Path, clock: Clock, log: Any) -> None:
        """Load both configurations. Raises InvalidConfigurationError."""
        self._config, self._data_dir, self._clock, self._log = config, data_dir, clock, log
        # The files are read before they are loaded, so that no change in between is missed.
        self._authentication_file = self._followed_file(config.authentication)
        self._authorization_file = self._followed_file(config.authorization)
        self.issuers, self.anonymous_paths = self._load_authentication()
        self.authorizers = self._load_authorizers()

    def follow(self, server: Server) -> Iterator[Coroutine[Any, Any, None]]:
        """Yield a coroutine for each file, which applies its changes to the server until it is cancelled."""
        for kind, file, apply in (
            ("AuthenticationConfiguration", self._authentication_file, self._apply_authentication),
            ("AuthorizationConfiguration", self._authorization_file, self._apply_authorization),
        ):
            if file is not None:
                yield file.follow(partial(self._reload, kind, partial(apply, server)))

    def _followed_file(self, source: AccessConfig | None) -> FollowedFile | None:
        """Return None for an inline configuration, and for an unreadable file, which loading then reports."""
        if source is None or not source.config_file:
            return None
        try:
            return FollowedFile(self._data_dir / source.config_file, read_bytes)
        except OSError, UserFileError:
            return None

    def _reload(self, kind: str, apply: Callable[[], None]) -> None:
        try:
            apply()
        except (InvalidConfigurationError, UserFileError, OSError) as error:
            set_problem(f"cannot reload the {kind}", str(error))
        else:
            set_problem(f"cannot reload the {kind}")
            self._log.info("configuration reloaded", kind=kind)

    def _apply_authentication(self, server: Server) -> None:
        previous = self.anonymous_paths
        self.issuers, self.anonymous_paths = self._load_authentication()
        server.bearer.issuers = self.issuers  # each fetches its keys for its first token
        if self.anonymous_paths != previous:  # otherwise envtest's --anonymous-auth stays in effect
            server.anonymous_paths = self.anonymous_paths

    def _apply_authorization(self, server: Server) -> None:
        self.authorizers = self._load_authorizers()
        server.authorizer.set_steps(self.authorizers)

    def _load_authentication(self) -> tuple[tuple[OidcAuthenticator, ...], frozenset[str] | None]:
        settings = load_authentication(self._config, self._data_dir)
        issuers = tuple(
            OidcAuthenticator(each, create_https_fetcher(each.authority_file, each.authority), self._clock, self._log)
            for each in settings.issuers
        )
        return issuers, settings.anonymous_paths

    def _load_authorizers(self) -> list[str | WebhookAuthorizer]:
        return [
            step
            if isinstance(step, str)
            else WebhookAuthorizer(step, create_review_sender(step.endpoint), self._clock, self._log)
            for step in load_authorizers(self._config, self._data_dir)
        ]
