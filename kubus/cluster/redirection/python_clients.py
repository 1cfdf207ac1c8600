"""Redirects the Python clients for which environment variables are not enough.

- The official client and kubernetes_asyncio read $KUBECONFIG once, and a pytest plugin may have imported them already.
- lightkube, pykube and kopf prefer a Pod's service account whenever its token file exists.

In a Pod, a copy of this file is the `sitecustomize` module of the suite's interpreters. It must therefore work without
Kubus, and on any Python 3.
"""

import importlib.machinery
import importlib.util
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    SetAttribute = Callable[[object, str, object], None]

LIGHTKUBE, PYKUBE, KOPF = "lightkube.config.kubeconfig", "pykube.config", "kopf._core.intents.piggybacking"
TOKEN_READERS = (LIGHTKUBE, PYKUBE, KOPF)
DEFAULT_LOCATION = "KUBE_CONFIG_DEFAULT_LOCATION"


def redirect_imported_clients(set_attribute: "SetAttribute") -> None:
    for name, module in list(sys.modules.items()):
        if name.startswith(("kubernetes.", "kubernetes_asyncio.")):
            if DEFAULT_LOCATION in getattr(module, "__dict__", ()) and "KUBECONFIG" in os.environ:
                set_attribute(module, DEFAULT_LOCATION, os.environ["KUBECONFIG"])
        elif name in TOKEN_READERS:
            _ignore_service_account(module, set_attribute)


def _ignore_service_account(module: "Any", set_attribute: "SetAttribute") -> None:
    """Make a client decide as client-go does, for which a token without the variable does not mean a Pod."""

    def is_in_pod() -> bool:
        return "KUBERNETES_SERVICE_HOST" in os.environ

    if hasattr(module, "has_service_account"):
        has_token = module.has_service_account
        set_attribute(module, "has_service_account", lambda: is_in_pod() and has_token())
        log_in = module.login_with_service_account  # an operator's own handler can call it

        def log_in_from_pod(**options: object) -> object:
            return log_in(**options) if is_in_pod() else None

        for owner in (module, sys.modules["kopf"]):
            set_attribute(owner, "login_with_service_account", log_in_from_pod)
    elif hasattr(getattr(module, "KubeConfig", None), "from_service_account"):
        load = module.KubeConfig.from_service_account

        def load_in_pod(*arguments: object, **options: object) -> object:
            if not is_in_pod():
                is_pykube = module.__name__ == PYKUBE  # each client falls back to the kubeconfig after its own error
                error = FileNotFoundError if is_pykube else importlib.import_module("lightkube").ConfigError
                raise error("KUBERNETES_SERVICE_HOST is not set")
            return load(*arguments, **options)

        set_attribute(module.KubeConfig, "from_service_account", staticmethod(load_in_pod))


class _ClientLoader(importlib.machinery.SourceFileLoader):
    def exec_module(self, module: "Any") -> None:
        super().exec_module(module)
        _ignore_service_account(module, setattr)


class ClientFinder:
    """An import hook for the clients that are imported later."""

    def find_spec(self, name: str, path: "Any" = None, target: object = None) -> "Any":
        spec = importlib.machinery.PathFinder.find_spec(name, path) if name in TOKEN_READERS else None
        if spec and isinstance(spec.loader, importlib.machinery.SourceFileLoader):
            spec.loader = _ClientLoader(name, spec.loader.path)
        return spec


def _run_hidden_sitecustomize() -> None:
    later_directories = sys.path[sys.path.index(os.path.dirname(__file__)) + 1 :]
    spec = importlib.machinery.PathFinder.find_spec(__name__, later_directories)
    if spec and spec.loader:
        sys.modules[__name__] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(sys.modules[__name__])


if __name__ == "sitecustomize":
    sys.meta_path.insert(0, ClientFinder())
    _run_hidden_sitecustomize()
