"""The `etcd` program, which runs the state actor and serves the etcd API and a small HTTP endpoint at the client URL.

The endpoint reports health as soon as the data directory is locked. envtest then starts `kube-apiserver`, so that both
programs load their code at the same time. The API server becomes healthy only after the datastore has responded.
"""

import contextlib
import ipaddress
import os
import socket
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit

from kubus.envtest import process
from kubus.envtest.etcd_relay import HTTP2_PREFACE, EtcdRelay
from kubus.envtest.flags import ETCD, KUBE_APISERVER, StartError, Values
from kubus.path_checks import path_exists

LOG_LEVELS = {"debug": "debug", "info": "info", "warn": "warning", "error": "error", "panic": "error", "fatal": "error"}
REQUEST_TIMEOUT_S = 5.0
MAX_REQUEST_BYTES = 16 << 10
CLEANUP_ATTEMPTS, CLEANUP_INTERVAL_S = 300, 0.1  # how long an orphaned etcd waits for the API server to exit


def run(values: Values, parent: int) -> int:
    """Run the datastore until SIGTERM, and return the exit status. Raises StartError."""
    level = values.text("log-level", "info")
    if level not in LOG_LEVELS:
        raise StartError(f"--log-level: expected one of {', '.join(LOG_LEVELS)}, but got {level!r}")
    address = parse_client_url(values, "listen-client-urls")
    data_dir = Path(values.required("data-dir")).absolute() / "kubus"
    try:
        check_data_dir(data_dir)
        listener = socket.create_server(address, family=socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
        data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        process.lock(data_dir, ETCD)
        os.chdir(data_dir)
        process.RUN_DIR.mkdir(mode=0o700, exist_ok=True)
    except OSError as error:
        raise StartError(str(error)) from error
    relay = EtcdRelay()
    threading.Thread(target=_serve_http, args=(listener, data_dir, relay), name="HTTP", daemon=True).start()
    settings = {
        "cluster": {
            "nodes": {process.NODE: {"roles": ["state"]}},
            "log": {"level": LOG_LEVELS[level]},
            "state": {"etcd": {"port": 0, "tls": False}},
        },
        "relay": relay,
        "parent": parent,
        "is_synced": not values.is_true("unsafe-no-fsync"),
    }
    try:
        return process.run_actor(
            "kubus.envtest.datastore:EnvtestStateActor", process.STATE, settings, data_dir, [process.STATE]
        )
    finally:
        if process.is_abandoned(data_dir.parent, parent) and _wait_for_apiserver_exit(data_dir):
            process.remove_directory(data_dir.parent)


def check_data_dir(data_dir: Path) -> None:
    """Raise StartError if the directory has files of another program, such as a cluster's keys in /var/lib/kubus."""
    if path_exists(process.lock_file(data_dir, ETCD)):
        return
    if path_exists(data_dir) and any(data_dir.iterdir()):
        raise StartError(f"--data-dir: {data_dir} was not created by this program; use another directory")
    if path_exists(data_dir.parent / "member" / "wal"):
        raise StartError(f"--data-dir: Kubus cannot read the etcd data in {data_dir.parent}; use another directory")


def parse_client_url(values: Values, flag: str) -> tuple[str, int]:
    """Return the host and port of the etcd URL in a flag. Raises StartError."""
    urls = values.items(flag)
    with contextlib.suppress(ValueError):
        if len(urls) == 1 and (url := urlsplit(urls[0])).scheme == "http" and url.hostname and url.port:
            return url.hostname, url.port
    raise StartError(f"--{flag}: expected one URL such as http://127.0.0.1:2379, but got {','.join(urls)!r}")


def _serve_http(listener: socket.socket, data_dir: Path, relay: EtcdRelay) -> None:
    while True:
        with contextlib.suppress(ConnectionError):
            connection, _ = listener.accept()
            threading.Thread(target=_respond, args=(connection, data_dir, relay), daemon=True).start()


def _respond(connection: socket.socket, data_dir: Path, relay: EtcdRelay) -> None:
    connection.settimeout(REQUEST_TIMEOUT_S)
    with contextlib.suppress(ConnectionError, TimeoutError), connection:
        request = b""
        while b"\r\n\r\n" not in request and len(request) < MAX_REQUEST_BYTES and (more := connection.recv(4096)):
            request += more
        # The etcd API has no authentication, so it is not served to other machines.
        if request.startswith(HTTP2_PREFACE) and ipaddress.ip_address(connection.getsockname()[0]).is_loopback:
            relay.relay(connection, request)
            return
        path = request.partition(b" ")[2].partition(b" ")[0].partition(b"?")[0].decode("latin-1")
        bodies = {"/health": b'{"health":"true","reason":""}', process.DATA_DIR_PATH: os.fsencode(data_dir)}
        status = b"200 OK" if path in bodies else b"501 Not Implemented"
        body = bodies.get(path, b"Kubus' etcd serves only /health, and gRPC on a loopback address.\n")
        connection.sendall(
            b"HTTP/1.1 %b\r\nconnection: close\r\ncontent-length: %d\r\n\r\n%b" % (status, len(body), body)
        )


def _wait_for_apiserver_exit(data_dir: Path) -> bool:
    for _ in range(CLEANUP_ATTEMPTS):
        try:
            process.lock(data_dir, KUBE_APISERVER)
        except StartError:
            time.sleep(CLEANUP_INTERVAL_S)
        else:
            return True
    return False
