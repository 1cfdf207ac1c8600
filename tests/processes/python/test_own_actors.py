"""Custom actors, forked without a cluster and called over the bus."""

import asyncio
import contextlib
import multiprocessing
import os
from dataclasses import dataclass

import pytest

import kubus
from kubus.bus import BlockingClient, Directory
from kubus.cluster.client.method_calls import MethodCaller
from kubus.own_actor import create_custom_actor
from kubus.runtime.actor import Setup, run
from kubus.runtime.process.exits import EXIT_CANNOT_SERVE, EXIT_CRASHED, exit_reason_path

pytestmark = pytest.mark.processes


@dataclass
class Guest:
    name: str
    age: int = 0


class Greeter(kubus.Actor):
    @kubus.method
    async def greet(self, guest: Guest, greeting: str = "hello") -> Guest:
        self.publish("greeted", {"name": guest.name})
        return Guest(f"{greeting} {guest.name}", guest.age + 1)

    @kubus.method
    def refuse(self) -> None:
        raise kubus.RemoteError("not today", kind="closed")

    @kubus.method
    async def count(self, to: int):
        for number in range(to):
            yield number

    @kubus.method
    def log(self, text: str) -> str:
        self.log.info("asked to log", text=text)
        return text

    @kubus.method(roles=["scheduler"])
    def secret(self) -> int:
        return 42

    @kubus.method
    def stumble(self) -> int:
        return len(None)  # type: ignore[arg-type]


@contextlib.contextmanager
def played(place, target: str, role: str = "greeter", **others: str):
    actors = {role: target, **others}
    cluster = {"nodes": {"w1": {"actors": actors}}, "python_path": [str(place)]}
    settings = {"cluster": cluster, "node": cluster["nodes"]["w1"]}
    setup = Setup(f"{role}@w1", role, "w1", settings, place, place, [f"{each}@w1" for each in actors])
    process = multiprocessing.get_context("fork").Process(
        target=lambda: os._exit(run(f"{create_custom_actor.__module__}:create_custom_actor", setup)), daemon=True
    )
    process.start()
    try:
        yield process
    finally:
        process.kill()
        process.join()


class Asking:
    def __init__(self, client: BlockingClient, place):
        self._client, self._place = client, place
        self._caller = None

    def _of(self, client):
        self._caller = self._caller or MethodCaller(client, Directory(self._place, ["greeter@w1"]))
        return self._caller

    def call(self, method, **arguments):
        return self._client.run(lambda client: self._of(client).call("greeter", method, arguments))

    def methods(self):
        return self._client.run(lambda client: self._of(client).list_methods("greeter"))

    def items(self, method, **arguments):
        return list(self._client.each(lambda client: self._of(client).stream("greeter", method, arguments)))


@pytest.fixture
def asking(tmp_path):
    with played(tmp_path, f"{__name__}:Greeter"), BlockingClient("cli@test") as client:
        yield Asking(client, tmp_path)


def test_own_and_control_methods_are_listed(asking):
    listed = {method.name: method for method in asking.methods()}
    assert listed["greeter.count"][:3] == ("greeter.count", "(to: int)", True)
    assert listed["control.health"].signature == "() -> Health" and "control.set_time" not in listed


def test_methods_accept_and_return_plain_data(asking):
    assert asking.call("greet", guest={"name": "Ada", "age": 36}) == {"name": "hello Ada", "age": 37}
    assert asking.call("greeter.greet", guest=Guest("Bob").__dict__, greeting="hi") == {"name": "hi Bob", "age": 1}
    assert asking.items("count", to=3) == [0, 1, 2]
    assert asking.call("log", text="named like a member") == "named like a member"
    assert "greeter.count(to: int)" in asking.call("control.inspect")["state"]["methods"]


@pytest.mark.parametrize(
    ("method", "arguments", "said"),
    [
        ("greet", {}, "Object missing required field `guest`"),
        ("greet", {"guest": {"name": 1}}, r"Expected `str`, got `int` - at `\$.guest.name`"),
        ("greet", {"guest": {"name": ""}, "loud": True}, "unknown field `loud`"),
        ("gret", {}, r"has no method gret; available methods: greeter.count\(to: int\), greeter.greet"),
        ("refuse", {}, "not today"),
        ("count", {"to": 1}, "greeter.count is a stream"),
        ("secret", {}, "cli@test may not call greeter.secret"),
    ],
)
def test_invalid_call_gets_an_error_and_the_actor_keeps_running(asking, method, arguments, said):
    with pytest.raises(kubus.BusError, match=said) as refused:
        asking.call(method, **arguments)
    assert not isinstance(refused.value.__context__, RuntimeError), "nothing else went wrong before"
    assert asking.call("greet", guest={"name": "Ada"})["name"] == "hello Ada"


def test_unhandled_exception_exits_the_process(tmp_path):
    with played(tmp_path, f"{__name__}:Greeter") as process, BlockingClient("cli@test") as client:
        with pytest.raises(kubus.BusError, match=r"greeter@w1 failed in greeter.stumble: TypeError.*py:\d+ in stumble"):
            Asking(client, tmp_path).call("stumble")
        process.join(10)
        assert process.exitcode == EXIT_CRASHED


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("nowhere.to:Find", "nowhere.to:Find can't be imported: ModuleNotFoundError"),
        ("own:Missing", "own:Missing can't be imported: AttributeError"),
        ("own:Plain", "own:Plain is not a subclass of kubus.Actor"),
    ],
)
def test_class_that_cannot_be_imported_is_reported(tmp_path, target, reason):
    (tmp_path / "own.py").write_text("class Plain: pass\n")
    with played(tmp_path, target) as process:
        process.join(10)
        assert process.exitcode == EXIT_CANNOT_SERVE
        assert reason in exit_reason_path(tmp_path, "greeter@w1").read_text()


@pytest.mark.parametrize(
    ("body", "logged"),
    [
        ("def __init__(self): self.log = []", "self.log belongs to kubus.Actor; choose another name for this list"),
        ("async def start(self): self.log = []", "self.log belongs to kubus.Actor"),
        ("async def start(self): self.clock = 0; self.request_stop()", "self.clock belongs to kubus.Actor"),
        ("def start(self): pass", "Own.start must be a method that is defined with `async def`"),
        ("def __init__(self): open('absent.ini')", """FileNotFoundError(\\"[Errno 2] No such file or directory: 'ab"""),
    ],
)
def test_common_mistake_is_named(tmp_path, capfd, body, logged):
    (tmp_path / "own.py").write_text(f"import kubus\nclass Own(kubus.Actor):\n    {body}\n")
    with played(tmp_path, "own:Own") as process:
        process.join(10)
    assert logged in "".join(capfd.readouterr())


def test_exception_of_a_stream_reaches_its_caller(tmp_path):
    body = "@kubus.method\n    async def read(self): yield {}['key']"
    (tmp_path / "own.py").write_text(f"import kubus\nclass Own(kubus.Actor):\n    {body}\n")
    with played(tmp_path, "own:Own") as process, BlockingClient("cli@test") as client:
        with pytest.raises(kubus.BusError, match=r"KeyError\('key'\) at own.py:4 in read"):
            Asking(client, tmp_path).items("read")
        process.join(10)
        assert process.exitcode == EXIT_CRASHED


def test_calls_work_inside_a_running_event_loop_and_after_a_restart(tmp_path):
    """Notebooks and asynchronous tests already have an event loop."""

    async def in_a_loop(asking):
        return asking.call("greet", guest={"name": "Ada"})["name"]

    with BlockingClient("cli@test") as client:
        asking = Asking(client, tmp_path)
        for _ in range(2):
            with played(tmp_path, f"{__name__}:Greeter"):
                assert asyncio.run(in_a_loop(asking)) == asking.call("greet", guest={"name": "Ada"})["name"]


def test_subscriber_misses_no_event_after_subscribing(tmp_path, asking):
    assert asking.items("count", to=1) == [0], "it is there to take notice of a listener"
    with BlockingClient("cli@test") as client:
        hints = client.hints([Directory(tmp_path, []).events("greeter@w1")], "greeter")
        asking.call("greet", guest={"name": "Ada"})
        hint = next(hints)
        assert (hint.topic, hint.body) == ("greeter.greeted", {"name": "Ada"})


COMMON_NAMES = (
    "live",
    "state",
    "client",
    "server",
    "metrics",
    "publisher",
    "failure",
    "_tasks",
    "_stopping",
    "_methods",
)


class Hoarder(kubus.Actor):
    def __init__(self):
        super().__init__()
        self.setup()

    def setup(self):
        for name in COMMON_NAMES:
            setattr(self, name, name)

    @kubus.method
    async def read(self) -> list[str]:
        self.publish("value", "too early")
        events = self.subscribe("greeter.value")
        self.publish("other", "another topic")
        for name in COMMON_NAMES:
            self.publish("value", getattr(self, name))
        return [(await anext(events)).body for _ in COMMON_NAMES]


def test_actor_keeps_its_own_attributes_and_receives_events(tmp_path):
    with played(tmp_path, f"{__name__}:Hoarder") as process, BlockingClient("cli@test") as client:
        assert Asking(client, tmp_path).call("read") == list(COMMON_NAMES)
        assert Asking(client, tmp_path).call("control.health")["state"] == "serving"
        process.terminate()
        process.join(10)
        assert process.exitcode == 0


class Announcer(kubus.Actor):
    @kubus.method
    def announce(self, topic: str, text: str) -> None:
        self.publish(topic, text)


class Listener(kubus.Actor):
    async def start(self):
        self.heard = {"rare": asyncio.Queue(), "frequent": asyncio.Queue()}
        for topic, queue in self.heard.items():
            self.spawn(self.listen(self.subscribe(f"announcer.{topic}"), queue), topic)

    async def listen(self, events, queue):
        async for event in events:
            queue.put_nowait("gap" if event.gap else event.body)

    @kubus.method
    async def hear(self, topic: str, text: str) -> list[str]:
        """Have the other actor publish a text, and return the events up to that one."""
        await self.call("announcer", "announce", topic=topic, text=text)
        received = []
        while text not in received:
            received.append(await self.heard[topic].get())
        return received


def test_subscription_to_another_actor_survives_its_restart(tmp_path):
    announcer, listener = f"{__name__}:Announcer", f"{__name__}:Listener"
    with played(tmp_path, listener, announcer=announcer):
        with played(tmp_path, announcer, "announcer", greeter=listener), BlockingClient("cli@test") as client:
            for text in ("first", "second"):
                assert Asking(client, tmp_path).call("hear", topic="frequent", text=text) == [text]
        with played(tmp_path, announcer, "announcer", greeter=listener), BlockingClient("cli@test") as client:
            for topic in ("frequent", "rare"):  # the latter had no event before the restart
                assert Asking(client, tmp_path).call("hear", topic=topic, text="third") == ["gap", "third"]
                assert Asking(client, tmp_path).call("hear", topic=topic, text="fourth") == ["fourth"]


@pytest.mark.parametrize(
    ("constructor", "reason"),
    [
        ("(self): {}['key']", "KeyError('key') at own.py:3 in __init__"),
        ("(self, size): pass", "must take no arguments, or call super().__init__(size)"),
        ("(self): self.subscribe('state.commits')", "must begin with the role of a custom actor: greeter"),
    ],
)
def test_error_in_the_constructor_is_reported(tmp_path, constructor, reason):
    (tmp_path / "own.py").write_text(f"import kubus\nclass Own(kubus.Actor):\n    def __init__{constructor}\n")
    with played(tmp_path, "own:Own") as process:
        process.join(10)
        assert process.exitcode == EXIT_CANNOT_SERVE
        assert reason in exit_reason_path(tmp_path, "greeter@w1").read_text()
