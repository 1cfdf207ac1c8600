"""Runs kopf handlers with short retry delays."""

import kopf
from small_client import RETRY_S

RESOURCE = ("example.com", "v1", "databases")


@kopf.on.startup()
def configure(settings, **_):
    settings.execution.default_backoff = RETRY_S
    settings.networking.error_backoffs = [RETRY_S] * 20


@kopf.on.login()
def login(**arguments):
    return kopf.login_with_kubeconfig(**arguments)  # the default imports two client libraries at each start


def run():
    kopf.configure()
    kopf.run(standalone=True, namespaces=["default"])
