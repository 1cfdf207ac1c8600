"""`docker cp`, `docker exec` and Pods see the same files of a node in a Docker container."""

import re
import shlex

import pytest

from kubus.cluster.provider import mount_slots
from tests import releases
from tests.compatibility.rollback import check_files_survive
from tests.containers.e2e import provider_fixtures
from tests.containers.e2e.provider_steps import (
    WAIT_S,
    container_of,
    has_canaries,
    has_provisioned_data,
    prints,
    restore_snapshot_of,
    start_reader,
    up_with_a_kill_at_every_step,
)
from tests.support.docker_desktop import Laptop
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(1800)]

desktop, laptop = provider_fixtures.desktop, provider_fixtures.laptop

NODE = container_of("w1")
UP = "kubus up --provider docker --detach --quiet; kubus kubeconfig -o kubeconfig"
# Appends numbers through its working directory, an open file and an absolute path, and prints them.
WRITER = """
cd /app; exec 3>>open; i=0
until [ -e /stop ]; do i=$((i + 1)); echo $i >>relative; echo $i >&3; echo $i >>/app/absolute; echo $i; sleep 0.02; done
"""
LATE_WRITER = "echo inside; until [ -e /mounted ]; do sleep 1; done; touch hidden"
CUSTOMIZATION = """
mkdir /unused; echo unused >/unused/canary
printf '#!/bin/sh\\necho installed\\n' >/usr/bin/tool; chmod +x /usr/bin/tool; cp /usr/bin/tool /usr/local/bin
openssl req -x509 -newkey ed25519 -noenc -keyout /dev/null -subj /CN=own -out /usr/local/share/ca-certificates/own.crt
update-ca-certificates
"""
USE_CUSTOMIZATION = """
cat /unused/canary; /usr/bin/tool; /usr/local/bin/tool
openssl verify -no-CApath -CAfile /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/own.pem
"""
# A `docker` command whose daemon neither creates nor starts a container with mount slots.
REFUSING_DOCKER = f"""#!/bin/sh
PATH=${{PATH#*:}}
case $1 in run | create) mounts=$* ;; start) mounts=$(docker inspect "$2") ;; esac
case $mounts in *_data/{mount_slots.SOURCES}/*) echo "Error response from daemon: mounts denied" >&2; exit 125 ;; esac
exec docker "$@"
"""


def start_pod(laptop: Laptop, host_path: str, name: str) -> None:
    start_reader(laptop, host_path, name)
    laptop.type(f"kubectl wait --for=condition=Ready pod/{name} --timeout=2m")


def backup(laptop: Laptop, path: str, *options: str) -> dict[str, str]:
    """Return the files that `docker cp` copies out of a directory."""
    laptop.type(f"rm -rf backup; docker cp {' '.join(options)} {NODE}:{path} backup")
    top = laptop.home / "backup"
    assert top.is_dir() and not top.is_symlink()
    return {str(file.relative_to(top)): file.read_text() for file in top.rglob("*") if not file.is_dir()}


def has_backups_of_canaries(laptop: Laptop) -> None:
    assert backup(laptop, "/data") == backup(laptop, "/data", "--follow-link") == {"claimed/canary": "claimed\n"}
    assert backup(laptop, "/var/lib/inline") == {"canary": "inline\n"}
    assert backup(laptop, "/mnt") == {"disks/local/canary": "local\n"}


def test_docker_cp_copies_a_host_path_from_and_to_a_running_or_stopped_container(laptop: Laptop):
    paths = {"top": "/data", "nested": "/var/lib/app", "standard": "/tmp"}
    laptop.type(f"{UP}; echo copied >file")
    for pod, path in paths.items():
        start_pod(laptop, path, pod)
        laptop.type(f"kubectl exec {pod} -- sh -c 'echo written >/seed/by-pod'; docker cp file {NODE}:{path}/running")
        laptop.type(f"docker exec {NODE} cp {path}/by-pod {path}/by-exec")
    files = {"by-pod": "written\n", "by-exec": "written\n", "running": "copied\n"}
    assert [backup(laptop, path) for path in paths.values()] == [files] * len(paths)

    laptop.type(f"docker rm --force {NODE}; kubus up --detach; kubus down")
    for path in paths.values():
        assert backup(laptop, path) == files
        laptop.type(f"docker cp file {NODE}:{path}/stopped")
    assert "Warning" not in laptop.type("kubus up --detach")
    for pod in paths:
        prints(laptop, f"kubectl exec {pod} -- ls /seed", "by-exec by-pod running stopped")


@pytest.mark.long
def test_the_container_follows_the_files_of_its_node(laptop: Laptop):
    def in_node(script: str) -> None:
        laptop.type(f"kubus shell --node w1 sh -ec {shlex.quote(script)}")

    laptop.type(UP)
    for text in ("first", "second"):
        in_node(f"mkdir -p /opt/app; echo {text} >/etc/.app; mv /etc/.app /etc/app")
        prints(laptop, f"docker exec {NODE} cat /etc/app; docker cp {NODE}:/etc/app - | tar -xO", f"{text} {text}")
    in_node("rm /etc/app")
    eventually(lambda: "hosts" in laptop.type(f"docker cp {NODE}:/etc - | tar -t etc/hosts"), "Docker copies", WAIT_S)
    laptop.type(f"docker cp {NODE}:/etc/app -", status=1)

    assert backup(laptop, "/opt/app") == {}
    laptop.type(f"docker exec {NODE} sh -c 'kill -STOP $(pgrep --full provider.file_serve[r])'")
    in_node("rmdir /opt/app")
    laptop.type(f"docker kill {NODE}")
    laptop.type(f"docker start {NODE}", status=1)
    laptop.type(f"kubus up --detach; docker exec {NODE} test ! -e /opt/app")


@pytest.mark.long
def test_a_path_without_a_mount_fails_a_copy_and_is_reached_as_advised(laptop: Laptop):
    script = f"for number in $(seq 100 {100 + mount_slots.COUNT}); do mkdir /opt/app-$number; done"
    laptop.type(f"{UP}; kubus shell --node w1 sh -ec {shlex.quote(script)}")
    output = laptop.type(f"docker rm --force {NODE}; kubus up --detach")
    path, advice = re.search(r"do not reach \d+ paths of the node, such as (\S+); use `(.+?)`", output).groups()
    laptop.type(f"docker cp {NODE}:{path} copy", status=1)
    laptop.type(f"{advice} w1 test -d {path}")


@pytest.mark.long
@pytest.mark.parametrize("refuses_at_first", [True, False])
def test_a_node_starts_and_keeps_its_files_if_docker_refuses_the_slots(laptop: Laptop, refuses_at_first: bool):
    refusing = "PATH=$PWD/refusing:$PATH; "
    laptop.write("script", REFUSING_DOCKER)
    output = laptop.type(f"install -D script refusing/docker; {refusing * refuses_at_first}{UP}")
    images = laptop.type("docker image ls --all --quiet | sort")
    start_pod(laptop, "/data", "writer")
    laptop.type("kubectl exec writer -- sh -c 'echo written >/seed/file'")
    laptop.type(f"docker exec {NODE} sh -c 'mkdir /own; echo copied >/own/file'; kubus down")
    output += laptop.type(f"{refusing}kubus up --detach")
    assert "mounts denied" in output and "`docker cp` and `docker exec` do not reach its hostPath" in output
    prints(laptop, "kubectl exec writer -- cat /seed/file", "written")
    start_pod(laptop, "/own", "reader")
    prints(laptop, "kubectl exec reader -- cat /seed/file", "copied")
    assert laptop.type("docker image ls --all --quiet | sort") == images


@pytest.mark.long
def test_a_process_loses_no_write_when_a_pod_first_mounts_its_directory(laptop: Laptop):
    laptop.type(f"{UP}; docker exec {NODE} mkdir /app")
    writer = laptop.start(f"docker exec {NODE} sh -ec {shlex.quote(WRITER)}")
    first = writer.stdout.readline()
    shell = laptop.start(f"docker exec --workdir /app {NODE} sh -c {shlex.quote(LATE_WRITER)}")
    shell.stdout.readline()
    start_reader(laptop, "/app")
    eventually(lambda: "/app is still being written" in laptop.type("kubectl events"), "the Pod waits", WAIT_S)
    laptop.type(f"docker exec {NODE} touch /stop")
    files = dict.fromkeys(("absolute", "open", "relative"), first + writer.stdout.read())
    assert writer.wait(WAIT_S) == 0
    laptop.type(f"kubectl wait --for=condition=Ready pod/reader --timeout=2m; docker exec {NODE} touch /mounted")
    assert shell.wait(WAIT_S) == 1 and backup(laptop, "/app") == files
    laptop.type(f"docker exec {NODE} sh -c 'echo shared >/app/new'")
    prints(laptop, "kubectl exec reader -- cat /seed/new", "shared")
    files["new"] = "shared\n"
    assert "Warning" not in laptop.type(f"docker rm --force {NODE}; kubus up --detach")
    assert backup(laptop, "/app") == files

    assert "w1:/app" in laptop.type("kubus snapshot save app.snapshot --volumes; kubus down")
    assert backup(laptop, "/app") == files
    for line in (f"docker rm {NODE}", "kubus down; kubus snapshot restore app.snapshot"):
        laptop.type(f"{line}; kubus up --detach; kubus kubeconfig -o kubeconfig")
        assert backup(laptop, "/app") == files
        prints(laptop, "kubectl exec reader -- cat /seed/open", files["open"])

    laptop.type(f"docker cp site {NODE}:/site")
    start_pod(laptop, "/site", "site")
    assert "Warning" not in laptop.type(f"docker rm --force {NODE}; kubus up --detach")
    assert list(backup(laptop, "/site")) == ["Dockerfile"]


@pytest.mark.long
def test_an_upgrade_from_links_keeps_all_files_although_it_is_killed_at_every_step(laptop: Laptop):
    (laptop.home / "release").mkdir()
    earlier = f"export PATH={releases.earlier('0.8.0', laptop.home / 'release').programs}:$PATH;"
    laptop.type(f"{earlier} earlier/create-in-docker; docker cp site {NODE}:/moved")
    start_pod(laptop, "/moved", "reader")
    laptop.type(f"docker exec {NODE} test -L /moved; docker exec {NODE} sh -ec {shlex.quote(CUSTOMIZATION)}")
    use = f"docker exec {NODE} sh -ec {shlex.quote(USE_CUSTOMIZATION)}"
    before = laptop.type(use)

    attempts = up_with_a_kill_at_every_step(laptop)
    assert attempts.count("again") > 30 and "Warning" not in attempts
    for replacement in ("true", f"docker rm --force {NODE}; kubus up --detach"):
        assert "Warning" not in laptop.type(replacement)
        has_backups_of_canaries(laptop)
        assert list(backup(laptop, "/moved")) == ["Dockerfile"] and laptop.type(use) == before
        has_canaries(laptop, "w1")
    has_provisioned_data(laptop)
    assert "needs Kubus 1.1.0" in laptop.type(f"{earlier} kubus up --detach || true")


@pytest.mark.long
def test_the_files_of_a_statefulset_survive_an_upgrade_and_a_rollback(laptop: Laptop):
    check_files_survive(laptop.type, laptop.home, "--provider docker")


@pytest.mark.long
def test_an_upgrade_from_mount_slots_keeps_all_files(laptop: Laptop):
    (laptop.home / "with-slots").mkdir()
    laptop.type(f"PATH={releases.earlier('0.9.0', laptop.home / 'with-slots').programs}:$PATH earlier/create-in-docker")
    assert "from Kubus 0.9.0" in laptop.type("kubus up --detach")
    has_backups_of_canaries(laptop)
    has_canaries(laptop, "w1")
    has_provisioned_data(laptop)


@pytest.mark.long
@pytest.mark.parametrize("version", ["0.8.0", "0.9.0"], ids=["links", "mount slots"])
def test_a_snapshot_of_an_earlier_node_is_restored_with_its_files(laptop: Laptop, version: str):
    restore_snapshot_of(laptop, version)
    has_backups_of_canaries(laptop)
    laptop.type("kubus up --detach; kubus kubeconfig -o kubeconfig")
    has_canaries(laptop, "w1")
    has_provisioned_data(laptop)
