"""Tests of the dashboard's content, buttons and accessibility in Chromium, with a simulated cluster."""

import base64
import json

import pytest

import kubus
from kubus.actors.kubelet.faults.messages import StopContainers
from kubus.chaos.checks.observations import FAULT_VERIFIED, Event
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import KillFault, PodFault, PodSelection, ScheduledFault
from kubus.chaos.programs.pod_faults import hold
from kubus.chaos.recording.timeline import Timeline
from tests.kubus.chaos.timelines import timeline_with_loss
from tests.kubus.dashboard.browser import (
    arrow,
    check_geometry,
    check_with_axe,
    opened,
    quiet_network,
    sequence_arrows,
    served,
)
from tests.processes.python.workloads import workload
from tests.support.cluster import SIMULATED_CONFIG, Cluster

ODD = "<img src=x onerror=alert(1)>"
CUSTOM_ACTOR = f"""
import kubus

class Backup(kubus.Actor):
    '''Saves {ODD}
    daily.

    The dashboard omits this paragraph.
    '''

    def inspect(self):
        return {{"target": "{ODD}"}}

    @kubus.method
    def complain(self) -> None:
        self.log.warning("{ODD}", volume="db")

    @kubus.method
    def watch(self) -> None:
        self.informer("configmaps")
"""
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "seen"},
    "spec": {"containers": [{"name": "c", "image": "i"}]},
    "status": {},
}

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def network():
    with quiet_network():
        yield


@pytest.fixture(scope="module")
def cluster(network, tmp_path_factory):
    directory = tmp_path_factory.mktemp("actors")
    (directory / "backup.py").write_text(CUSTOM_ACTOR)
    config = SIMULATED_CONFIG.replace("  m1:\n", "  m1:\n    actors: {backup: 'backup:Backup'}\n")
    cluster = Cluster(real=False, config=f"{config}python_path: [{directory}]\n")
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


@pytest.fixture(scope="module")
def page(cluster):
    with served(cluster) as (address, _), opened(address) as shown:
        yield shown


def open_pod(page, name, area):
    """Open a Pod once it is in its final area, because a tile that moves to a node loses the focus."""
    page.locator(area).get_by_role("button", name=f"Pod default/{name}:").press("Enter")
    return page.locator("#details")


def unscheduled(name):
    """Return a Pod whose status only the test writes."""
    return {**POD, "metadata": {"name": name}, "spec": {**POD["spec"], "schedulerName": "nobody"}}


def test_arrows_show_the_measured_requests(page, cluster):
    page.get_by_text("All 6 actors serving, 3 nodes").wait_for()
    cluster.kubectl("get", "pods")
    for client in ("scheduler@m1", "controller-manager@m1", "kubelet@w1", "clients"):
        arrow(page, client, "apiserver@m1").wait_for()
    arrow(page, "apiserver@m1", "state@m1").wait_for()
    assert arrow(page, "backup@m1", "apiserver@m1").count() == 0, "this actor sends no requests"
    check_geometry(page)
    assert page.get_by_role("button", name="Disconnect").count() == 0, "simulated nodes have no network namespace"
    page.get_by_role("link", name="Requests").click()
    for client in ("scheduler@m1", "HTTPS clients"):
        page.locator("#messages tr", has_text=client).first.wait_for()
    page.get_by_role("link", name="Diagram").click()


def test_custom_actor_is_described_by_its_docstring(page):
    page.get_by_role("button", name="backup@m1: Serving").get_by_text(f"Saves {ODD} daily.", exact=True).wait_for()


def test_panel_shows_the_state_and_the_log_of_an_actor(page, cluster):
    page.get_by_role("button", name="backup@m1: Serving").press("Enter")
    page.locator("[data-section=state] div", has_text=f'target"{ODD}"').wait_for()
    cluster.kubus("call", "backup", "complain")
    page.locator("[data-section=log] li", has_text="volume=db").locator(".busy", has_text=ODD).wait_for()
    assert page.locator("img").count() == 0
    check_with_axe(page, "light")


def test_killed_actor_is_shown_restarting(page):
    page.get_by_role("button", name="scheduler@m1: Leader").press("Enter")
    page.get_by_role("button", name="Kill scheduler@m1").press("Enter")
    page.get_by_text("scheduler@m1 was killed").wait_for()
    page.locator("#details").get_by_text("scheduler@m1 serving again, after").wait_for()
    page.locator("#details .facts div", has_text="Restarts1").wait_for()
    page.keyboard.press("Escape")
    page.locator('[data-id="scheduler@m1"]:focus').wait_for()
    page.get_by_role("log").get_by_text("scheduler@m1 serving again, after").wait_for()


def test_only_a_paused_actor_is_resumed(page):
    page.get_by_role("button", name="backup@m1: Serving").press("Enter")
    page.get_by_role("button", name="Resume backup@m1").press("Enter")
    page.get_by_text("backup@m1 is not paused").wait_for()
    page.get_by_role("button", name="Pause backup@m1").press("Enter")
    page.get_by_role("button", name="backup@m1: Paused").wait_for()
    page.get_by_role("button", name="Resume backup@m1").press("Enter")
    page.get_by_role("button", name="backup@m1: Serving").wait_for()
    page.keyboard.press("Escape")


def test_pod_has_a_history_and_a_lifecycle_with_source_locations(page, cluster):
    cluster.apply(json.dumps(POD))
    panel = open_pod(page, "seen", "#workers")
    panel.locator("[data-section=lifecycle] li", has_text="Pod is ready").wait_for()
    first = panel.locator("[data-section=lifecycle] code").first
    assert first.text_content().startswith("actors/apiserver/verbs/create.py:")
    panel.locator("[data-section=history] li", has_text="by system:kube-scheduler").get_by_text(
        "spec.nodeName"
    ).wait_for()
    node = cluster.get("pod", "seen")["spec"]["nodeName"]
    assert page.locator(f'[data-node="{node}"]').get_by_role("button", name="Pod default/seen:").count() == 1


def test_panel_explains_a_pending_pod(page, cluster):
    cluster.apply(
        json.dumps({**POD, "metadata": {"name": "picky"}, "spec": {**POD["spec"], "nodeSelector": {"a": "b"}}})
    )
    panel = open_pod(page, "picky", "#unscheduled")
    panel.locator(".finding", has_text="0/3 nodes are available").wait_for()
    panel.locator("[data-section=events]", has_text="FailedScheduling").wait_for()


def test_panel_explains_a_crashing_pod(page, cluster):
    metadata = {"name": "crashing", "annotations": {"simulated.kubus.dev/exit-code": "3"}}
    cluster.apply(json.dumps({**POD, "metadata": metadata}))
    panel = open_pod(page, "crashing", "#workers")
    panel.locator(".finding", has_text="exited with status 3").wait_for()
    panel.locator("[data-section=log]", has_text="no output").wait_for()
    panel.locator("[data-section=history]", has_text="status.conditions[Ready]").wait_for()
    check_geometry(page)
    check_with_axe(page, "light", "dark")


def test_diagram_shows_the_supervisor_and_the_fault_of_a_pod(page, cluster):
    page.get_by_role("button", name="supervisor Watches 6 actors").click()
    page.locator("#details", has_text="Their restarts").wait_for()
    with kubus.connect(cluster.data_dir) as running:
        running.wait(*running.apply({**POD, "metadata": {"name": "struck", "labels": {"app": "struck"}}}))
        with hold(running, PodFault(PodSelection(("default",), "app=struck"), StopContainers())):
            page.locator('.tile.bad[title="Pod default/struck: Fault: stop-containers"]').click()
            page.locator("#details .finding.bad", has_text="Injected fault: stop-containers").wait_for()
        page.get_by_role("button", name="struck: Fault").wait_for(state="detached")
        running.delete("pods", "struck")


def test_history_and_actors_hide_the_values_of_a_secret(page, cluster):
    frames = []
    page.live.on("framereceived", lambda frame: frames.append(frame))
    for value in ("first-password", "second-password"):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": value}}
        cluster.apply(json.dumps(secret))
    page.keyboard.press("Escape")
    page.locator("#changes").get_by_role("button", name="secrets/db").first.wait_for()
    page.get_by_label("Show the history of an object").fill("secret/db")
    page.keyboard.press("Enter")
    page.locator("#history .change", has_text="data.password").get_by_text("hidden value 2").wait_for()
    for actor, field in (("state", "commit_index"), ("apiserver", "watches"), ("controller-manager", "caches")):
        page.get_by_role("button", name=f"{actor}@m1:").press("Enter")
        page.locator("[data-section=state]", has_text=field).wait_for()
        page.locator("[data-section=log] li").first.wait_for()
    assert any("hidden value 2" in frame for frame in frames)
    for value in ("first-password", "second-password"):
        assert not [frame for frame in frames if value in frame or base64.b64encode(value.encode()).decode() in frame]


def test_unknown_resource_is_reported(page):
    page.keyboard.press("Escape")
    page.get_by_label("Show the history of an object").fill("gadget/one")
    page.keyboard.press("Enter")
    page.locator("#history", has_text="Not available").get_by_text("gadget").wait_for()


def test_only_a_pod_that_existed_is_called_deleted(page, cluster):
    cluster.apply(json.dumps(unscheduled("brief")))
    cluster.kubectl("delete", "pod", "brief")
    for name, status in (("never", "Not found"), ("brief", "Deleted")):
        page.keyboard.press("Escape")
        page.get_by_label("Show the history of an object").fill(f"pods/{name}")
        page.keyboard.press("Enter")
        page.locator("#details-status", has_text=status).wait_for()


def test_rejected_name_is_reported(page):
    page.keyboard.press("Escape")
    page.get_by_label("Show the history of an object").fill("pods/a\N{ZERO WIDTH SPACE}")
    page.keyboard.press("Enter")
    page.locator("#history", has_text="is not the name of an object").wait_for()
    assert page.locator("#details").get_by_text("Loading").count() == 0
    page.keyboard.press("Escape")


def test_user_input_is_escaped(page, cluster):
    cluster.apply(json.dumps(unscheduled("odd")))
    patch = json.dumps({"status": {"reason": ODD, "message": ODD}})
    cluster.kubectl("patch", "pod", "odd", "--subresource=status", "--type=merge", "-p", patch)
    panel = open_pod(page, "odd", "#unscheduled")
    for part in (".finding strong", "#details-status", "ins"):
        panel.locator(part, has_text=ODD).first.wait_for()
    page.get_by_role("link", name="Nodes and Pods").click()
    page.get_by_role("cell", name=ODD).wait_for()
    assert page.locator("img").count() == 0


def test_actor_without_permissions_is_degraded(page, cluster):
    cluster.kubus("call", "backup", "watch")
    page.get_by_role("link", name="Diagram").click()
    page.get_by_role("button", name="backup@m1: Degraded").press("Enter")
    page.get_by_text("1 of 6 actors degraded").wait_for()
    page.locator("#details .finding", has_text="kubus:backup cannot list configmaps").wait_for()
    cluster.kubectl("create", "clusterrolebinding", "backup", "--clusterrole=view", "--user=kubus:backup")
    page.get_by_role("button", name="backup@m1: Serving").wait_for()
    page.locator("#details .finding").wait_for(state="detached")
    assert "degraded" not in page.locator("#summary").text_content()
    assert page.get_by_text("Simulated nodes").is_visible()


def test_rollout_is_shown_as_a_sequence_diagram(page, cluster):
    page.get_by_role("link", name="Traces").click()
    page.get_by_role("heading", name="Tracing is off").wait_for()
    page.get_by_role("button", name="Turn tracing on").press("Enter")
    page.get_by_role("button", name="Turn tracing off").wait_for()
    cluster.kubectl("create", "deployment", "web", "--image=i")
    cluster.apply(
        json.dumps({**POD, "metadata": {"name": "stuck"}, "spec": {**POD["spec"], "nodeSelector": {"a": "b"}}})
    )
    cluster.kubectl("rollout", "status", "deployment/web")
    page.get_by_label("Trace the latest change to an object").fill("deploy/web")
    page.keyboard.press("Enter")
    page.get_by_role("heading", name="create deployments.apps/web").wait_for()
    arrows = sequence_arrows(page)
    assert arrows[:2] == [("client", "apiserver@m1"), ("apiserver@m1", "state@m1")]
    assert {(actor, "apiserver@m1") for actor in ("controller-manager@m1", "scheduler@m1", "kubelet@w1")} <= set(arrows)
    offsets = page.locator(".bar").evaluate_all("all => all.map((bar) => getComputedStyle(bar, '::before').left)")
    assert offsets[0] == "0px" and float(offsets[-1][:-2]) > page.locator(".axis").bounding_box()["width"] / 2
    assert 0 < page.get_by_role("option", name="critical path").count() < len(arrows)

    page.get_by_role("button", name="create pods/stuck").press("Enter")
    page.locator("#trace-notes .finding", has_text="0/3 nodes are available").wait_for()
    page.get_by_role("option").first.click()
    page.locator("#step", has_text="kubernetes-admin").wait_for()
    check_with_axe(page, "light", "dark")

    page.get_by_role("link", name="Diagram").click()
    open_pod(page, "picky", "#unscheduled").get_by_role("button", name="Trace the latest change").click()
    page.locator("#trace-notes", has_text="no change to pods/picky").wait_for()
    page.get_by_role("button", name="Turn tracing off").click()
    page.get_by_role("heading", name="Tracing is off").wait_for()
    page.get_by_role("link", name="Diagram").click()


def test_chaos_report_is_accessible(page, tmp_path):
    steps = [ScheduledFault(1.0, KillFault("state@m1"))]
    run = Timeline(7, 2.0, steps, ODD, 1.0, events=[Event(1.0, FAULT_VERIFIED, ODD, 0)], answers=[0.5], watched_s=3.0)
    run.result = evaluate_timeline(run)
    (tmp_path / "chaos.html").write_text(run.html())
    with page.context.browser.new_page() as shown:
        shown.on("console", lambda message: page.faults.append(message.text))
        shown.goto(f"file://{tmp_path}/chaos.html")
        assert shown.get_by_role("cell", name=ODD).count() == 2
        check_with_axe(shown, "light", "dark")
        (tmp_path / "chaos.html").write_text(timeline_with_loss(1000).html())
        shown.reload()
        assert shown.get_by_text("1 lost").is_visible()
        check_with_axe(shown, "light", "dark")


def test_axe_finds_no_violation_of_wcag(page):
    page.keyboard.press("Escape")
    check_with_axe(page, "light", "dark")


def test_a_deployment_without_pods_is_among_the_problems(page, cluster):
    refused = workload("Deployment", "refused")
    refused["spec"]["template"]["spec"]["serviceAccountName"] = "absent"
    with kubus.connect(cluster.data_dir) as client:
        client.apply(refused)
        page.goto(page.url.partition("#")[0])
        card = page.locator("#problems .finding", has_text='"absent" not found')
        card.wait_for()
        check_with_axe(page)
        card.get_by_role("button", name="Deployment default/refused").click()
        page.locator("#details .finding", has_text='"absent" not found').wait_for()
        client.delete(refused)
        card.wait_for(state="detached")


def test_everything_is_last_known_without_the_cluster_or_the_command(page, cluster, capfd):
    def wait_until_last_known(cause):
        shown.locator("#summary", has_text=f"{cause}. This page shows the last known state, from").wait_for()
        statuses = shown.locator(".frame .status, .tile .note").all_text_contents()
        assert len(statuses) > 9 and all(text.startswith(("Last: ", "Last known: ")) for text in statuses), statuses
        assert shown.locator("#arrows .arrow").count() == 0

    with served(cluster) as (address, server), page.context.browser.new_page() as shown:
        shown.goto(address)
        shown.get_by_role("button", name="Pod default/seen: Running").wait_for()
        shown.get_by_role("button", name="state@m1: Leader").wait_for()
        cluster.kubus("down")
        try:
            wait_until_last_known("The cluster is stopped")
            shown.get_by_role("button", name="Pod default/seen: Last known: Running").click()
            shown.locator("#details-status", has_text="Last known: Running").wait_for()
            check_with_axe(shown, "light")
        finally:
            cluster.up()
        shown.get_by_role("button", name="state@m1: Leader").wait_for()
        shown.get_by_text("Last known").first.wait_for(state="detached")
        server.terminate()
        wait_until_last_known("The command kubus ui has ended or is unreachable")
        assert "retrying" not in server.stdout.read() + capfd.readouterr().err
