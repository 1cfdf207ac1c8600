"""`kubus.connect()`, its asyncio form and `kubus.temporary_cluster()`, as scripts and notebooks use them."""

import asyncio
import inspect
import json
import os
import pty
import re
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
import yaml

import kubus
from kubus.cluster.machine import runtime_choice
from kubus.runtime.user_modules import signature_of
from tests.processes.python.workloads import workload
from tests.support import installed
from tests.support.pages import chapter, chapter_examples
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]
PYTHON = str(installed.bin_directory() / "python")
COMMAND = "from kubus.cli.main import main\nmain()"
SCRIPT = "import kubus\nwith kubus.connect() as cluster: cluster.objects('nodes')"
BUS_LIBRARIES = {"msgpack", "msgspec", "orjson", "typing_extensions", "zmq"}


@pytest.fixture(scope="module")
def temporary():
    with kubus.temporary_cluster(nodes="simulated") as cluster:
        yield cluster
    assert not cluster.data_dir.exists()


@pytest.fixture
def cluster(temporary):
    with kubus.connect(temporary.data_dir) as connection:
        yield connection


def test_both_forms_have_the_same_methods():
    def signatures(kind):
        functions = inspect.getmembers(kind, inspect.isfunction)
        return {name: [*signature_of(each).parameters] for name, each in functions if not name.startswith("_")}

    assert signatures(kubus.AsyncCluster).items() <= signatures(kubus.Cluster).items()


@pytest.mark.parametrize(
    ("words", "libraries", "max_own_modules"),
    [
        ([COMMAND, "--help"], set(), 10),
        ([COMMAND, "status"], {"click", *BUS_LIBRARIES}, 115),
        ([SCRIPT], BUS_LIBRARIES, 105),
    ],
    ids=["help", "status", "script"],
)
def test_a_short_program_imports_only_what_it_needs(temporary, words, libraries, max_own_modules):
    """Imports take most of its time. `python -X importtime` shows what has caused a new one."""
    report = """import atexit, sys
before = set(sys.modules)
atexit.register(lambda: print(*(name for name in {*sys.modules} - before if hasattr(sys.modules[name], "__file__"))))
"""
    modules = temporary.run(PYTHON, "-I", "-c", report + words[0], *words[1:]).splitlines()[-1].split()
    packages = [name.partition(".")[0] for name in modules if not name.startswith("_")]
    assert set(packages) - sys.stdlib_module_names <= {"kubus", *libraries}
    assert 0 < packages.count("kubus") <= max_own_modules
    assert words[0] == SCRIPT or {"ssl", "shutil"}.isdisjoint(packages)


def test_ssl_and_tracebacks_work_after_a_command_that_left_out_their_modules(temporary):
    error = "__import__('traceback').format_exception(__import__('ssl').SSLError(1, 'a'))"
    report = f"import atexit; atexit.register(lambda: print(*{error}, end=''))\n"
    assert temporary.run(PYTHON, "-I", "-c", report + COMMAND, "status").splitlines()[-1] == "ssl.SSLError: a"


@pytest.mark.parametrize("setup", ["pass", "gc.disable()", "gc.freeze()"])
def test_the_import_keeps_the_settings_of_the_garbage_collector(setup):
    state = "(gc.isenabled(), any(each is own for each in gc.get_objects()))"
    script = f"import gc, kubus; own = []; {setup}; before = {state}; kubus.ApiError; assert before == {state}"
    subprocess.run([PYTHON, "-I", "-c", script], check=True)


def test_objects_are_created_patched_and_watched(cluster):
    made = cluster.create("cm", {"metadata": {"generateName": "a-", "labels": {"test": "watch"}}})
    name = made["metadata"]["name"]
    events = cluster.watch("cm", "default", label_selector="test=watch", timeout_s=60)
    assert next(events) == ("ADDED", made)
    patched = cluster.patch("ConfigMap", name, [{"op": "add", "path": "/data", "value": {"a": "1"}}], kind="json")
    cluster.kill("apiserver")
    assert next(events) == ("MODIFIED", patched)
    eventually(lambda: cluster.get("cm", name), "the API server is back", retry_on=(kubus.BusError, kubus.ApiError))
    cluster.delete("cm", name)
    assert next(events).type == "DELETED"

    assert cluster.create("ns", {"metadata": {"name": "shop"}})["status"]["phase"] == "Active"
    assert cluster.create("cm", {"metadata": {"name": "b", "namespace": "shop"}}) == cluster.get("cm", "b", "shop")
    for request, code in (
        (lambda: cluster.create("cm", {"metadata": {"name": "b"}}, "shop"), 409),
        (lambda: cluster.create("cm", {"metadata": {"name": "c", "namespace": "shop"}}, "default"), 400),
        (lambda: cluster.patch("cm", "missing", {}), 404),
        (lambda: next(cluster.watch("misspelled")), 404),
        (lambda: next(cluster.watch("cm", label_selector="=")), 400),
    ):
        with pytest.raises(kubus.ApiError) as refused:
            request()
        assert refused.value.code == code
    with pytest.raises(TimeoutError, match="the watch of ns has reached its limit"):
        list(cluster.watch("ns", timeout_s=0.05))


def test_every_method_that_blocks_has_a_timeout():
    methods = inspect.getmembers(kubus.Cluster, inspect.isfunction)
    lacking = {name for name, method in methods if "timeout_s" not in signature_of(method).parameters}
    assert {name for name in lacking if name[0] != "_"} == {"close", "connect_async", "environment", "through"}


def test_an_object_has_three_spellings(cluster):
    cluster.set_tracing()
    (made,) = cluster.apply(workload("Deployment"))
    for number, target in enumerate([("deploy", "web"), ("deployment/web",), (made,)]):
        cluster.patch(*target, {"metadata": {"labels": {"patched": str(number)}}})
        cluster.update(*target, change=lambda obj: obj["metadata"]["labels"].update(updated="yes"))
        assert cluster.wait(*target, timeout_s=60)["metadata"]["uid"] == made["metadata"]["uid"]
        assert cluster.get(*target)["metadata"]["labels"].items() >= {("patched", str(number)), ("updated", "yes")}
        assert cluster.history(*target) and cluster.logs(*target) == cluster.logs("deploy/web")
    assert cluster.trace(made).spans and cluster.trace("deploy", name="web").spans
    assert re.fullmatch(r"<Trace of \w+ deployments.apps/web: \d+ steps in .{1,50}>", repr(cluster.trace(made)))
    cluster.set_tracing(False)
    cluster.delete(made)


def test_threads_update_one_object_while_another_watches(cluster):
    def increment(counter):
        counter["data"]["n"] = str(int(counter["data"]["n"]) + 1)

    cluster.create("cm", {"metadata": {"name": "counter"}, "data": {"n": "0"}})
    events = cluster.watch("cm", field_selector="metadata.name=counter", timeout_s=120)
    cluster.update("cm/counter", change=increment)  # before the first iteration
    with ThreadPoolExecutor(5) as threads:
        seen = threads.submit(lambda: [int(next(events).object["data"]["n"]) for _ in range(22)])
        list(threads.map(lambda _: cluster.update("cm/counter", change=increment), range(20)))
        assert seen.result() == list(range(22))
        blocked = threads.submit(next, events)
        cluster.get("cm/counter")
        cluster.close()
        with pytest.raises(RuntimeError, match="the client is closed"):
            blocked.result()


def test_an_asyncio_watch_starts_before_the_next_call(cluster):
    async def main():
        async with cluster.connect_async() as client:
            events = client.watch("cm", field_selector="metadata.name=brief", timeout_s=60)
            await client.delete(await client.create("configmaps", {"metadata": {"name": "brief"}}))
            return [(await anext(events)).type for _ in range(2)]

    assert asyncio.run(main()) == ["ADDED", "DELETED"]


def test_a_forked_child_uses_the_client_and_leaves_it_intact(temporary):
    script = """import multiprocessing, os, sys, kubus
def phase(name):
    return cluster.get("ns", name)["status"]["phase"]
with kubus.connect() as cluster:
    events = cluster.watch("cm", field_selector="metadata.name=forked")
    phase("default")
    if not os.fork():
        sys.exit(phase("default") != "Active")
    assert os.wait()[1] == 0
    with multiprocessing.get_context("fork").Pool(1) as pool:
        try:
            pool.apply(phase, ["missing"])
        except kubus.ApiError as error:
            print(error.code)
    cluster.create("cm", {"metadata": {"name": "forked"}})
    print(next(events).type)"""
    assert temporary.run(PYTHON, "-I", "-c", script) == "404\nADDED\n"


def test_a_script_exits_silently_with_open_iterators(temporary):
    script = """import kubus
cluster = kubus.connect()
hints, events = cluster.tap(), cluster.watch("cm", field_selector="metadata.name=unclosed")
cluster.create("cm", {"metadata": {"name": "unclosed"}})
next(events)"""
    done = subprocess.run([PYTHON, "-I", "-c", script], env=temporary.environment(), capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


# An event loop that shuts down closes its generators in the order of a WeakSet, which depends on their addresses.
INNERMOST_GENERATOR_FIRST = """import asyncio, types, kubus
class Reversed(list):
    def add(self, generator): self.insert(0, generator)
    def discard(self, generator): pass
asyncio.base_events.weakref = types.SimpleNamespace(WeakSet=Reversed)
"""
BLOCKS_WITH_OPEN_ITERATORS = """
note = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "left-open"}}
with kubus.connect() as cluster:
    events, hints = cluster.watch("cm/left-open"), cluster.tap()
    log = cluster.stream("supervisor", "supervisor.log", name="apiserver@m1", follow=True)
    cluster.create(note)
    next(events), next(log)

async def main():
    async with kubus.connect_async() as cluster:
        events = cluster.watch("cm/left-open")
        await anext(events)
        await cluster.delete(note)
        await anext(events)
asyncio.run(main())
"""


def test_a_script_leaves_its_block_silently_with_open_iterators(temporary):
    command = [PYTHON, "-I", "-c", INNERMOST_GENERATOR_FIRST + BLOCKS_WITH_OPEN_ITERATORS]
    done = subprocess.run(command, env=temporary.environment(), capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_a_warning_points_at_the_caller(cluster):
    with pytest.warns(kubus.ApiWarning, match='unknown field "dta"') as caught:
        cluster.create("cm", {"metadata": {"name": "misspelled"}, "dta": {}})
    assert caught.pop(kubus.ApiWarning).filename == __file__


def test_an_actor_is_restarted_and_its_log_is_read(cluster):
    before = cluster.status()["scheduler@m1"]
    cluster.restart("scheduler")
    after = cluster.status()["scheduler@m1"]
    assert after.pid != before.pid and after.health == "serving"
    assert after.pid in [json.loads(line).get("pid") for line in cluster.actor_log("scheduler").splitlines()]
    with pytest.raises(kubus.CommandFailedError) as failed:
        cluster.actor_log("schedular")
    assert failed.value.status == 1 and "did you mean scheduler@m1" in failed.value.stderr


def test_a_call_fails_at_its_limit_and_names_the_cause():
    with kubus.temporary_cluster({"nodes": {"solo": {"roles": ["state", "apiserver"]}}}, nodes="simulated") as cluster:
        with pytest.raises(TimeoutError, match="the tap has reached its limit"):
            next(cluster.tap("silent", timeout_s=1))
        cluster.get("ns/default")
        cluster.kill("apiserver", "STOP")
        with pytest.raises(
            kubus.DeadlineExceeded, match=r"reply from apiserver@solo|did not finish within 0.1 s"
        ) as late:
            cluster.get("ns/default", timeout_s=0.1)
        assert "ipc:" not in str(late.value)
        cluster.kill("apiserver", "CONT")
        cluster.run(*installed.command("down"))
        with pytest.raises(kubus.NotRunning, match="is stopped; start it with `kubus up"):
            cluster.call("state", "status", timeout_s=0.1)
        with pytest.raises(kubus.WaitError, match="is stopped"):
            cluster.wait("ns/default", timeout_s=0)


def test_a_notebook_can_interrupt_a_call_and_go_on(cluster):
    """Its cells run in an event loop, and its kernel raises KeyboardInterrupt in the main thread."""

    def interrupt(found):
        if not interrupts:
            interrupts.append(os.kill(os.getpid(), signal.SIGINT))

    async def cell():
        with pytest.raises(KeyboardInterrupt):
            cluster.wait("ns", "default", interrupt, timeout_s=3600)
        return cluster.get("ns", "default")

    interrupts = []
    loop = asyncio.new_event_loop()
    try:
        assert loop.run_until_complete(cell())["kind"] == "Namespace"
    finally:
        loop.close()


def test_the_asyncio_form_runs_calls_concurrently(cluster):
    async def main():
        async with cluster.connect_async() as client, asyncio.timeout(60):
            waiting = asyncio.create_task(client.wait("cm", "later"))
            hints = await client.tap("state.commits")
            made = await client.create("cm", {"metadata": {"name": "later"}})
            assert await waiting == made and (await anext(hints)).body["revision"]
            assert (await anext(client.watch("cm", field_selector="metadata.name=later"))).object == made
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.run("sleep", "3600"), 0.1)

    asyncio.run(main())
    assert "sleep" not in [child.name() for child in psutil.Process().children()]


def test_the_examples_of_the_guide_print_what_it_shows(temporary):
    """In an output, `...` stands for any lines, and numbers vary."""
    outputs = re.findall(r"\n\n```\n(.*?)```", chapter("python.md", "The bus client"), re.S)
    for example, shown in zip(chapter_examples("python.md", "The bus client"), outputs, strict=True):
        command = ["sh", "-c", example] if example.startswith("kubus ") else [PYTHON, "-I", "-c", example]
        pattern = re.sub(r"\d\d+", r"\\d+", re.escape(shown)).replace(re.escape("...\n"), r"(?:.*\n)*")
        printed = temporary.run(*command)
        assert re.fullmatch(pattern, printed), printed
        eventually(lambda: {actor.health for actor in temporary.status().values()} == {"serving"}, "actors serve")


def test_logs_are_formatted_only_on_a_terminal(temporary):
    command = installed.command("logs", "state", "--tail", "1")
    piped = json.loads(temporary.run(*command))
    reader, terminal = pty.openpty()
    with open(reader, "rb", buffering=0) as screen, open(terminal, "wb") as stdout:
        subprocess.run(command, env=temporary.environment(), stdout=stdout, check=True)
        assert re.match(rf"[-\d]+ [:.\d]+ {piped['level']} +{piped['event']}", screen.read(4096).decode())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_temporary_cluster_does_not_outlive_its_script(number):
    script = """import kubus
with kubus.temporary_cluster(nodes="simulated") as cluster:
    print(cluster.data_dir, cluster.full_status(memory=False).supervisor.pid, flush=True)
    cluster.wait(3600)"""
    with subprocess.Popen([PYTHON, "-I", "-c", script], stdout=subprocess.PIPE, text=True) as process:
        data_dir, supervisor = process.stdout.readline().split()
        process.send_signal(number)
    data_dir = Path(data_dir)
    assert number == signal.SIGKILL or not data_dir.exists()
    eventually(lambda: not list(data_dir.parent.glob(f"{data_dir.name}*")), "the cluster is removed")
    eventually(lambda: not psutil.pid_exists(int(supervisor)), "the supervisor has exited")


def test_real_nodes_are_never_replaced_in_silence(monkeypatch):
    monkeypatch.setattr(runtime_choice, "explain_real_nodes_unavailable", lambda: "crun is missing")
    with pytest.raises(RuntimeError, match="nodes is real, but crun is missing"):
        kubus.temporary_cluster(nodes="real")
    with pytest.raises(RuntimeError, match=r'(?s)crun is missing.*--install-missing.*nodes="simulated"'):
        kubus.temporary_cluster()
    with pytest.raises(ValueError, match="expected one of auto, real, simulated"):
        kubus.temporary_cluster(nodes="fake")


@pytest.mark.parametrize(
    "place",
    [
        "QueueingApiClient.__init__",
        "Context.__init__",
        "kubus.cluster.history.reader",
        "kubus.actors.state.messages",
    ],
)
def test_a_fork_during_the_first_call_of_another_thread_does_not_hang(temporary, place):
    script = """import faulthandler, os, sys, threading
from kubus import connect
arrived, forking = threading.Event(), threading.Event()
os.register_at_fork(before=forking.set)
sys.setswitchinterval(60)  # the paused thread continues only if the fork waits for it
def pause(frame, event, argument):
    if sys.argv[1] in (frame.f_code.co_qualname, frame.f_globals.get("__name__")):
        sys.settrace(None)
        arrived.set()
        forking.wait()
def use():
    with connect() as cluster:
        cluster.call("state", "status")
        cluster.history(cluster.get("ns/default"))
threading.settrace(pause)
threading.Thread(target=use).start()
assert arrived.wait(30)
if not os.fork():
    faulthandler.dump_traceback_later(20, exit=True)
    use()
    os._exit(0)
assert os.wait()[1] == 0
print("done")"""
    assert temporary.run(PYTHON, "-I", "-c", script, place) == "done\n"


def test_a_lost_config_is_named_with_a_remedy(cluster):
    record = cluster.data_dir / "cluster.json"
    content = record.read_bytes()
    try:
        for damage, state in ((record.unlink, "missing"), (record.touch, "damaged")):
            damage()
            message = f"cluster.json is {state}; put a copy back, or run `kubus down"
            with pytest.raises(kubus.Unavailable, match=message):
                cluster.get("ns/default")
            with pytest.raises(kubus.CommandFailedError, match=f"kubus: .*{message}"):
                cluster.run(*installed.command("status"))
        eventually(lambda: "cluster.json is" in str(cluster.full_status(memory=False).supervisor.problems), "a problem")
        assert "cluster.json is" in cluster.actor_log("supervisor")
    finally:
        record.write_bytes(content)
    assert cluster.get("ns/default")["kind"] == "Namespace"


def test_a_name_after_the_slash_is_told_from_a_version(cluster):
    cluster.create("ns", {"metadata": {"name": "slash"}})
    (web,) = cluster.apply(workload("Deployment") | {"metadata": {"name": "web"}}, "slash")
    assert cluster.wait("deploy/web", "Available", namespace="slash")["status"]["availableReplicas"]
    assert cluster.wait("deploy/v1", "web", namespace="slash")["kind"] == "Deployment"
    cluster.delete(web)
    with pytest.raises(TypeError, match="pass 'slash' as condition=... or namespace="):
        cluster.wait("deploy/web", "slash")
    with pytest.raises(kubus.ApiError, match="pass the namespace as a keyword"):
        cluster.get("deploy/web", "slash")
    with pytest.raises(ValueError, match="pass the namespace as a keyword"):
        cluster.history("deploy/web", "slash")
    with pytest.raises(kubus.ApiError, match="a selector must be a string such as"):
        cluster.objects("pods", label_selector={"app": "web"})

    other, made = (cluster.create("cm", {"metadata": {"name": name}}, "slash") for name in ("a", "b.c"))
    watches = cluster.watch("cm/b.c", "slash", timeout_s=60), cluster.watch(made, timeout_s=60)
    assert next(cluster.watch("cm/v1", "slash")).object == other
    assert next(cluster.watch("ns/slash")).object["metadata"]["name"] == "slash"
    _, patched = (cluster.patch(each, {"data": {"a": "1"}}) for each in (other, made))
    for events in watches:
        assert [next(events), next(events)] == [("ADDED", made), ("MODIFIED", patched)]


def test_a_cluster_without_its_recorded_config_starts_again_with_its_data(tmp_path):
    config = tmp_path / "config.yaml"
    with kubus.temporary_cluster({"nodes": {"solo": {"roles": ["state", "apiserver"]}}}, nodes="simulated") as cluster:
        made = cluster.create("cm", {"metadata": {"name": "kept"}})
        shutil.move(cluster.data_dir / "cluster.json", config)
        cluster.run(*installed.command("down"))
        try:
            cluster.run(*installed.command("up", "--detach", "--config", str(config)))
            assert cluster.get(made) == made
        finally:
            cluster.run(*installed.command("down"))


def config_maps(*names):
    return [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}} for name in names]


def test_wait_takes_the_result_of_apply(cluster):
    applied = cluster.apply([*config_maps("first"), workload("Deployment", "second")])
    assert cluster.wait(applied)[1]["status"]["readyReplicas"]
    with pytest.raises(kubus.WaitError, match="default/second"):
        cluster.wait(applied, condition=lambda obj: obj["kind"] == "ConfigMap", timeout_s=0)
    with pytest.raises(ValueError, match="nothing to wait for"):
        cluster.wait([])
    cluster.delete(applied)
    cluster.wait(applied, deleted=True)


def test_delete_takes_a_manifest(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    objects = config_maps("one", "two")
    (directory := tmp_path / "deploy").mkdir()
    (directory / "app.yaml").write_text(text := yaml.safe_dump_all(objects))
    for manifest in (text, "./deploy/app.yaml", directory, {"apiVersion": "v1", "kind": "List", "items": objects}):
        applied = cluster.apply(manifest, "kube-public")
        cluster.delete(manifest, namespace="kube-public")
        cluster.wait(applied, deleted=True, timeout_s=0)

    applied = cluster.apply(objects)
    with pytest.raises(ValueError, match="both a file and a KIND/NAME"):
        cluster.delete("deploy/app.yaml")
    for refused in (lambda: cluster.delete("deploy"), lambda: cluster.delete(objects, uid="1")):
        with pytest.raises(TypeError):
            refused()
    cluster.wait(applied, timeout_s=0)
    with pytest.raises(kubus.ApiError, match='"missing" not found'):
        cluster.delete(config_maps("one", "missing", "two"))
    cluster.wait(applied, deleted=True, timeout_s=0)


def test_update_fails_for_a_status_that_needs_the_subresource(cluster):
    made = cluster.create("ns", {"metadata": {"name": "with-status"}})
    status = made["status"] | {"conditions": [{"type": "Checked", "status": "True"}]}
    labeled = made["metadata"] | {"labels": {"a": "b"}}
    with pytest.raises(ValueError, match='pass subresource="status"'):
        cluster.update(made | {"status": status})
    with pytest.raises(ValueError, match='pass subresource="status"'):
        cluster.update(made, change=lambda obj: obj.update(status=status, metadata=labeled))
    changed = cluster.update(made, change=lambda obj: obj.update(status=status), subresource="status")
    assert cluster.update(changed)["status"]["conditions"]


def test_update_fails_only_for_a_change_that_is_lost(cluster):
    page = cluster.create("cm", {"metadata": {"name": "partial"}, "data": {"a": "1"}})
    with pytest.raises(ValueError, match="returned a partial object"):
        cluster.update(page, change=lambda obj: {"data": {"a": "2"}})
    assert cluster.get(page) == page
    for change in (
        lambda obj: obj.setdefault("data", {}),
        lambda obj: obj.pop("data"),
        lambda obj: obj.pop("data", {}),
    ):
        cluster.update(page, change=change)


def test_a_namespace_that_conflicts_with_the_object_is_refused(cluster):
    (made,) = cluster.apply(workload("Deployment", "placed"))
    for method in (cluster.wait, cluster.logs):
        with pytest.raises(ValueError, match='"default" does not match the namespace "other"'):
            method(made, namespace="other")
    cluster.delete(made)
