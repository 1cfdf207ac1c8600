"""The Ingress controller follows the Opaque Secrets that Ingresses name, without a cache of the others."""

from kubus.actors.controller_manager.control_loop.caches import SharedInformers
from kubus.api.config import ClusterConfig
from kubus.api.objects import ingress as contract
from tests.actors.controller_manager.ingresses import SECRETS, USERS, nginx, rule
from tests.judges.conformance.pods import Space
from tests.support.in_process import spaces_of


def test_password_secret_is_followed_and_other_secrets_are_not_cached(start_cluster, monkeypatch):
    monkeypatch.setattr(ClusterConfig, "may_have_real_proxy", True)
    informers, get_informer = [], SharedInformers.informer

    def record_informer(*arguments, **options):
        informers.append(get_informer(*arguments, **options))
        return informers[-1]

    monkeypatch.setattr(SharedInformers, "informer", record_informer)
    space, _ = spaces_of(start_cluster())

    def users() -> set[str]:
        space.settle()
        (route,) = contract.decode_routing_table(
            Space(space.api, contract.NAMESPACE).get("secrets", contract.NAME)
        ).routes
        assert route.options.access.refuses_all == (not route.options.access.users)
        return set(dict(route.options.access.users))

    metadata = {"name": "site", "annotations": nginx(auth_type="basic", auth_secret="default/users")}
    space.create(
        "networking.k8s.io/v1/ingresses", {"kind": "Ingress", "metadata": metadata, "spec": {"rules": [rule("a.test")]}}
    )
    assert users() == set()
    for name in ("users", "unused"):
        space.create("secrets", {"kind": "Secret", "metadata": {"name": name}, **SECRETS["shop/users"]})
    assert users() == {"ada", "$bob#"}
    assert {"data" in secret for informer in informers if (secret := informer.get("default/unused"))} == {False}
    space.patch("secrets", "users", {"stringData": {"auth": USERS.decode().splitlines()[0]}})
    assert users() == {"ada"}
    space.delete("secrets", "users")
    assert users() == set()
