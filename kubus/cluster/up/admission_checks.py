"""Validates the admission settings of a config with the API server's reader, before an API server fails on them."""

from kubus.api.config import ClusterConfig
from kubus.runtime.config import LoadedConfig


def check_admission(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError if the inline admission settings are invalid."""
    config = loaded.value.apiserver
    if config.admission is None and "EventRateLimit" not in config.enable_admission_plugins:
        return  # no other plugin needs a configuration
    if config.admission and not config.admission.config:
        if not config.admission.config_file:
            raise loaded.error(["apiserver", "admission"], "expected config or config_file")
        return
    # These imports are slow, and most configs do not need them.
    from kubus.actors.apiserver.admission.plugins.settings import check_inline_settings
    from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError

    try:
        check_inline_settings(config)
    except InvalidConfigurationError as error:
        key, _, problem = str(error).partition(": ")  # the reader's messages start with the config key
        raise loaded.error(key.split("."), problem) from error
