"""Changes to the files of the authentication and authorization configurations apply without a restart."""

import json

from msgspec.structs import replace

from kubus.api.config import AccessConfig
from kubus.runtime.system.followed_file import POLL_INTERVAL_S
from kubus.simulation import setup
from kubus.simulation.cluster import InProcessCluster

REVIEWS = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
ISSUER = {
    "issuer": {"url": "https://127.0.0.1:1", "audiences": ["kubus"]},
    "claimMappings": {"username": {"claim": "sub", "prefix": ""}},
}
NODE, RBAC = {"type": "Node", "name": "node"}, {"type": "RBAC", "name": "rbac"}


def write(path, kind, **fields):
    path.write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": kind, **fields}))


def test_access_follows_the_last_valid_content_of_the_files(tmp_path):
    authentication, authorization = tmp_path / "authentication.yaml", tmp_path / "authorization.yaml"
    write(authentication, "AuthenticationConfiguration", anonymous={"enabled": True})
    write(authorization, "AuthorizationConfiguration", authorizers=[NODE, RBAC])
    config = setup.default_config(0, 1)
    files = {"authentication": authentication, "authorization": authorization}
    settings = replace(config.apiserver, **{key: AccessConfig(config_file=str(path)) for key, path in files.items()})
    with InProcessCluster(config=config, apiserver=settings) as cluster:

        def access():
            cluster.advance(POLL_INTERVAL_S + 1)
            spec = {"groups": ["system:authenticated"], "nonResourceAttributes": {"path": "/apis", "verb": "get"}}
            is_allowed = json.loads(cluster.request("POST", REVIEWS, {"spec": spec}).body)["status"]["allowed"]
            server = cluster.actors["apiserver@m1"]._server
            return is_allowed, server.anonymous_paths, len(server.bearer.issuers)

        assert access() == (True, None, 0)
        write(authentication, "AuthenticationConfiguration", anonymous={"enabled": False}, jwt=[ISSUER])
        write(authorization, "AuthorizationConfiguration", authorizers=[NODE])
        assert access() == (False, frozenset(), 1)
        write(authentication, "AuthenticationConfiguration", anonymous={"enabled": True}, jwt="invalid")
        write(authorization, "AuthorizationConfiguration", authorizers=[RBAC, {"type": "Unknown", "name": "a"}])
        assert access() == (False, frozenset(), 1)
