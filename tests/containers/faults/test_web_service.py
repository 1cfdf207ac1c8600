"""`kubus chaos --url` and its blocks on real containers. `long_web_servers.py` has further mistakes and servers."""

import re

import pytest

import kubus
from kubus.cluster import exits
from tests.containers.faults.web_service import PORT, deployed, manifests
from tests.support.cluster import Cluster

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

IMAGE = "kubus.local/toolbox:latest"
SERVER = f"trap exit TERM; echo ok >/tmp/index.html; httpd -f -p {PORT} -h /tmp & wait"


def test_dropped_requests_are_explained_and_the_advice_ends_them(own_real_cluster: Cluster, tmp_path):
    objects = manifests(IMAGE, SERVER.replace("echo", "sleep 2; echo"), "no-prestop", "no-probe", "no-budget")
    objects[0]["spec"]["replicas"] = 1
    with deployed(own_real_cluster, "naive", objects) as shop:
        shop.wait()
        done = shop.chaos("--timeline", str(tmp_path / "run.json"), "--page", str(tmp_path / "run.html"))
        print(done.stdout, done.stderr)
        assert done.returncode == exits.FAILURE
        assert "failed: the rollout, the scale-down and the drain dropped" in done.stdout
        assert re.search(r"shop-\S+ stopped listening [\d.]+ s after SIGTERM.* got traffic for", done.stdout)
        assert "No start or stop of a Pod explains" not in done.stdout
        assert "Add a preStop sleep" in (tmp_path / "run.html").read_text()
        shop.follow(done.stdout)
        with kubus.connect(own_real_cluster.data_dir) as cluster:
            run = cluster.chaos(replay=tmp_path / "run.json")
        assert run and len(run.traffic.requests) > 300
        assert shop.get("deployment", "shop")["spec"]["replicas"] == 2


def test_a_recording_sends_traffic_through_an_ingress_to_its_workload_only(own_real_cluster: Cluster):
    with (
        deployed(own_real_cluster, "routed", manifests(IMAGE, SERVER)) as shop,
        kubus.connect(own_real_cluster.data_dir) as cluster,
    ):
        shop.kubectl("create", "service", "clusterip", "other", "--tcp=80")
        shop.kubectl("create", "ingress", "shop", "--rule=shop.test/*=shop:80,tls", "--rule=shop.test/other*=other:80")
        shop.wait()
        assert "Service routed/other, which does not select" in shop.chaos(url="https://shop.test/other").stderr
        pods = {"pods": "app=shop", "namespace": shop.namespace}
        with cluster.record(traffic=kubus.Traffic("https://shop.test/"), **pods) as run, cluster.scale_down(**pods):
            pass
        assert run
        (removed,) = (pod for pod in run.traffic.pods if pod.deleted_s)
        assert removed.deleted_s + 1 < removed.unlisted_s < removed.stops[0].signalled_s <= removed.closed_s
        redirect = "nginx.ingress.kubernetes.io/permanent-redirect=https://moved.test/"
        shop.kubectl("create", "ingress", "old", "--rule=old.test/*=shop:80", f"--annotation={redirect}")
        assert "is answered without reaching Deployment routed/shop" in shop.chaos(url="http://old.test/").stderr


def test_your_own_rollout_has_the_endpoint_lag_behind_a_frontend(own_real_cluster: Cluster):
    with deployed(own_real_cluster, "fronted", manifests(IMAGE, SERVER, "no-prestop")) as shop:
        relay = "trap exit TERM; nc -ll -p 80 -e nc shop 80 & wait"
        shop.kubectl("run", "front", f"--image={IMAGE}", "--port=80", "--expose", "--command", "--", "sh", "-c", relay)
        shop.kubectl("wait", "pod/front", "--for=condition=Ready", "--timeout=120s")
        shop.wait()
        upgrade = "kubectl -n fronted set env deploy/shop VERSION=2 && kubectl -n fronted rollout status deploy/shop"
        options = "--duration=1", "--endpoint-lag=6", "--request-rate=10", f"--action=upgrade={upgrade}"
        done = shop.chaos(*options, "--request-method=HEAD", url="http://front/")
        assert re.search(r"failed: .* with an endpoint lag of 6 s", done.stdout), done.stdout + done.stderr
        assert float(re.findall(r"got traffic for ([\d.]+) s more", done.stdout)[0]) > 2
        assert "a GET request has no body" in shop.chaos("--request-body=a").stderr
