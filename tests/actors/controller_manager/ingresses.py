"""Ingresses for tests, and the objects that they refer to."""

import base64
import datetime
from typing import Any

from kubus.actors.controller_manager.ingress import certificates

Object = dict[str, Any]

NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
CA, OTHER_CA = ({"data": certificates.create_ca(NOW)} for _ in range(2))
PORTS = [{"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]
SERVICES = {
    "shop/web": {"spec": {"clusterIP": "10.96.0.5", "ports": PORTS}},
    "shop/headless": {"spec": {"clusterIP": "None", "ports": PORTS}},
    "shop/external": {"spec": {"type": "ExternalName"}},
}
SLICE = {
    "ports": [{"name": "http", "port": 8080}],
    "endpoints": [{"addresses": ["10.244.0.5"]}, {"addresses": ["10.244.0.6"], "conditions": {"ready": False}}],
}
APACHE_MD5_USER = b"apache:$apr1$abcdefgh$0123456789abcdefghijkl"
# The password of both is "secret".
USERS = b"""ada:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a
$bob#:$5$abc$qsg6EHbUzHQzF1POlD7zUwBINSELQxypPaeDcZe6vH0
"""
SECRETS = {
    "shop/users": {"data": {"auth": base64.b64encode(USERS + APACHE_MD5_USER).decode()}},
    "shop/bob": {"data": {"auth": base64.b64encode(USERS.splitlines()[1]).decode()}},
    "shop/apache": {"data": {"auth": base64.b64encode(APACHE_MD5_USER).decode()}},
    "office/users": {"data": {"auth": base64.b64encode(USERS).decode()}},
    "shop/good": CA,
    "shop/other": OTHER_CA,
    "shop/mismatched": {"data": {**CA["data"], "tls.key": OTHER_CA["data"]["tls.key"]}},
    "shop/garbage": {"data": {"tls.crt": "eA==", "tls.key": "eA=="}},
}
WEB = (("10.96.0.5", 80),)


def backend(name: str = "web", **port: Any) -> Object:
    return {"service": {"name": name, "port": port or {"number": 80}}}


def rule(host: str, path: str = "/", kind: str = "Prefix", to: Object | None = None) -> Object:
    return {"host": host, "http": {"paths": [{"path": path, "pathType": kind, "backend": to or backend()}]}}


def ingress(name: str, *rules: Object, year: int = 2030, annotations: Object | None = None, **spec: Any) -> Object:
    created = f"{year}-01-01T00:00:00Z"
    metadata = {"name": name, "namespace": "shop", "creationTimestamp": created, "annotations": annotations}
    return {"metadata": metadata, "spec": {"rules": list(rules), **spec}}


def nginx(**annotations: str) -> Object:
    return {f"nginx.ingress.kubernetes.io/{name.replace('_', '-')}": value for name, value in annotations.items()}
