"""Validates the `scheduler` section of a config, and replaces its `config_file` with the file's content.

The saved config then has the whole policy, so other machines, snapshots and the scheduler's user do not need the file.
"""

import re
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig, SchedulerConfig
from kubus.runtime.config import ConfigError, LoadedConfig
from kubus.runtime.user_files.documents import KeyPath, format_key_path, read_settings
from kubus.runtime.user_files.files import UserFileError, log_warning

_CLASS_PATTERN = re.compile(r"\w+(\.\w+)*:\w+")


def with_checked_scheduler(loaded: LoadedConfig[ClusterConfig], base: Path) -> ClusterConfig:
    """Return the config with the scheduler's file inline. Raises ConfigError, with a line for each problem."""
    section = loaded.value.scheduler
    if not section:
        return loaded.value
    from kubus.api.scheduler_profiles import BUILTIN_PLUGINS, InvalidProfilesError, without_tuning

    errors: list[Exception] = []
    for name, target in section.plugins.items():
        if name in BUILTIN_PLUGINS:
            errors.append(loaded.error(["scheduler", "plugins", name], "a built-in plugin has this name"))
        if not _CLASS_PATTERN.fullmatch(target):
            errors.append(loaded.error(["scheduler", "plugins", name], f'expected "module:Class", got {target!r}'))
    if section.config and section.config_file:
        raise loaded.error(["scheduler", "config_file"], "config and config_file are mutually exclusive")
    try:
        file = read_settings(base / section.config_file) if section.config_file else None
    except OSError as error:
        raise loaded.error(["scheduler", "config_file"], f"{base / section.config_file}: {error.strerror}") from error
    except UserFileError as error:
        raise ConfigError(str(error)) from error
    document = (file.value or {}) if file else section.config or None

    def located(place: KeyPath, problem: str) -> Exception:
        if file:
            return file.error(place, f"{format_key_path(place) or 'the document'}: {problem}")
        return loaded.error(["scheduler", "config", *place], problem)

    try:
        document = without_tuning(document, lambda *each: log_warning(str(located(*each))), section.plugins)
    except InvalidProfilesError as error:
        errors += [located(*each) for each in error.problems]
    if errors:
        raise ConfigError("\n".join(map(str, errors)))
    return msgspec.structs.replace(loaded.value, scheduler=SchedulerConfig(section.plugins, document or {}))
