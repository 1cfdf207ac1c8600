"""Server Pods that respond with their names, client Pods and Services, for the network tests."""

import sys
from typing import Any

from tests.judges.conformance.access import Object
from tests.judges.conformance.pods import SLEEP, Space, container, pod

HTTP, UDP = 8080, 8081

# Responds with its name or the request; over UDP, with its name and the datagram. The toolbox cannot do all that: the
# machine's files are mounted, and the test's interpreter runs in them.
PYTHON = f"chroot /machine {sys.executable} -S -c"
METHODS = ("DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT")
SERVER = f"""
import http.server, os, signal, socket, socketserver, threading
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self):
        said = socket.gethostname() if self.path == "/hostname" else self.command + " " + self.path
        self.send_response(200)
        if self.path == "/page":
            said = '<a href="/next">next</a>'
            self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(said)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(said.encode())
for method in {METHODS!r}:
    setattr(Handler, "do_" + method, Handler.answer)
# HTTPServer would look up its own name, and wait for a name server that the Pod cannot reach.
web = socketserver.ThreadingTCPServer(("", {HTTP}), Handler)
threading.Thread(target=web.serve_forever, daemon=True).start()
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", {UDP}))
while True:
    said, where = server.recvfrom(100)
    server.sendto(socket.gethostname().encode() + b" " + said, where)
"""
UDP_CLIENT = """
import socket, sys
client = socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(1)
client.connect((sys.argv[1], int(sys.argv[2])))
client.send(b"hello")
print(client.recv(100).decode())
"""
MACHINE = [{"name": "machine", "hostPath": {"path": "/", "type": "Directory"}}]
MOUNTS = [{"name": "machine", "mountPath": "/machine", "readOnly": True}]


def server(name: str, label: str = "server") -> Object:
    ports = [{"name": "http", "containerPort": HTTP}, {"name": "udp", "containerPort": UDP, "protocol": "UDP"}]
    probe = {"httpGet": {"path": "/hostname", "port": HTTP}, "periodSeconds": 1}
    env = [{"name": "SERVER", "value": SERVER}]
    serves = container(f'exec {PYTHON} "$SERVER"', ports=ports, env=env, readinessProbe=probe, volumeMounts=MOUNTS)
    return pod(serves, name=name, labels={"app": label}, volumes=MACHINE)


def client_pod(name: str, **spec: Any) -> Object:
    env = [{"name": "UDP_CLIENT", "value": UDP_CLIENT}]
    return pod(container(SLEEP, env=env, volumeMounts=MOUNTS), name=name, volumes=MACHINE, **spec)


def service(name: str, *ports: Object, **spec: Any) -> Object:
    fields = {"ports": list(ports), **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": fields}


class Client:
    """A pod to send requests from."""

    def __init__(self, space: Space, name: str):
        self._space, self._name = space, name

    def run(self, command: str) -> str:
        words = ("kubectl", "-n", self._space.name, "exec", self._name, "--", "sh", "-c", command)
        return self._space.api.cluster.run(*words, status=None).stdout

    def http(self, host: str, port: int, path: str = "/hostname") -> str:
        """Return the name of the server that responds, or nothing."""
        return self.run(f"timeout 2 wget -qO- http://{host}:{port}{path}").strip()

    def udp(self, host: str, port: int) -> str:
        return self.run(f'{PYTHON} "$UDP_CLIENT" {host} {port}').removesuffix(" hello\n")
