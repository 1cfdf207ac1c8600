"""Runs an aggregated API server behind envtest's real programs and behind Kubus', and compares what a client sees.

A second kube-apiserver is the aggregated server. It stores its objects in the control plane's etcd, and serves the
group of a CRD that only it has.
"""

import contextlib
from pathlib import Path

import pytest

from tests.judges.differential import reference
from tests.processes.envtest.contract import CRDS, DEFAULT, Record, named, outcome
from tests.processes.envtest.control_plane import (
    ADVERTISED,
    TIMEOUT_S,
    ControlPlane,
    TinyCa,
    create_assets,
    programs_in,
    real_programs,
)
from tests.support.polling import eventually

pytestmark = pytest.mark.long

WIDGETS = "/apis/example.com/v1/widgets"
AUTHENTICATION = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"


def record(programs: dict[str, str], directory: Path, flags: list[str]) -> Record:
    with (
        ControlPlane(programs, directory, flags) as plane,
        contextlib.closing(
            ControlPlane(real_programs(), directory, [*flags, "--etcd-prefix=/registry/a.b"])
        ) as extension,
    ):
        admin, extension.etcd_port = plane.admin, plane.etcd_port
        admin.create(
            f"{DEFAULT}/services", named("api") | {"spec": {"type": "ExternalName", "externalName": "localhost"}}
        )
        spec = {"group": "example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1}
        spec |= {
            "insecureSkipTLSVerify": True,
            "service": {"namespace": "default", "name": "api", "port": extension.port},
        }
        admin.create("/apis/apiregistration.k8s.io/v1/apiservices", named("v1.example.com") | {"spec": spec})
        extension.start_apiserver()
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        spec = {"group": "example.com", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"}}
        extension.admin.create(CRDS, named("widgets.example.com") | {"spec": spec | {"versions": [version]}})
        eventually(lambda: admin.get(WIDGETS), "the aggregated API", TIMEOUT_S)
        admin.create(WIDGETS, named("one") | {"apiVersion": "example.com/v1", "kind": "Widget"})
        return {
            "settings": admin.get(AUTHENTICATION)["data"] | {"client-ca-file": ""},
            "objects": admin.names(WIDGETS),
            "CRDs": admin.names(CRDS),
            "other user": outcome(plane.add_user("guest").request("GET", WIDGETS)),
        }


def test_an_aggregated_server_works_as_with_the_real_programs(tmp_path: Path):
    authority = TinyCa()
    authority.write_client_pair(tmp_path / "proxy", "aggregator", [])
    (tmp_path / "ca.crt").write_bytes(authority.pem)
    flags = [
        ADVERTISED,
        f"--proxy-client-cert-file={tmp_path}/proxy.crt",
        f"--proxy-client-key-file={tmp_path}/proxy.key",
        f"--requestheader-client-ca-file={tmp_path}/ca.crt",
        "--requestheader-allowed-names=aggregator,other",
        "--requestheader-username-headers=X-Remote-User",
        "--requestheader-group-headers=X-Remote-Group",
    ]
    assets = create_assets(tmp_path, "--kubernetes-version", reference.VERSION)
    assert record(programs_in(assets), tmp_path, flags) == record(real_programs(), tmp_path, flags)
