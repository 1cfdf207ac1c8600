"""An operator that registers a member with its own server, and that server. The buggy version can register it twice."""

import os
import socket
import sys
from pathlib import Path

from manifests import CONTAINERS, child
from small_client import CONFIG_MAPS, PODS, SERVICES, ApiError, create_if_missing, get, run

PORT, SERVICE_PORT = 2181, 3000


def serve():
    """Respond to each line with the Pod's name and the number of members, after adding the line as a member."""
    members = Path(os.environ["DATA_DIR"], "members")
    members.touch()
    with socket.create_server(("127.0.0.1", int(os.environ["PORT"]))) as listener:
        while True:
            with listener.accept()[0] as connection, members.open("a+") as file:
                file.write(connection.makefile().readline().strip(" \n") + " ")
                file.seek(0)
                connection.sendall(f"{os.environ['POD_NAME']} {len(file.read().split())}".encode())


def ask(host, port, member=""):
    try:
        with socket.create_connection((host, port)) as connection:
            connection.sendall(f"{member}\n".encode())
            _, count = connection.makefile().read().split()
            return int(count)
    except (OSError, ValueError) as error:
        raise ApiError(0, f"waiting for {host}") from error


def reconcile(database, *, checks_first):
    spec = {"containers": CONTAINERS, "hostname": "first", "subdomain": "peers"}
    pod = create_if_missing(PODS, child(database, "Pod", "db-0", spec=spec))
    for name, address, port in (("peers", "None", PORT), ("client", "", SERVICE_PORT)):
        spec = {"selector": {"database": "db"}, "clusterIP": address, "ports": [{"port": port, "targetPort": PORT}]}
        create_if_missing(SERVICES, child(database, "Service", name, spec=spec))
    if get(CONFIG_MAPS, "members") is None:
        count = ask("first.peers.default.svc.cluster.local", PORT)
        assert ask(pod["status"].get("podIP", "db-0.invalid"), PORT) == count
        if not (checks_first and count):
            count = ask("client.default", SERVICE_PORT, "member")
        create_if_missing(CONFIG_MAPS, child(database, "ConfigMap", "members", data={"count": str(count)}))


if sys.argv[1] == "serve":
    serve()
run(lambda database: reconcile(database, checks_first=False), lambda database: reconcile(database, checks_first=True))
