"""The `kube-apiserver` program, which runs the API server actor in the data directory of the `etcd` program."""

import http.client
import os
import sys
import time
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.config import ClusterConfig
from kubus.cluster.placement import actor_names
from kubus.envtest import components, controllers, credentials, options, process, report, requested_version
from kubus.envtest.assets import CACHE_VARIABLE
from kubus.envtest.etcd import parse_client_url
from kubus.envtest.flags import ETCD, KUBE_APISERVER, StartError, Values
from kubus.path_checks import is_symlink, path_exists
from kubus.runtime import cluster_time

ETCD_TIMEOUT_S = 20.0  # as long as envtest waits for a program
ETCD_RETRY_S = 0.05


def run(values: Values, parent: int, selected: list[str]) -> int:
    """Run the API server and the selected components until SIGTERM, and return the exit status. Raises StartError."""
    version_source = "set explicitly"
    if report.VARIABLE in os.environ and not values.text("emulated-version"):
        version, version_source = requested_version.select(values, os.environ)
        values = values.with_text("emulated-version", version)
    own = options.build_options(values, selected)
    config = msgspec.convert(options.build_config(values, selected), ClusterConfig)
    request_headers = credentials.read_request_header_settings(values)
    for warning in options.find_warnings(values):
        print(f"{KUBE_APISERVER} (Kubus): warning: {warning}", file=sys.stderr)
    cert_dir = Path(values.text("cert-dir")).absolute()
    data_dir = _request_data_dir(*parse_client_url(values, "etcd-servers"))
    try:
        process.lock(data_dir, KUBE_APISERVER)
        credentials.install(values, data_dir, config, has_controllers=bool(selected))
        _link_schema_cache(data_dir)
        os.chdir(data_dir)
    except OSError as error:
        raise StartError(str(error)) from error
    settings: dict[str, Any] = {"cluster": msgspec.to_builtins(config)}
    actors = actor_names(config)
    cluster_time.of_process().raise_offset(cluster_time.read_offset_s(data_dir))  # the children inherit it
    children = controllers.start(
        actors, settings | components.controller_settings(selected), data_dir / credentials.CONTROLLERS_DIR
    )
    settings = {**settings, "parent": parent, "options": own, "children": children}
    settings |= {"request_headers": request_headers, "version_source": version_source}
    try:
        return process.run_actor("kubus.envtest.server:EnvtestApiServer", process.APISERVER, settings, data_dir, actors)
    finally:
        controllers.kill(children)
        if values.text("cert-dir") and process.is_abandoned(cert_dir, parent):
            process.remove_directory(cert_dir)


def _request_data_dir(host: str, port: int) -> Path:
    """Return the data directory of the `etcd` program, waiting until it listens. Raises StartError."""
    deadline_s = time.monotonic() + ETCD_TIMEOUT_S
    while True:
        connection = http.client.HTTPConnection(host, port, timeout=ETCD_TIMEOUT_S)
        try:
            connection.request("GET", process.DATA_DIR_PATH)
            response = connection.getresponse()
            data_dir = Path(os.fsdecode(response.read(4096)))
            break
        except (OSError, http.client.HTTPException) as error:
            if not isinstance(error, ConnectionRefusedError) or time.monotonic() > deadline_s:
                raise StartError(f"--etcd-servers: the request to {host}:{port} failed: {error}") from error
            time.sleep(ETCD_RETRY_S)
        finally:
            connection.close()
    # The caller replaces the keys in this directory, so the response alone must not select it.
    is_of_etcd = response.status == http.client.OK and os.path.isfile(process.lock_file(data_dir, ETCD))
    if not is_of_etcd or data_dir.stat().st_uid != os.geteuid():
        raise StartError(
            f"--etcd-servers: {host}:{port} is not Kubus' etcd, or belongs to another user; "
            "if TEST_ASSET_ETCD is set, unset it"
        )
    return data_dir


def _link_schema_cache(data_dir: Path) -> None:
    """Share the OpenAPI documents among all suites, unless the directory of the executables is read-only."""
    link, cache = data_dir / "cache", os.environ.get(CACHE_VARIABLE, "")
    if is_symlink(link):
        link.unlink()
    if not path_exists(link) and os.access(cache, os.W_OK):
        link.symlink_to(cache)
