"""Which keys `owns` and `watches` reconcile, and in which version a custom actor reads and writes a resource."""

import pytest

import kubus
from kubus.cluster.client.manifests import apply_object
from kubus.runtime.own_methods import WORK_REPORT_KEY
from tests.processes.python.widget_operator import CRD, widget
from tests.simulated.control_plane.support import grant
from tests.support.in_process import inspect_actor, spaces_of

CONFIG = f"""
python_path: []
nodes:
  m1: {{roles: [state, apiserver], actors: {{recorder: "{__name__}:Recorder"}}}}
"""
WIDGETS = "widgets.example.com"


class Recorder(kubus.Actor):
    async def start(self):
        self.keys = []

    async def begin(self, *resource, **options):
        self.primary = self.informer(*resource)
        self.term = self.spawn(self.reconcile(self.primary, self.work, **options), "term")

    async def work(self, key):
        self.keys.append(key)


@pytest.fixture
def cluster(start_cluster):
    cluster = start_cluster(CONFIG)
    grant(spaces_of(cluster)[1], "kubus:recorder", "*", "*", "*")
    return cluster


@pytest.fixture
def actor(cluster):
    return cluster.actors["recorder@m1"]


@pytest.fixture
def keys_after(cluster, actor):
    def run(step):
        actor.keys.clear()
        cluster.run(step)
        cluster.advance(1)
        return sorted(actor.keys)

    return run


def put(cluster, kind, name, **metadata):
    return apply_object(cluster.api, {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}})


async def define_widgets(cluster, *versions):
    (v1,) = CRD["spec"]["versions"]
    served = [v1 | {"name": name, "storage": name == versions[0]} for name in versions]
    await apply_object(cluster.api, CRD | {"spec": CRD["spec"] | {"versions": served}})
    await apply_object(cluster.api, widget("a") | {"apiVersion": f"example.com/{versions[0]}"})


@pytest.mark.parametrize(("kind", "prefix"), [("ConfigMap", "default/"), ("Namespace", "")])
def test_an_owned_object_reconciles_its_old_and_its_new_controller(cluster, actor, keys_after, kind, prefix):
    a, b = (kubus.owner_reference(cluster.run(put(cluster, kind, name))) for name in "ab")
    keys_after(actor.begin(f"{kind.lower()}s", owns="secrets"))
    assert keys_after(put(cluster, "Secret", "child", ownerReferences=[a])) == [f"{prefix}a"]
    assert keys_after(put(cluster, "Secret", "child", ownerReferences=[b])) == [f"{prefix}a", f"{prefix}b"]
    assert keys_after(cluster.api.delete("secrets", "child", "default")) == [f"{prefix}b"]


def test_only_a_controller_of_the_same_group_and_kind_is_reconciled(cluster, actor, keys_after):
    owner = cluster.run(put(cluster, "ConfigMap", "a"))
    reference = kubus.owner_reference(owner)
    keys_after(actor.begin("configmaps", owns=["secrets"]))
    others = [reference | {"kind": "Pod"}, reference | {"apiVersion": "example.com/v1"}]
    for other in (*others, kubus.owner_reference(owner, controller=False)):
        assert keys_after(put(cluster, "Secret", "child", ownerReferences=[other])) == []
    assert keys_after(put(cluster, "Secret", "child", ownerReferences=[reference | {"apiVersion": "v2"}])) == [
        "default/a"
    ]


def test_a_mapping_sees_existing_old_new_and_deleted_objects(cluster, actor, keys_after):
    cluster.run(put(cluster, "Secret", "s", labels={"a": "", "b": ""}))
    watches = {"secrets": lambda secret: list(secret["metadata"]["labels"])}
    assert keys_after(actor.begin("pods", "default", watches=watches)) == ["a", "b"]
    assert keys_after(put(cluster, "Secret", "s", labels={"c": ""})) == ["a", "b", "c"]
    assert keys_after(put(cluster, "Secret", "s", labels={"d": ""}, namespace="kube-public")) == []
    assert keys_after(cluster.api.delete("secrets", "s", "default")) == ["c"]


def test_an_object_that_cannot_be_mapped_is_reported_until_it_is_repaired(cluster, actor, keys_after):
    def failing_keys():
        return inspect_actor(cluster, actor.name)[WORK_REPORT_KEY]["failing_keys"]

    keys_after(actor.begin("pods", "default", watches={"secrets": lambda secret: secret["metadata"]["labels"]["for"]}))
    assert (keys_after(put(cluster, "Secret", "s")), failing_keys()) == ([], ["secrets default/s: KeyError('labels')"])
    assert (keys_after(put(cluster, "Secret", "s", labels={"for": "web"})), failing_keys()) == (["web"], [])


def test_a_term_leaves_no_handler(cluster, actor, keys_after):
    mapped = []
    for _ in range(2):
        keys_after(actor.begin("pods", "default", watches={"secrets": mapped.append}))
    actor.term.get_loop().call_soon(actor.term.cancel)
    keys_after(put(cluster, "Secret", "s"))
    assert list(map(kubus.key_of, mapped)) == ["default/s"]


def test_no_work_begins_before_the_related_caches_are_filled(cluster, actor, keys_after):
    assert keys_after(actor.begin("namespaces", owns=[WIDGETS])) == []
    assert "default" in keys_after(define_widgets(cluster, "v1"))


@pytest.mark.parametrize(
    "options", [{"watches": ["pods"]}, {"watches": {"pods": define_widgets}}, {"stuck_after_s": 0}]
)
def test_a_wrong_argument_is_named(cluster, actor, options):
    with pytest.raises((TypeError, ValueError), match=f"{next(iter(options))} must"):
        cluster.run(actor.reconcile(None, actor.work, **options))


def test_the_informer_and_the_client_find_the_version_of_each_new_crd(cluster, actor, keys_after):
    keys_after(actor.begin(WIDGETS))
    for versions in (["v1beta1", "v1alpha1"], ["v1", "v2"], ["v3"]):
        assert keys_after(define_widgets(cluster, *versions)) == ["default/a"]
        updated = cluster.run(actor.api.update(WIDGETS, actor.primary.get("default/a") | {"size": 1}))
        assert updated["apiVersion"] == f"example.com/{versions[0]}"
        keys_after(cluster.api.delete("customresourcedefinitions.apiextensions.k8s.io", WIDGETS))


def test_the_client_finds_a_version_without_an_informer_but_keeps_a_given_one(cluster, actor, keys_after):
    cluster.run(define_widgets(cluster, "v2"))
    assert cluster.run(actor.api.get(WIDGETS, "a", "default"))["apiVersion"] == "example.com/v2"
    assert keys_after(actor.begin(f"{WIDGETS}/v1")) == []
    with pytest.raises(kubus.ApiError, match="could not find"):
        cluster.run(actor.api.get(f"{WIDGETS}/v1", "a", "default"))
