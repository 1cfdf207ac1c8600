"""An operator with a webhook. The buggy version never scales, and restarts Pods only right after a config update."""

import json
import os
import socket
import ssl
import sys
import threading
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from manifests import child
from small_client import CONFIG_MAPS, create_if_missing, request, run

STATEFUL_SETS = "/apis/apps/v1/namespaces/default/statefulsets"


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        call = review.pop("request")
        status = {"message": f"the operator in {os.environ['OPERATOR_NAMESPACE']} has no such engine"}
        response = {"uid": call["uid"], "allowed": call["object"]["spec"]["engine"] == "classic", "status": status}
        body = json.dumps(review | {"response": response}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def update_config(database):
    data = {"config": database["spec"].get("server", {}).get("config", "none")}
    is_changed = create_if_missing(CONFIG_MAPS, child(database, "ConfigMap", "config") | {"data": data})["data"] != data
    if is_changed:
        request("PATCH", f"{CONFIG_MAPS}/config", {"data": data})
    return data, is_changed


def create_server(database, annotations):
    labels = {"app": "server"}
    pod = {"containers": [{"name": "server", "image": "server"}]}
    template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod}
    spec = {"replicas": database["spec"]["replicas"], "selector": {"matchLabels": labels}, "template": template}
    create_if_missing(STATEFUL_SETS, child(database, "StatefulSet", "server") | {"apiVersion": "apps/v1", "spec": spec})
    return spec


def buggy(database):
    _, is_changed = update_config(database)
    create_server(database, {})
    if is_changed:
        metadata = {"annotations": {"restartedAt": datetime.now(UTC).isoformat()}}
        request("PATCH", f"{STATEFUL_SETS}/server", {"spec": {"template": {"metadata": metadata}}})


def fixed(database):
    data, _ = update_config(database)
    request("PATCH", f"{STATEFUL_SETS}/server", {"spec": create_server(database, data)})


if "KUBERNETES_SERVICE_HOST" in os.environ:  # in the sandbox, connect as kopf does in a Pod
    host, ca = "kubernetes.default.svc", "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
    ssl.create_default_context(cafile=ca).wrap_socket(
        socket.create_connection((host, 443)), server_hostname=host
    ).close()
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(*(f"{os.environ['TMPDIR']}/serving-certs/tls.{part}" for part in ("crt", "key")))
ThreadingTCPServer.allow_reuse_address = True
server = ThreadingTCPServer(("127.0.0.1", int(sys.argv[2])), Webhook)
server.socket = tls.wrap_socket(server.socket, server_side=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
run(buggy, fixed, also_watch=[CONFIG_MAPS, STATEFUL_SETS])
