"""A Kubernetes client and a reconcile loop that need only PyYAML, so that an operator starts quickly."""

import base64
import contextlib
import functools
import http.client
import json
import os
import queue
import ssl
import sys
import tempfile
import threading
import time
from urllib.parse import urlsplit

import yaml
from manifests import is_terminating, name_of

RETRY_S = 0.05
DATABASES = "/apis/example.com/v1/namespaces/default/databases"
CONFIG_MAPS, PODS, SECRETS, SERVICES, VOLUMES = (
    f"/api/v1/namespaces/default/{plural}"
    for plural in ("configmaps", "pods", "secrets", "services", "persistentvolumeclaims")
)

cache = {}  # the watched objects, by collection path and name


class ApiError(Exception):
    """A request failed. The code is 0 if no response arrived."""

    def __init__(self, code, message):
        super().__init__(code, message)
        self.code = code


def request(method, path, body=None):
    with _response(method, path, body) as response:
        return json.load(response)


def get(collection, name):
    with _unless_not_found():
        return request("GET", f"{collection}/{name}")
    return None


def items(collection, database):
    return request("GET", f"{collection}?labelSelector=database%3D{name_of(database)}")["items"]


def create_if_missing(collection, obj):
    found = get(collection, name_of(obj))
    if found and is_terminating(found):
        raise ApiError(409, f"{name_of(obj)} is being deleted")
    return found or request("POST", collection, obj)


def delete(collection, name):
    with _unless_not_found():
        request("DELETE", f"{collection}/{name}")


def set_status(database, **status):
    request("PATCH", f"{DATABASES}/{name_of(database)}/status", {"status": status})


def run(buggy, fixed, also_watch=()):
    """Reconcile each cached Database after every watch event, with the function that the command line selects."""
    reconcile = {"buggy": buggy, "fixed": fixed}[sys.argv[1]]
    updates, collections, timeout_s = queue.SimpleQueue(), (DATABASES, *also_watch), None
    for collection in collections:
        threading.Thread(target=_list_and_watch, args=(collection, updates), daemon=True).start()
    while True:
        with contextlib.suppress(queue.Empty):
            cache.update(updates.get(timeout=timeout_s))
        if len(cache) < len(collections):
            continue
        try:
            for database in cache[DATABASES].values():
                reconcile(database)
            timeout_s = None
        except ApiError as error:
            print("retrying after", error, flush=True)
            timeout_s = RETRY_S


def _list_and_watch(collection, updates):
    while True:
        try:
            # Like client-go's informers, accept a list of any age.
            listed = request("GET", f"{collection}?resourceVersion=0")
            objects = {name_of(each): each for each in listed["items"]}
            updates.put({collection: dict(objects)})
            path = f"{collection}?watch=true&resourceVersion={listed['metadata']['resourceVersion']}"
            with _response("GET", path) as events:
                for event in map(json.loads, events):
                    if event["type"] == "ERROR":
                        break
                    objects[name_of(event["object"])] = event["object"]
                    if event["type"] == "DELETED":
                        del objects[name_of(event["object"])]
                    updates.put({collection: dict(objects)})
        except ApiError as error:
            print("listing again after", error, flush=True)
            time.sleep(RETRY_S)


@contextlib.contextmanager
def _unless_not_found():
    try:
        yield
    except ApiError as error:
        if error.code != 404:
            raise


@contextlib.contextmanager
def _response(method, path, body=None):
    address, context, headers = _connection_settings()
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    try:
        with contextlib.closing(http.client.HTTPSConnection(address, context=context)) as connection:
            connection.request(method, path, body and json.dumps(body), headers | {"Content-Type": content_type})
            response = connection.getresponse()
            if response.status >= 400:
                raise ApiError(response.status, response.read().decode())
            yield response
    except (OSError, http.client.HTTPException) as error:
        raise ApiError(0, repr(error)) from error


@functools.cache
def _connection_settings():
    with open(os.environ["KUBECONFIG"]) as file:
        config = yaml.safe_load(file)
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    context = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
    if "client-key-data" in user:
        with tempfile.NamedTemporaryFile(buffering=0) as pem:
            pem.write(b"\n".join(base64.b64decode(user[f"client-{part}-data"]) for part in ("certificate", "key")))
            context.load_cert_chain(pem.name)
    headers = {"Authorization": f"Bearer {user['token']}"} if "token" in user else {}
    return urlsplit(cluster["server"]).netloc, context, headers
