"""An operator that finishes only if it gets what its second argument names. Its last write has a bug."""

import socket
import sys
import time
import urllib.request

from manifests import CONTAINERS, VOLUME, child
from small_client import (
    CONFIG_MAPS,
    DATABASES,
    PODS,
    SECRETS,
    VOLUMES,
    ApiError,
    create_if_missing,
    get,
    request,
    run,
    set_status,
)

NEED = sys.argv[2]
APART = {"labelSelector": {"matchLabels": {"database": "db"}}, "topologyKey": "kubernetes.io/hostname"}
SECRET = {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "login", "key": "password"}}}
SPECS = {
    "secret": {"containers": [CONTAINERS[0] | {"env": [SECRET]}]},
    "class": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]},
    "nodes": {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [APART]}}},
}


def is_up(pod):
    if pod["status"]["phase"] != "Running":
        return False
    address = pod["status"]["podIP"]
    try:
        if NEED == "http":
            urllib.request.urlopen(f"http://{address}:8008/health").close()
        elif NEED == "server":
            socket.create_connection((address, 8008)).close()
    except OSError:
        return False
    if NEED == "secret":
        return request("GET", f"{SECRETS}/login")["data"]["password"]
    return NEED != "label" or request("GET", f"{PODS}?labelSelector=database%3Ddb,role%3Dprimary")["items"]


def reconcile(cached):
    database = get(DATABASES, "db")
    if not database or database.get("status", {}).get("phase") == "Running":
        return
    set_status(database, phase="Creating")
    if NEED == "class":
        create_if_missing(
            VOLUMES, child(database, "PersistentVolumeClaim", "data", spec=VOLUME | {"storageClassName": "ssd"})
        )
    spec = {"containers": CONTAINERS} | SPECS.get(NEED, {})
    pods = [create_if_missing(PODS, child(database, "Pod", f"db-{number}", spec=spec)) for number in range(2)]
    if not all(map(is_up, pods)):
        time.sleep(0.5)
        raise ApiError(0, "waiting")
    set_status(database, phase="Running")
    create_if_missing(CONFIG_MAPS, child(database, "ConfigMap", "address"))


run(reconcile, reconcile)
