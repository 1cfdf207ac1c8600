"""Each test provokes an error on one machine, runs the commands that its message contains, and checks the result."""

import os
import re
import shlex
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.advice import commands_in
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

ONE = """
apiserver: {port: 0}
state: {segment_bytes: 1048576}
nodes:
  m1: {roles: [state, apiserver]}
"""
THREE = f"""{ONE}  m2: {{roles: [state]}}
  m3: {{roles: [state]}}
"""
LIMIT_S = 60.0


def started(config: str) -> Iterator[Cluster]:
    cluster = Cluster(real=False, config=config)
    try:
        cluster.up()
        cluster.kubectl("create", "configmap", "kept")
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


@pytest.fixture(scope="module")
def one() -> Iterator[Cluster]:
    yield from started(ONE)


@pytest.fixture(scope="module")
def three() -> Iterator[Cluster]:
    yield from started(THREE)


def run(cluster: Cluster, *commands: str, **placeholders: str) -> str:
    """Run commands from a message, with values for the words in capitals. Return the last one's output."""
    assert commands, "the message has no command"
    for command in commands:
        program, *words = (placeholders.get(word, word) for word in shlex.split(command))
        words += ["--detach"] if words[0] == "up" else []
        output = cluster.kubus(*words, limit_s=180).stdout if program == "kubus" else cluster.kubectl(*words)
    return output


def error_of(cluster: Cluster, *words: str) -> str:
    done = cluster.kubus(*words, status=None, limit_s=180)
    assert done.returncode != 0, done.stdout
    return done.stdout + done.stderr


def status_line(cluster: Cluster, containing: str) -> str:
    def line() -> str:
        return next((each for each in cluster.kubus("status", status=1).stdout.splitlines() if containing in each), "")

    return eventually(line, f"kubus status shows {containing!r}", LIMIT_S)


def check_healthy(cluster: Cluster, members: int = 1) -> None:
    status = eventually(lambda: cluster.kubus("status").stdout, "kubus status succeeds", LIMIT_S)
    assert members == 1 or f"{members} of {members} members healthy" in status
    eventually(lambda: cluster.kubectl("get", "configmap", "kept"), "the objects are there", LIMIT_S)


def state_directory(cluster: Cluster, node: str) -> Path:
    return cluster.data_dir / "actors" / f"state@{node}"


def crash(cluster: Cluster, node: str) -> None:
    cluster.kubus("kill", f"state@{node}", "--signal", "KILL")


def damage_log(cluster: Cluster, node: str, name: str) -> Path:
    """Create an object and one more, and damage the first one's entry in a member's log."""
    for each in (name, f"after-{name}"):
        cluster.kubectl("create", "configmap", each)
    (log,) = state_directory(cluster, node).glob("*.log")
    eventually(lambda: f"after-{name}".encode() in log.read_bytes(), "the member has stored both")
    with log.open("r+b") as file:
        file.seek(file.read().index(f"/{name}".encode()))
        file.write(b"XXXX")
    crash(cluster, node)
    return log


def truncate_as_advised(log: Path, message: str) -> None:
    assert str(log) in message
    os.truncate(log, int(re.findall(r"truncate this file to (\d+) bytes", message)[0]))


# A group of one


def test_the_only_log_is_truncated(one: Cluster):
    log = damage_log(one, "m1", "lost")
    message = status_line(one, "the log is damaged")
    truncate_as_advised(log, message)
    run(one, *commands_in(message))
    check_healthy(one)
    eventually(lambda: "lost" not in one.kubectl("get", "configmaps"), "the API server has dropped its cache", LIMIT_S)
    one.kubectl("create", "configmap", "lost")


def test_a_stray_file_is_moved_away(one: Cluster, tmp_path: Path):
    stray = state_directory(one, "m1") / "copy.snapshot"
    stray.touch()
    crash(one, "m1")
    message = status_line(one, "Move it away")
    shutil.move(stray, tmp_path)
    run(one, *commands_in(message))
    check_healthy(one)


def test_a_damaged_data_directory_is_restored_from_a_copy(one: Cluster, tmp_path: Path):
    one.kubus("down")
    one.run("cp", "-a", str(one.data_dir), str(tmp_path / "backup"))
    (state_directory(one, "m1") / "group").write_text("damaged")
    assert "Restore the data directory from a backup" in error_of(one, "up", "--detach")
    one.kubus("down")
    shutil.rmtree(one.data_dir)
    one.run("cp", "-a", str(tmp_path / "backup"), str(one.data_dir))
    run(one, *commands_in(error_of(one, "status")))
    check_healthy(one)


def test_a_second_start_points_to_the_running_cluster(one: Cluster):
    assert "apiserver@m1" in run(one, *commands_in(error_of(one, "up", "--detach")))


def test_encryption_is_enabled_before_a_rotation(one: Cluster):
    one.kubus("encryption", "disable")
    (enable,) = commands_in(error_of(one, "encryption", "rotate"))
    assert enable in commands_in(one.kubus("doctor", status=None).stdout)
    run(one, enable)
    one.kubus("encryption", "rotate")


def test_the_nodes_are_listed_after_a_wrong_name(one: Cluster):
    assert "NAME" in run(one, *commands_in(error_of(one, "node", "remove", "missing")))


def test_a_cluster_is_stopped_before_a_restore(one: Cluster, tmp_path: Path):
    file = str(tmp_path / "snapshot")
    one.kubus("snapshot", "save", file)
    run(one, *commands_in(error_of(one, "snapshot", "restore", file)))
    one.kubus("snapshot", "restore", file)
    one.kubus("down", "--purge")
    for words in (("kubeconfig",), ("certs", "check-expiration")):
        assert commands_in(error_of(one, *words)) == [f"kubus up --data-dir {one.data_dir}"]
    output = one.kubus("snapshot", "restore", file).stdout
    run(one, *commands_in(output.partition("Start it with")[2]))
    check_healthy(one)
    assert "client-certificate-data" in one.kubus("kubeconfig").stdout
    assert "apiserver" in one.kubus("certs", "check-expiration").stdout


def test_another_port_is_chosen(one: Cluster):
    one.kubus("down")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert "or --port" in error_of(one, "up", "--detach", "--port", str(taken.getsockname()[1]))
        run(one, "kubus up --port 0")
    check_healthy(one)


def test_an_old_token_key_is_rotated(one: Cluster):
    os.utime(one.data_dir / "pki" / "sa.key", (0, 0))
    run(one, *commands_in(one.kubus("status").stderr))
    assert one.kubus("status").stderr == ""


def test_the_merged_context_is_selected(one: Cluster, tmp_path: Path):
    file = tmp_path / "config"
    one.kubectl("--kubeconfig", str(file), "config", "set", "current-context", "other")
    done = one.kubus("kubeconfig", "--merge", "-o", str(file))
    (command,) = commands_in(done.stdout + done.stderr)
    run(one, f"{command} --kubeconfig {file}")
    one.kubectl("--kubeconfig", str(file), "get", "configmap", "kept")


def test_a_copy_starts_once_the_original_is_moved_away(one: Cluster):
    one.kubus("down")
    original, one.data_dir = one.data_dir, one.data_dir.with_name(f"{one.data_dir.name}-copy")
    one.run("cp", "-a", str(original), str(one.data_dir))
    assert f"Move {original} away" in error_of(one, "up", "--detach")
    shutil.rmtree(original)
    run(one, "kubus up")
    check_healthy(one)


def test_a_snapshot_replaces_a_state_directory_that_is_gone(one: Cluster, tmp_path: Path):
    file = str(tmp_path / "snapshot")
    one.kubus("snapshot", "save", file)
    one.kubus("down")
    shutil.rmtree(state_directory(one, "m1"))
    (one.data_dir / "nodes" / "w1" / "pods" / "uid").mkdir(parents=True)
    (restore,) = commands_in(error_of(one, "up", "--detach"))
    run(one, restore, "kubus up", FILE=file)
    check_healthy(one)


def test_a_new_cluster_takes_another_service_network(one: Cluster):
    one.kubus("down")
    one.config.write_text(f"{ONE}network: {{service_cidr: 10.97.0.0/16}}\n")
    purge, up, *_ = commands_in(error_of(one, "up", "--detach", "--config", str(one.config)))
    run(one, purge, up, NEW=str(one.config))
    assert one.get("service", "kubernetes")["spec"]["clusterIP"] == "10.97.0.1"
    one.kubectl("create", "configmap", "kept")


# A group of three


def test_a_member_truncates_its_log_and_loses_nothing(three: Cluster):
    log = damage_log(three, "m2", "recovered")
    message = status_line(three, "the log is damaged")
    truncate_as_advised(log, message)
    run(three, *commands_in(message))
    check_healthy(three, 3)
    assert b"/recovered" in log.read_bytes()


def test_a_member_that_lost_its_directory_is_removed_and_added(three: Cluster):
    shutil.rmtree(state_directory(three, "m3"))
    state_directory(three, "m3").mkdir()
    shutil.chown(state_directory(three, "m3"), state_directory(three, "m2").stat().st_uid)
    crash(three, "m3")
    remove, add, *_ = commands_in(status_line(three, "has lost its data"))
    run(three, remove)
    assert commands_in(status_line(three, "is not a member")) == [add]
    run(three, add)
    check_healthy(three, 3)


def test_a_member_is_rebuilt_from_the_others(three: Cluster, tmp_path: Path):
    (state_directory(three, "m1") / "group").write_text("damaged")
    crash(three, "m1")
    remove, down, up = commands_in(status_line(three, "To rebuild this member"))
    run(three, remove, down)
    shutil.move(state_directory(three, "m1"), tmp_path)
    run(three, up)
    check_healthy(three, 3)


def test_a_reset_that_is_not_needed_is_refused(three: Cluster):
    run(three, *commands_in(error_of(three, "member", "reset")))
    run(three, *commands_in(error_of(three, "member", "reset")), NODE="m3")
    assert "state@m3" not in three.kubus("member", "list").stdout
    three.kubus("member", "add", "m3")


def test_lost_quorum_is_restored_by_a_reset(three: Cluster, tmp_path: Path):
    for node in ("m2", "m3"):
        (state_directory(three, node) / "format").write_text("damaged")
        crash(three, node)
    down, reset = commands_in(status_line(three, "if they are lost for good"))
    save = ("snapshot", "save", str(tmp_path / "snapshot"))
    assert commands_in(error_of(three, *save)) == [down]
    run(three, down)
    three.kubus(*save)
    run(three, *commands_in(run(three, reset)))
    check_healthy(three, 3)


def test_a_config_without_the_lost_members_starts_after_a_reset(three: Cluster):
    three.kubus("down")
    for node in ("m2", "m3"):
        shutil.rmtree(state_directory(three, node))
    three.config.write_text(ONE)
    message = error_of(three, "up", "--detach", "--config", str(three.config))
    output = run(three, *commands_in(message.rpartition("If the other members are permanently lost")[2])[:2])
    run(three, *commands_in(output))
    check_healthy(three)


@pytest.mark.real
def test_time_is_advanced_on_a_simulated_cluster_instead_of_a_real_one(real_cluster: Cluster):
    error = error_of(real_cluster, "time", "advance", "1h")
    assert "it has real nodes" in error and "--name simulated" in error
    simulated = Cluster(real=False)
    try:
        run(simulated, *(command.replace("--name simulated", "--port 0") for command in commands_in(error)))
        simulated.kubus("time", "advance", "1h")
    finally:
        simulated.purge()
        simulated.forget()
