"""Tests how `kubus envtest` selects the Kubernetes version and the controllers, and what it reports."""

import pytest

from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.api.features import DEFAULT_VERSION
from kubus.envtest import components, flags, report, requested_version
from kubus.envtest.unserved import UnservedApis


@pytest.mark.parametrize(
    ("makefile", "expression"),
    [
        ('\tKUBEBUILDER_ASSETS="$(shell "$(ENVTEST)" use $(V) --bin-dir "$(BIN)" -p path)" go test', "$(V)"),
        ("KUBEBUILDER_ASSETS ?= $(shell $(SETUP_ENVTEST) --arch=x use -i -p path \\\n ${V})", "${V}"),
        ("\tsetup-envtest use 1.33.x! >/dev/null || exit 1 # setup-envtest use 1.32", "1.33.x"),
        ("\tsetup-envtest use 1.33\n\tsetup-envtest use 1.34", None),
        ("\tsetup-envtest use $$version", None),
        ("\tsetup-envtest use 1.$(MINOR)", None),
        ("\tcp $$(setup-envtest use 1.33 -p path)/* bin", None),
        ("\tsetup-envtest use 1.33 -p env > test.env", None),
        ("KUBEBUILDER_ASSETS = $(shell setup-envtest use 1.33 -p path)\nbin:\n\tln -s $(KUBEBUILDER_ASSETS) bin", None),
        ("\thack/test.sh", None),
    ],
)
def test_the_download_is_skipped_only_for_a_known_version_whose_path_is_not_kept(makefile: str, expression: str | None):
    assert requested_version.find_in_makefile(makefile) == expression


@pytest.mark.parametrize(
    ("selector", "version"),
    [
        *[(selector, "1.33") for selector in ("1.33", "v1.33.2", "1.33.x!", "~1.33.1", "<1.34", "<=1.33", "<1.33.2")],
        *[(selector, DEFAULT_VERSION) for selector in ("", "latest", ">1.20")],
        *[(selector, "1.38") for selector in ("1.38", "1.38.x", "v1.38.0", ">1.37")],
    ],
)
def test_a_selector_of_setup_envtest_selects_the_version(selector: str, version: str):
    assert requested_version.select(flags.Values({}), {requested_version.MAKE_VARIABLE: selector})[0] == version


def test_an_unsupported_version_is_not_replaced_by_another():
    with pytest.raises(flags.StartError, match=r"KUBEBUILDER_ASSETS requests Kubernetes 1\.29\.5"):
        requested_version.select(flags.Values({}), {"KUBEBUILDER_ASSETS": "/bin/k8s/1.29.5-linux-amd64"})


def test_controllers_can_have_the_names_of_kube_controller_manager():
    names = "garbagecollector,namespace-controller,replicationcontroller-controller,job"
    assert components.parse(names) == ["garbage-collector", "job", "job-orphan", "namespace", "replication"]
    assert set(components.parse("*")) - set(components.parse("all,-deployment")) == {"deployment"}


@pytest.mark.parametrize(
    ("text", "message"),
    [("gc", "choose from all, "), ("", "unknown"), ("-job", "selects no"), ("all,-node-ipam", "nodes needs node-ipam")],
)
def test_an_invalid_list_of_controllers_is_rejected(text: str, message: str):
    with pytest.raises(ValueError, match=message):
        components.parse(text)


def test_the_summary_names_the_apis_that_were_requested_and_never_served(start_cluster, tmp_path, monkeypatch):
    (path := tmp_path / "report").write_text("started\t1.34\n")
    monkeypatch.setenv(report.VARIABLE, str(path))
    cluster = start_cluster(nodes=0)
    unserved = UnservedApis(cluster.actors["apiserver@m1"]._server)

    def get(path):
        unserved.observe(parse_request_info("GET", path, ""), cluster.request("GET", path).status)

    for _ in range(2):
        get("/apis/batch/v1beta1")
        get("/apis/batch/v1/namespaces/default/widgets")
        get("/api/v1/namespaces/default/pods/missing")
        get("/apis/example.com/v1")
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"plural": "things", "kind": "Thing"}
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]}
    definition = {"metadata": {"name": "things.example.com"}, "spec": spec}
    cluster.run(cluster.api.create("customresourcedefinitions.apiextensions.k8s.io", definition))
    cluster.settle()
    get("/apis/example.com/v1")
    assert report.summarize(path.read_text())[0][1:] == [
        "warning: the suite requested batch/v1beta1, which was not served",
        "warning: the suite requested widgets in batch/v1, which was not served",
    ]


def test_other_programs_and_failed_starts_do_not_count_as_a_use_of_kubus():
    lines, was_used = report.summarize("other\t/bin/kube-apiserver\n" + "failed\tetcd: unknown flag\n" * 5)
    assert not was_used and lines[:2] == [
        "a control plane failed to start: etcd: unknown flag",
        "1 control plane did not run on Kubus, because the suite selects /bin/kube-apiserver",
    ]


def test_a_command_fails_if_one_of_its_control_planes_was_not_kubus():
    assert report.summarize("failed\tetcd: the port is in use\nstarted\t1.34\n")[1], "envtest retries a start"
    assert not report.summarize("started\t1.34\nother\tan existing cluster\n")[1]
