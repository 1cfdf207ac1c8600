"""Kubus on a machine with systemd, cgroup v2, systemd-resolved, AppArmor and firewalld.

Run these tests with `.ci/machine boot`, which creates the machine. Each class starts one cluster.
"""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.containers.machines.guest import (
    ADDRESS,
    IDLE_SCRIPT,
    IMAGE,
    Cluster,
    CommandError,
    Pod,
    create,
    get,
    kubectl,
    read_cgroup,
    reboot,
    run,
    ssh,
    wait_for,
)

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

MIB = 2**20
EVICTION_THRESHOLD_MIB = 1800  # of 3 GiB; an idle cluster leaves about 2,300 MiB
POD_PIDS_LIMIT = 200
NODE_PORT = 30080
NFS_EXPORT = "/srv/share"
NFS_SOURCE = {"nfs": {"server": ADDRESS, "path": NFS_EXPORT}}
SERVICE_CGROUP = "/sys/fs/cgroup/system.slice/kubus.service"
SERVER_SCRIPT = f"mkdir /tmp/www; echo hello >/tmp/www/index.html; httpd -p 8080 -h /tmp/www; {IDLE_SCRIPT}"


def resources(cpu: str, memory: str) -> dict:
    return {kind: {"cpu": cpu, "memory": memory} for kind in ("requests", "limits")}


def hold_memory_script(size_mib: int) -> str:
    """Return a script in which dd fills a buffer, and then blocks on a pipe that is never read."""
    return f"dd if=/dev/zero bs={size_mib}M count=1 | sleep 1000000"


def from_kubelet(path: str) -> str:
    return kubectl("get", "--raw", f"/api/v1/nodes/w1/proxy/{path}")


def cadvisor_metric(name: str, pod: Pod) -> float:
    samples = re.findall(rf'^{name}{{(?=.*container="main")(.*)}} (\S+)', from_kubelet("metrics/cadvisor"), re.M)
    return sum(float(value) for labels, value in samples if f'pod="{pod.name}"' in labels)


def start_server() -> Pod:
    ports = [{"port": 80, "targetPort": 8080, "nodePort": NODE_PORT}]
    create("Service", "web", {"type": "NodePort", "selector": {"test": "server"}, "ports": ports})
    return Pod.create("server", SERVER_SCRIPT).wait_until_running()


def wait_for_server(client: Pod) -> None:
    wait_for(lambda: client.exec("timeout 5 wget -qO- http://web") == "hello", "the Service responds to a Pod")


def start_pod_with_volume(name: str, script: str) -> Pod:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    create("PersistentVolumeClaim", name, claim)
    spec = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}
    return Pod.create(name, script, spec, volumeMounts=[{"name": "data", "mountPath": "/data"}]).wait_until_running()


@pytest.fixture(scope="session")
def machine() -> None:
    wait_for(lambda: ssh("hostname"), "the machine has booted")
    ssh("systemctl is-system-running --wait")
    assert ssh("stat --file-system --format=%T /sys/fs/cgroup") == "cgroup2fs"


@pytest.fixture(scope="class")
def cluster(request: pytest.FixtureRequest, machine: None) -> Iterator[Cluster]:
    """Start the cluster that the test class describes, and check afterwards that a purge leaves nothing behind."""
    kubelet = {
        "podPidsLimit": POD_PIDS_LIMIT,
        "eviction_hard": {"memory.available": f"{EVICTION_THRESHOLD_MIB}Mi"},
        "eviction_pressure_transition_period_s": 1,
    }
    nodes = {
        "m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]},
        "w1": {"roles": ["kubelet", "proxy", "dns"], "kubelet": kubelet, **dict(request.cls.node_config)},
    }
    cluster = Cluster(request.cls.user)
    ssh(request.cls.setup_script)
    try:
        cluster.start(request.cls.start_command, {"nodes": nodes})
        yield cluster
    finally:
        print(cluster.logs())
        if not cluster.is_purged:
            cluster.purge()
    ssh(f"test ! -e {cluster.data_dir}")
    assert "kubus" not in ssh("nft list tables; cat /proc/mounts; ps -eo args")
    # The service's cgroup outlives its unit, because it holds the shims. systemd removes it once it is empty.
    wait_for(lambda: ssh(f"test ! -e {SERVICE_CGROUP}") == "", "systemd has removed the cgroup of the service")
    assert ssh("find /sys/fs/cgroup /etc/systemd/system /run/systemd/transient -name 'kubus*'") == ""


@pytest.fixture(autouse=True)
def _delete_objects(request: pytest.FixtureRequest, cluster: Cluster) -> Iterator[None]:
    failure_count = request.session.testsfailed
    yield
    if request.session.testsfailed > failure_count:
        print(cluster.logs(), kubectl("describe", "pods"))
    if not cluster.is_purged:
        kubectl("delete", "pods,services,persistentvolumeclaims", "--selector=test")


class NodeTests:
    """The tests for every combination of runtime and cgroup driver."""

    user = "root"
    setup_script = "true"
    start_command = "up --detach"
    node_config: tuple[tuple[str, str], ...] = ()
    oom_script = "tail /dev/zero; sleep 5"  # exits with 0 unless the kernel kills the shell together with its child
    cgroup_pattern: str  # of a Guaranteed Pod's container

    def test_limits_are_set_resized_and_removed(self):
        pod = Pod.create("limited", resources=resources("200m", "64Mi")).wait_until_running()
        cgroup = pod.container_cgroup()
        assert re.fullmatch(f"/sys/fs/cgroup/{self.cgroup_pattern}", str(cgroup))
        assert read_cgroup(cgroup, "../pids.max", "memory.swap.max") == [str(POD_PIDS_LIMIT), "0"]
        files = ("cpu.max", "memory.max", "../cpu.max", "../memory.max")
        assert read_cgroup(cgroup, *files) == ["20000 100000", str(64 * MIB)] * 2

        for millicores, memory_mib in ((400, 128), (300, 48)):
            wanted = resources(f"{millicores}m", f"{memory_mib}Mi")
            patch = {"spec": {"containers": [{"name": "main", "resources": wanted}]}}
            kubectl("patch", "pod", pod.name, "--subresource=resize", "--patch", json.dumps(patch))
            limits = [f"{millicores * 100} 100000", str(memory_mib * MIB)] * 2
            wait_for(lambda wanted=wanted: pod.container_status()["resources"] == wanted, "the status has the limits")
            wait_for(lambda limits=limits: read_cgroup(cgroup, *files) == limits, "the cgroups have the limits")

        # A reload makes systemd write its own settings to the cgroups that it manages.
        ssh("systemctl daemon-reload" if self.user == "root" else "systemctl --user daemon-reload", self.user)
        assert read_cgroup(cgroup, *files) == limits
        assert pod.exec("cat /sys/fs/cgroup/memory.max") == str(48 * MIB)
        assert pod.container_status()["restartCount"] == 0
        kubectl("delete", "pod", pod.name)
        wait_for(lambda: ssh(f"test -e {cgroup.parent} || echo removed"), "the Pod's cgroup is removed")

    def test_container_above_its_memory_limit_is_oom_killed(self):
        pod = Pod.create("greedy", self.oom_script, {"restartPolicy": "Never"}, resources=resources("500m", "32Mi"))
        state = wait_for(lambda: pod.container_status()["state"]["terminated"], "the container has exited")
        assert (state["reason"], state["exitCode"]) == ("OOMKilled", 137)

    def test_statistics_report_usage_and_throttling(self):
        script = f"{hold_memory_script(20)} & while true; do true; done"
        # This raises the Pod's quota. If it equals the container's, the kernel can count all throttling for the Pod.
        init = {"name": "init", "image": IMAGE, "command": ["true"], "resources": resources("500m", "64Mi")}
        pod = Pod.create("busy", script, {"initContainers": [init]}, resources=resources("100m", "64Mi"))
        pod.wait_until_running()
        wait_for(lambda: cadvisor_metric("container_memory_rss", pod) >= 20 * MIB, "the buffer is reported")
        wait_for(lambda: cadvisor_metric("container_cpu_cfs_throttled_periods_total", pod), "a period is throttled")
        assert cadvisor_metric("container_spec_memory_limit_bytes", pod) == 64 * MIB
        (summary,) = json.loads(from_kubelet("stats/summary"))["pods"]
        for usage in (summary, summary["containers"][0]):
            assert 20 * MIB <= usage["memory"]["workingSetBytes"] <= 64 * MIB
            assert usage["cpu"]["usageCoreNanoSeconds"] > 0
        assert summary["network"]["name"] == "eth0"
        wait_for(lambda: re.search(r"busy +[1-9]\d*m +[2-6]\dMi", kubectl("top", "pod", "busy")), "top shows the Pod")

    def test_pods_resolve_services_and_the_domains_of_systemd_resolved(self):
        pod = start_server()
        wait_for_server(pod)
        assert "203.0.113.1" in pod.exec("nslookup -type=a www.public.test.")
        assert "203.0.113.2" in pod.exec("nslookup -type=a wiki.vpn.test.")

    def test_faults_of_pods_take_effect_and_end(self, cluster: Cluster):
        ssh("modprobe --all sch_netem sch_htb sch_tbf nft_numgen")  # a user cannot load all of them
        pod, peer = (Pod.create(name, resources=resources("500m", "128Mi")) for name in ("faulty", "peer"))
        address = peer.wait_until_running().status()["podIP"]
        cgroup = pod.wait_until_running().container_cgroup()

        def round_trip_ms() -> float:
            return float(re.findall(r"min/avg/max = ([\d.]+)", pod.exec(f"ping -c 3 -W 60 {address}"))[0])

        with cluster.fault("delay_packets", "'test=faulty', 'test=peer', delay_ms=3000"):
            assert round_trip_ms() >= 3000
        assert round_trip_ms() < 3000
        with cluster.fault("pause_containers", "'test=faulty'"):
            assert "frozen 1" in read_cgroup(cgroup, "cgroup.events")
        assert "frozen 0" in read_cgroup(cgroup, "cgroup.events")
        with cluster.fault("stress", "'test=faulty', memory='64Mi'"):
            assert int(read_cgroup(cgroup, "memory.current")[0]) > 64 * MIB
        assert int(read_cgroup(cgroup, "memory.current")[0]) < 32 * MIB


class RootNodeTests(NodeTests):
    default_apparmor_profile = "cri-containerd.apparmor.d"

    def test_apparmor_profiles_are_enforced(self):
        profile = "profile no-tmp flags=(attach_disconnected) { file, signal, unix, deny /tmp/** w, }"
        ssh("apparmor_parser --replace", stdin=profile)
        script = "cat /proc/self/attr/current; touch /tmp/file 2>/dev/null && echo allowed || echo denied"
        cases = {
            "default": (None, f"{self.default_apparmor_profile} (enforce)\nallowed"),
            "custom": ({"type": "Localhost", "localhostProfile": "no-tmp"}, "no-tmp (enforce)\ndenied"),
        }
        pods = [Pod.create(name, securityContext={"appArmorProfile": case[0]}) for name, case in cases.items()]
        for pod in pods:
            assert pod.wait_until_running().exec(script) == cases[pod.name][1]


class TestService(RootNodeTests):
    start_command = "service install --start"
    cgroup_pattern = r"kubus-\w+/w1/kubepods/pod[\w-]+/\w+"

    def test_doctor_finds_no_problem(self, cluster: Cluster):
        report = cluster.kubus("doctor")
        assert "version 2" in report and not re.search("degraded|missing", report), report

    def test_pod_with_the_nodes_dns_policy_gets_the_upstream_servers(self):
        pod = Pod.create("node-dns", spec={"dnsPolicy": "Default"}).wait_until_running()
        assert re.findall(r"nameserver (\S+)", pod.exec("cat /etc/resolv.conf")) == ["192.0.2.1"]
        assert "203.0.113.1" in pod.exec("nslookup -type=a www.public.test.")

    def test_memory_pressure_evicts_only_the_pod_above_its_request(self):
        guaranteed = Pod.create("guaranteed", resources=resources("200m", "32Mi")).wait_until_running()
        available_mib = json.loads(from_kubelet("stats/summary"))["node"]["memory"]["availableBytes"] // MIB
        greedy = Pod.create("greedy", hold_memory_script(available_mib - EVICTION_THRESHOLD_MIB + 200))
        assert wait_for(lambda: greedy.status()["reason"], "the Pod has failed") == "Evicted"
        assert "low on resource: memory" in greedy.status()["message"]
        condition = 'jsonpath={.status.conditions[?(@.type=="MemoryPressure")].status}{.spec.taints}'
        wait_for(lambda: kubectl("get", "node/w1", "--output", condition) == "False", "the pressure has ended")
        assert guaranteed.status()["phase"] == "Running"

    def test_snapshot_copies_a_volume_that_a_pod_keeps_changing(self, cluster: Cluster):
        pod = start_pod_with_volume("writer", "while true; do echo line >>/data/log; sleep 0.2; done")
        cluster.kubus("snapshot save --volumes snapshot")
        cgroup = pod.container_cgroup().parent
        assert read_cgroup(cgroup, "cgroup.freeze") == ["0"]
        assert read_cgroup(cgroup, "cgroup.stat.local") != ["frozen_usec 0"]

    def test_advice_for_firewalld_works_and_survives_a_reload(self, cluster: Cluster):
        pod = start_server()
        wait_for_server(pod)
        ssh("systemctl start firewalld")
        try:
            advice = wait_for(lambda: re.search("`(firewall-cmd .*?)`", cluster.kubus("status 2>&1 || true")), "advice")
            with pytest.raises(CommandError, match="no servers could be reached"):
                pod.exec("nslookup -type=a www.public.test. 192.0.2.1")
            ssh(advice[1])
            wait_for_server(pod)
            ssh("firewall-cmd --reload")
            assert "203.0.113.1" in pod.exec("nslookup -type=a www.public.test. 192.0.2.1")
            assert run("curl", "--silent", "--show-error", "--noproxy", "*", f"{ADDRESS}:{NODE_PORT}") == "hello"
            wait_for(lambda: "firewall" not in cluster.kubus("status 2>&1"), "the problem is no longer reported")
        finally:
            ssh("systemctl stop firewalld")

    def test_container_survives_a_restart_and_its_volume_survives_a_reboot(self, cluster: Cluster):
        pod = start_pod_with_volume("database", f"echo start >>/data/log; {IDLE_SCRIPT}")
        start_server()
        ssh("systemctl restart kubus")
        assert wait_for(lambda: pod.exec("cat /data/log"), "the kubelet has adopted the container") == "start"

        reboot()
        cluster.connect()
        assert ssh("systemctl show kubus --property=NRestarts --value") == "0"
        wait_for(lambda: pod.exec("cat /data/log") == "start\nstart", "the container has restarted with its data")
        wait_for(lambda: pod.container_status()["restartCount"] == 1, "the status counts the restart")
        wait_for_server(pod)
        assert get("node/w1")["status"]["nodeInfo"]["bootID"] == ssh("cat /proc/sys/kernel/random/boot_id")


class TestRootless(NodeTests):
    user = "alice"
    setup_script = "modprobe br_netfilter"
    cgroup_pattern = r"user.slice/user-1000.slice/user@1000.service/.*/w1/kubepods/pod[\w-]+/\w+"

    def test_cluster_survives_a_logout_after_following_the_advice(self, cluster: Cluster):
        advice = re.search("`sudo (loginctl .*?)`", cluster.start_output)
        assert advice, cluster.start_output
        ssh(advice[1])
        pod = Pod.create("survivor").wait_until_running()
        run("ssh", "-O", "exit", "alice@guest")
        wait_for(lambda: ssh("loginctl show-user alice --property=State --value") == "lingering", "alice has left")
        assert pod.exec("echo running") == "running"
        assert cluster.kubus("shell cat /proc/self/cgroup") == "0::/init"  # from a new login session


class PrivateNodeTests(NodeTests):
    """The node has its own mount, PID and UTS namespaces, as under `kubus kind`."""

    start_command = "up --detach --private-host-paths"

    def test_an_agent_sees_the_node_instead_of_the_machine(self):
        spec = {"hostPID": True, "hostNetwork": True}
        agent = Pod.create("agent", spec=spec, securityContext={"privileged": True}).wait_until_running()
        assert agent.exec("nsenter -t 1 -u hostname") == "w1"
        assert agent.exec("nsenter -t 1 -m cat /etc/machine-id") not in ("", ssh("cat /etc/machine-id"))
        processes = agent.exec("cat /proc/[0-9]*/comm || true").split()
        assert "containerd" in processes and "systemd" not in processes


class TestPrivateNode(PrivateNodeTests, RootNodeTests):
    cgroup_pattern = TestService.cgroup_pattern


class TestPrivateRootlessNode(PrivateNodeTests):
    user, setup_script, cgroup_pattern = TestRootless.user, TestRootless.setup_script, TestRootless.cgroup_pattern


class TestDocker(RootNodeTests):
    setup_script = "systemctl start docker"
    node_config = (("runtime", "docker"),)
    cgroup_pattern = r"kubus_\w+.slice/.*-pod\w+.slice/docker-\w+.scope"
    default_apparmor_profile = "docker-default"
    oom_script = "exec tail /dev/zero"  # with Docker, the kernel kills only one process


class TestProvider(NodeTests):
    """The nodes are containers with Docker's real `--privileged` and cgroup v2, as in Docker Desktop."""

    user = "alice"
    setup_script = "systemctl start docker; chown alice /run/docker.sock"
    start_command = "up --detach --provider docker --node-image node-image"
    cgroup_pattern = r"system.slice/docker-\w+.scope/.*/kubepods/pod[\w-]+/\w+"


@contextmanager
def hanging_nfs_server() -> Iterator[None]:
    ssh(
        "nft -f -", stdin="table inet hang { chain input { type filter hook input priority 0; tcp dport 2049 drop; }; }"
    )
    try:
        yield
    finally:
        ssh("nft delete table inet hang")


def start_pod_with_share(name: str, source: dict, script: str = IDLE_SCRIPT, **mount: str) -> Pod:
    mounts = [{"name": "share", "mountPath": "/share", **mount}]
    return Pod.create(name, script, {"volumes": [{"name": "share", **source}]}, volumeMounts=mounts)


def claim_share(name: str, *options: str) -> dict:
    """Create a PersistentVolume of the machine's share with its claim, and return the volume source for a Pod."""
    common, size = {"accessModes": ["ReadWriteMany"], "storageClassName": ""}, {"storage": "1Mi"}
    create("PersistentVolume", name, {**common, **NFS_SOURCE, "capacity": size, "mountOptions": options})
    create("PersistentVolumeClaim", name, {**common, "volumeName": name, "resources": {"requests": size}})
    return {"persistentVolumeClaim": {"claimName": name}}


def wait_for_event(pod: Pod, text: str) -> None:
    selector = f"--field-selector=involvedObject.name={pod.name}"
    wait_for(lambda: text in kubectl("get", "events", selector), f"an Event of {pod.name} says {text!r}")


class TestNfs:
    """The machine is its own NFS server. The last test purges the cluster."""

    user, start_command, node_config = "root", "up --detach", ()
    setup_script = f"""
        rm -rf {NFS_EXPORT}; mkdir -p {NFS_EXPORT}
        echo '{NFS_EXPORT} {ADDRESS}(rw,no_root_squash,no_subtree_check)' >/etc/exports
        printf '[nfsd]\\ngrace-time=10\\n' >/etc/nfs.conf
        systemctl restart nfs-server rpc-statd
    """

    def test_pods_share_files_that_outlive_them(self):
        writer = start_pod_with_share("writer", NFS_SOURCE, subPath="site")
        reader = start_pod_with_share("reader", claim_share("v3", "nfsvers=3", "ro", "noexec"))
        lost = start_pod_with_share("lost", {"nfs": {"server": ADDRESS, "path": "/missing"}})
        writer.wait_until_running().exec("echo hello >/share/note")
        assert reader.wait_until_running().exec("cat /share/site/note") == "hello"
        assert {"vers=3", "ro", "noexec"} <= set(reader.exec("grep ' /share ' /proc/mounts").split()[3].split(","))
        wait_for_event(lost, "mount failed")
        kubectl("delete", "pods", "--all")
        assert ssh(f"cat {NFS_EXPORT}/site/note") == "hello"
        wait_for(lambda: ssh("tail -n +2 /proc/fs/nfsfs/volumes") == "", "no share is mounted")

    def test_a_hanging_server_blocks_only_its_pods_and_a_purge_keeps_its_files(self, cluster: Cluster):
        claim = claim_share("v4", "hard", "noac")
        kept, deleted = start_pod_with_share("kept", claim), start_pod_with_share("deleted", NFS_SOURCE, subPath="a")
        kept.wait_until_running().exec("echo hello >/share/note")
        deleted.wait_until_running()
        with hanging_nfs_server():
            late = start_pod_with_share("late", NFS_SOURCE)
            kept.exec("ls /share >/dev/null 2>&1 &")
            assert start_pod_with_volume("local", IDLE_SCRIPT).exec("echo running") == "running"
            assert "kept" in from_kubelet("stats/summary")
            assert 'persistentvolumeclaim="local"' in from_kubelet("metrics")
            assert "waiting" in late.container_status()["state"]
            kubectl("delete", "pod", late.name, deleted.name)
            cluster.kubus("snapshot save --volumes $(mktemp -d)/snapshot")
            assert kept.exec("pidof ls")
            cluster.purge()
        assert ssh(f"cat {NFS_EXPORT}/note") == "hello"


class TestPrivateNfs(TestNfs):
    start_command = PrivateNodeTests.start_command
