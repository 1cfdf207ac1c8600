"""Holds the current encryption keys, reloading changed files and polling KMS plugins.

The cluster's own keys are in the EncryptionConfiguration DATA/pki/encryption.yaml. A file named in the cluster config
replaces it, but values encrypted with the cluster's own keys stay readable. An invalid file stops the API server at
startup. At run time, it is logged and the previous keys stay in use.

A cluster from before encryption has no key file. A marker outside pki/ distinguishes it from a cluster that has lost
the file, which must not fall back to plaintext.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.encryption import configuration
from kubus.actors.apiserver.storage.encryption.ciphers import Cipher, IdentityCipher, ciphers_for_provider
from kubus.actors.apiserver.storage.encryption.configuration import Provider, Rule
from kubus.actors.apiserver.storage.encryption.selection import CipherSelector
from kubus.api.machine.file_opener import named_file_fingerprint
from kubus.bus.periodic import next_period
from kubus.path_checks import path_exists
from kubus.runtime.clock import Clock
from kubus.runtime.system.files import Fingerprint, file_fingerprint

MANAGED_CONFIG_FILE = "encryption.yaml"  # in DATA/pki
POLL_INTERVAL_S = 2.0  # interval between checks for changed files; Kubernetes uses a minute
HEALTHY_POLL_S, UNHEALTHY_POLL_S = 60.0, 5.0  # intervals between status checks of healthy and unhealthy KMS plugins


def select_ciphers(
    own: Sequence[Rule],
    named: Sequence[Rule] | None,
    registry: Iterable[Resource],
    ciphers_of: Callable[[Provider], Sequence[Cipher]],
) -> CipherSelector:
    """Combine the rules of the cluster's own key file and of the file that its config names."""
    if named is None:
        return CipherSelector(own, registry, ciphers_of)
    providers = {provider: None for rule in own for provider in rule.providers}
    ciphers = [cipher for provider in providers for cipher in ciphers_of(provider)]
    return CipherSelector(
        named, registry, ciphers_of, [cipher for cipher in ciphers if not isinstance(cipher, IdentityCipher)]
    )


class Keyring:
    def __init__(
        self,
        pki: Path,
        named: Path | None,
        registry: Iterable[Resource],
        clock: Clock,
        log: Any,
        marker: Path | None = None,
    ) -> None:
        """Load the keys. `named` is the path of the encryption_provider_config. Raises InvalidConfigurationError."""
        self.file = named or pki / MANAGED_CONFIG_FILE
        self.generation = 0  # incremented whenever unreadable values may have become readable
        self.on_reload: Callable[[], None] = lambda: None
        self._own_file, self._named = pki / MANAGED_CONFIG_FILE, named
        self._marker = marker  # exists while the cluster's own keys encrypt writes
        self._core = [resource for resource in registry if not resource.group]
        self._clock = clock
        self._log = log
        self._plugins: dict[Provider, Any] = {}
        self._fingerprints = self._tried = self._file_fingerprints()
        self.selection = self._load_ciphers()

    async def run(self) -> None:
        """Reload changed files and poll the KMS plugins until cancelled."""
        checked_at = -HEALTHY_POLL_S
        while True:
            await next_period(POLL_INTERVAL_S)
            self.reload()
            pause_s = UNHEALTHY_POLL_S if any(plugin.fault for plugin in self._plugins.values()) else HEALTHY_POLL_S
            if self._plugins and self._clock.monotonic() - checked_at >= pause_s:
                checked_at = self._clock.monotonic()
                await self.check_kms_plugins()

    def refresh(self) -> None:
        """Reload the key files before a write, so that a process that was paused does not use a removed key."""
        if self._file_fingerprints() != self._tried:
            self.reload()

    def reload(self) -> str:
        """Reload the encryption key files if they changed. Return an error message, or "" on success."""
        fingerprints = self._tried = self._file_fingerprints()
        if fingerprints == self._fingerprints:
            return ""
        try:
            self.selection = self._load_ciphers()
        except InvalidConfigurationError as error:
            self._log.error("could not reload the encryption configuration", error=str(error))
            return str(error)
        self._fingerprints = fingerprints
        self.generation += 1
        self.on_reload()
        self._log.info("encryption configuration reloaded", file=str(self.file))
        return ""

    async def check_kms_plugins(self) -> None:
        plugins = list(self._plugins.values())
        before = [plugin.fault for plugin in plugins]
        await asyncio.gather(*(plugin.check_status() for plugin in plugins))
        for plugin, fault in zip(plugins, before, strict=True):
            if plugin.fault and plugin.fault != fault:
                self._log.warning("KMS provider is unhealthy", provider=plugin.name, reason=plugin.fault)
            elif fault and not plugin.fault:
                self.generation += 1

    def kms_plugin_errors(self) -> dict[str, str]:
        """Return each KMS plugin's error message ("" if healthy) under its upstream health check name."""
        return {f"kms-provider-{i}": plugin.fault for i, plugin in enumerate(self._plugins.values())}

    async def close(self) -> None:
        for plugin in self._plugins.values():
            await plugin.close()

    def _file_fingerprints(self) -> Sequence[Fingerprint]:
        return [file_fingerprint(self._own_file), None if self._named is None else named_file_fingerprint(self._named)]

    def _load_ciphers(self) -> CipherSelector:
        is_required = self._named is None and self._marker is not None and path_exists(self._marker)
        has_own = is_required or path_exists(self._own_file)
        own = configuration.read_encryption_rules(self._own_file) if has_own else ()
        named = None if self._named is None else configuration.read_encryption_rules(self._named)
        selection = select_ciphers(own, named, self._core, self._ciphers_for_provider)
        if self._marker is not None:
            self._update_marker(self._marker, named is None and any(selection.write_prefixes().values()))
        return selection

    def _update_marker(self, marker: Path, uses_own_keys: bool) -> None:
        try:
            if uses_own_keys:
                marker.touch()
            else:
                marker.unlink(missing_ok=True)
        except OSError as error:  # an API server on a full disk still serves reads
            self._log.warning("could not record whether objects are encrypted", error=str(error))

    def _ciphers_for_provider(self, provider: Provider) -> Sequence[Cipher]:
        if provider.kind != configuration.KMS:
            return ciphers_for_provider(provider)
        if provider not in self._plugins:
            # Imported lazily, because gRPC must not be loaded before the fork and most clusters do not need it.
            from kubus.actors.apiserver.storage.encryption.kms import KmsCipher

            self._plugins[provider] = KmsCipher(provider, self._clock)
        return [self._plugins[provider]]
