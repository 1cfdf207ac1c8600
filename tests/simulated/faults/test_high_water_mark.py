"""Without its mark, a member cannot notice an older copy of its directory, so a failure to write it must be visible."""

from kubus.actors.state.wal.high_water_mark import mark_path
from kubus.runtime.messages import HealthRequest
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME


def test_a_mark_that_cannot_be_written_is_a_problem_until_it_can(start_cluster):
    cluster = start_cluster(nodes=1)
    (member,) = cluster.directory.of_role("state")
    path, client = mark_path(cluster.data_dir, member), cluster.client_process.create_client(SUPERVISOR_NAME)

    def problem_after_write(name):
        cluster.run(cluster.api.create("configmaps", {"metadata": {"name": name}}, "default"))
        cluster.advance(2)
        return cluster.run(client.request(cluster.directory.control(member), HealthRequest(), timeout_s=1)).detail

    path.unlink()
    path.mkdir()
    assert problem_after_write("a") == f"cannot record the length of the log: [Errno 21] Is a directory: '{path}'"
    path.rmdir()
    assert problem_after_write("b") == ""
