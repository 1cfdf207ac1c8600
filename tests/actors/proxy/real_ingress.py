"""The fixture `proxy`: the controller's merge, a real HAProxy and backends, in a network namespace."""

import asyncio
import contextlib
import datetime
import http.client
import http.server
import json
import socket
import socketserver
import ssl
import subprocess
import threading

import dns.message
import dns.rrset
import pytest

from kubus.actors.controller_manager.ingress import certificates
from kubus.actors.controller_manager.ingress.routing import ObjectLookups, merge_ingresses
from kubus.actors.proxy.ingress.processes import HaproxyProcesses
from kubus.api.cluster_dns import DNS_SERVICE_KEY
from kubus.api.objects.ingress import decode_routing_table, encode_routing_table
from kubus.runtime.clock import ManualClock
from tests.actors.controller_manager.ingresses import SECRETS
from tests.actors.kubelet.containerd.node import own_network
from tests.support.real_tier import need_real

ADDRESS = "192.0.2.1"
NOW = datetime.datetime.now(datetime.UTC)  # gRPC clients always verify the certificate
CA = {"data": certificates.create_ca(NOW)}
PEM = certificates.ensure_default_certificate("", CA, ["a.localhost"], NOW)
CLIENT_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
CLIENT_TLS.check_hostname, CLIENT_TLS.verify_mode = False, ssl.CERT_NONE
RECORDS = {"outside.test.": ADDRESS, "loopback.test.": "127.0.0.1"}
SERVICES = {
    DNS_SERVICE_KEY: {"spec": {"clusterIP": ADDRESS, "clusterIPs": [ADDRESS]}},
    "shop/web": {"spec": {"clusterIP": ADDRESS, "ports": [{"port": port} for port in (80, 443, 81, 444)]}},
    "office/web": {"spec": {"clusterIP": ADDRESS, "ports": [{"port": 80}]}},
} | {
    f"shop/{name}": {"spec": {"type": "ExternalName", "externalName": name}}
    for name in ("outside.test", "loopback.test", "unknown.test", ADDRESS)
}


class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps({"path": self.requestline.split()[1], "headers": dict(self.headers)}).encode()
        (self.send_response_only if self.path == "/bare" else self.send_response)(200)  # the latter adds headers
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


class Resolver(socketserver.BaseRequestHandler):
    def handle(self):
        query = dns.message.from_wire(self.request[0])
        response, name = dns.message.make_response(query), query.question[0].name.to_text()
        if name in RECORDS:
            response.answer.append(dns.rrset.from_text(name, 5, "IN", "A", RECORDS[name]))
        else:
            response.set_rcode(dns.rcode.NXDOMAIN)
        self.request[1].sendto(response.to_wire(), self.client_address)


class Proxy:
    def __init__(self):
        self.clock = ManualClock()
        self.processes = HaproxyProcesses(ADDRESS, self.clock)

    def serve(self, *ingresses):
        merged = merge_ingresses(ingresses, ObjectLookups(SERVICES.get, lambda key: [], SECRETS.get))
        table = merged.table(PEM)
        self.warnings = merged.warnings
        assert self.processes.reap() == []
        asyncio.run(self.processes.serve(decode_routing_table({"data": encode_routing_table(table)})))
        return self.processes.table == table

    def replace(self, *ingresses):
        """Serve Ingresses on new sockets, so that no previous process accepts a connection."""
        self.processes.close()
        self.processes = HaproxyProcesses(ADDRESS, self.clock)
        assert self.serve(*ingresses)

    def connect(self, source="127.0.0.1", server_name=None):
        """Return a connection. It uses TLS if `server_name` is set."""
        port = self.processes.ports["https" if server_name else "http"]
        connection = http.client.HTTPConnection(ADDRESS, port, 60, (source, 0))
        if server_name:
            plain = socket.create_connection((ADDRESS, port), 60, (source, 0))
            connection.sock = CLIENT_TLS.wrap_socket(plain, server_hostname=server_name)
        return connection

    def get(self, path="/", host="a.test", source="127.0.0.1", **headers):
        with contextlib.closing(self.connect(source)) as connection:
            return request(connection, path, host, **headers)


def request(connection, path="/", host="a.test", **headers):
    connection.request("GET", path, headers={"Host": host, **headers})
    response = connection.getresponse()
    response.body = response.read().decode()
    return response


@pytest.fixture
def proxy(tmp_path):
    need_real()
    (tmp_path / "pem").write_text(PEM)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "pem")
    with own_network(), contextlib.ExitStack() as stack:
        subprocess.run(["ip", "address", "add", ADDRESS, "dev", "lo"], check=True)
        plain, secure = (socketserver.ThreadingTCPServer(("", port), Echo) for port in (80, 443))
        secure.socket = tls.wrap_socket(secure.socket, server_side=True)
        for server in (plain, secure, socketserver.UDPServer((ADDRESS, 53), Resolver)):
            threading.Thread(target=stack.enter_context(server).serve_forever, args=[0.01]).start()
            stack.callback(server.shutdown)
        proxy = Proxy()
        stack.callback(lambda: proxy.processes.close())
        yield proxy
