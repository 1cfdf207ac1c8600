"""Custom actors: subclass `kubus.Actor` and name the class in the config, and it is supervised like built-in actors.

Other processes can call the methods that are decorated with `kubus.method`. For the Kubernetes API, an actor has the
same tools as the built-in controllers: a client, informers, work queues and leader election.

An exception that neither a method's caller receives nor `Actor.reconcile` retries exits the actor's process, and the
supervisor restarts it. An invalid call is rejected with `RemoteError`, and transient connection errors are retried.
"""

import asyncio
import inspect
import itertools
import math
import traceback
import typing
from annotationlib import Format
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

import msgspec

from kubus.api.client import ApiClient, path_of
from kubus.api.client.access import AccessAwareElector, AccessAwareInformer, AccessTrackingClient
from kubus.api.client.api_client import check_selector_types, current_term
from kubus.api.client.client_servers import endpoints_for
from kubus.api.client.election import LeaderElector
from kubus.api.client.paths import is_blank
from kubus.api.client.reconciler import KeyMapper, Reconciler, Work, controller_keys
from kubus.api.client.term import TermScope
from kubus.api.config import cluster_config_from_settings
from kubus.api.errors import ApiError, bad_request
from kubus.bus import BusError, Context, RemoteError
from kubus.bus.client import default_cause
from kubus.bus.pubsub import Hint
from kubus.cluster.client.method_calls import CALL_TIMEOUT_S, MethodCaller
from kubus.runtime import tracing
from kubus.runtime.actor import Actor as RuntimeActor
from kubus.runtime.actor import CannotServe, Setup
from kubus.runtime.clock import ClusterClock
from kubus.runtime.informer import Informer
from kubus.runtime.messages import Health, HealthRequest
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName
from kubus.runtime.own_events import EventBacklog, SubscribeRequest, receive_events
from kubus.runtime.own_methods import (
    OPERATOR_ROLES,
    WORK_REPORT_KEY,
    CustomMethodInfo,
    ListCustomMethodsReply,
    ListCustomMethodsRequest,
    MethodArguments,
    MethodResult,
    WorkReport,
    encode_result,
    request_type_for_method,
    restricted_to_roles,
)
from kubus.runtime.problems import MAX_PROBLEM_CHARS
from kubus.runtime.process.stack_dump import describe_error, location_in_traceback
from kubus.runtime.progress import (
    STUCK_AFTER_S,
    exceeds_stated_limit,
    is_deadlocked,
    longest_work_s,
    running_work_limit_s,
    stuck_work,
)
from kubus.runtime.user_modules import UnloadableClassError, import_subclass, signature_of
from kubus.runtime.workqueue import WorkQueue

# The function attribute with the roles that may call a method. Empty means users and custom actors.
ROLES_ATTRIBUTE = "__kubus_roles__"
WORKERS = 4  # default number of keys that `reconcile` processes concurrently
MAX_REPORTED_KEYS = 3  # failing keys mostly have the same cause
# The documented members of `Actor`, each with an attribute that any working replacement has.
RESERVED_MEMBERS = {"name": "partition", "log": "info", "clock": "monotonic", "dir": "mkdir", "api": "source"}
RESERVED_MEMBERS |= dict.fromkeys(
    ("start", "stop", "inspect", "call", "publish", "subscribe", "spawn", "informer", "reconcile", "lead", "fail",
     "failpoints", "request_stop", "pending_work", "changed_revision", "datastore_revision"),
    "__call__",
)  # fmt: skip

Related = Informer[Any] | ResourceName[Any] | str


@typing.overload
def method[Function: Callable[..., Any]](function: Function, /) -> Function: ...
@typing.overload
def method[Function: Callable[..., Any]](*, roles: Iterable[str]) -> Callable[[Function], Function]: ...
def method(function: Any = None, /, *, roles: Iterable[str] = ()) -> Any:
    """Expose an actor's method on the bus. `function` may be a plain function, a coroutine function, or an async
    generator for a stream.

    `roles` lists the allowed callers, such as `["cli", "shop"]`. By default, users and custom actors may call it.
    Built-in actors may not, because their keys on other machines would grant access. Arguments and results are plain
    data or dataclasses. Arguments are validated against the annotations.

    The caller receives a BusError that the method raises, and an ApiError as a RemoteError. Any other exception
    restarts the actor, and the call fails with a BusError that names it. If a result cannot be sent, only that call
    fails.
    """

    def marked[Function: Callable[..., Any]](function: Function) -> Function:
        setattr(function, ROLES_ATTRIBUTE, frozenset([roles] if isinstance(roles, str) else roles))
        return function

    return marked if function is None else marked(function)


class Actor(RuntimeActor):
    """The base class of custom actors. Override `start`, `stop` and `inspect` as needed.

    `name`, `clock`   the actor's name, and a clock that a test can advance
    `log`             a structured logger for logs/NAME.log, as in `log.info("done", key=key)`
    `dir`             the actor's private directory in the data directory, which persists across restarts
    `api`             an `ApiClient`, authorized by RBAC as the user `kubus:ROLE`

    A subclass can define `__init__(self)` and its own attributes. Besides the documented members, only these names are
    reserved: `fail`, `failpoints`, `request_stop`, `pending_work`, `clock_type`, `changed_revision` and
    `datastore_revision`. Overwriting a member with another kind of value logs a warning, or raises TypeError for `log`
    and `inspect`.

    If `__init__` raises anything but OSError, `kubus up` fails, and the actor is retried every 30 s. Elsewhere, an
    exception restarts the actor, unless a method's caller receives it or `reconcile` retries it.

    If root starts the cluster, each role runs as a separate Linux user, whose ID `kubus status` shows. The IDs begin at
    `custom_actor_user`. Such an actor has `dir` as its $HOME, and cannot use `kubus.connect()`, the administrator's
    kubeconfig or ports below 1024. It uses `call` and `api` instead. The start fails if that user cannot read Python or
    Kubus. If Kubus cannot confine the actor for another reason, the actor runs as root and `kubus up` prints the
    reason. If you have set `custom_actor_user`, the start fails then too.

    If only root can read the directory with the actor's code, the actor runs from a copy that Kubus makes at each
    start. The copy has the top-level package, the modules that it imports from `python_path`, and the data files that
    are world-readable and not hidden. If the actor needs other files or uses `importlib`, make the code's directory and
    its files world-readable.
    """

    clock_type = ClusterClock
    clock: ClusterClock

    def __init__(self, setup: Setup | None = None) -> None:
        if setup is None:  # called by a constructor without parameters, before which `_construct` has called this
            return
        super().__init__(setup)
        endpoints = endpoints_for(setup.directory, setup.node, super().client.sender)
        self.__access = AccessTrackingClient(super().client, endpoints, self.log, self.spawn)
        self.__access.on_grant.append(self.__retry_denied_keys)
        self.__reconcilers: list[Reconciler] = []
        self.__related_informers: dict[tuple[str, str | None], Informer[Any]] = {}  # by resource and namespace
        self.__started_s = self.clock.monotonic()
        self.__answered_calls = 0
        self.api: ApiClient = self.__access
        self.__caller = MethodCaller(super().client, setup.directory)
        self.__elector: LeaderElector | None = None
        nodes = cluster_config_from_settings(setup.settings).nodes.values()
        self.__callers = OPERATOR_ROLES | {role for node in nodes for role in node.actors}
        self.__methods = [self.__register_method(name, marked) for name, marked in _exposed_methods(type(self))]
        description = " ".join(inspect.cleandoc(type(self).__doc__ or "").partition("\n\n")[0].split())
        listed = ListCustomMethodsReply(self.__methods, description)
        super().server.register(
            restricted_to_roles(ListCustomMethodsRequest, self.__callers), lambda request, context: listed
        )
        self.__backlog = EventBacklog(self.clock)
        super().server.register(restricted_to_roles(SubscribeRequest, self.__callers), self.__backlog.serve)

    if not typing.TYPE_CHECKING:  # a type checker would accept every misspelled attribute

        def __setattr__(self, name: str, value: object) -> None:
            if name in RESERVED_MEMBERS and hasattr(self, "log") and not hasattr(value, RESERVED_MEMBERS[name]):
                mistake = f"self.{name} belongs to kubus.Actor; choose another name for this {type(value).__name__}"
                if name in ("log", "inspect"):
                    raise TypeError(mistake)
                self.log.warning(mistake)  # an actor can serve without the others
            super().__setattr__(name, value)

    async def call(
        self,
        actor: str,
        method: str,
        arguments: Mapping[str, Any] | None = None,
        /,
        *,
        timeout_s: float = CALL_TIMEOUT_S,
        **more: Any,
    ) -> Any:
        """Call another actor's method, like `kubus.Cluster.call`. Raises BusError.

        Args:
            actor: A name such as "state@m1", or a role that only one actor has.
            method: The method's name. Its role prefix, such as `state.`, may be omitted.
            arguments: The method's arguments, by name.
            timeout_s: The time limit of the whole call, in seconds.
            more: Further arguments of the method.
        """
        tracer = tracing.of_process()
        token = default_cause.set(tracer.encode_cause())
        try:
            with tracer.call(f"call {actor} {method}"):
                return await self.__caller.call(actor, method, {**(arguments or {}), **more}, timeout_s=timeout_s)
        finally:
            default_cause.reset(token)

    def publish(self, topic: str, body: Any) -> None:
        """Publish `body`, which is plain data, under `topic` with the prefix `ROLE.`. Delivery is not guaranteed."""
        topic, body = f"{super().setup.role}.{topic}", msgspec.to_builtins(body)
        super().publisher.publish(topic, body)
        self.__backlog.append(topic, body)

    def subscribe(self, topic: str) -> AsyncIterator[Hint]:
        """Iterate over the events that custom actors publish after this call, and whose topic starts with `topic`.

        `topic` is `ROLE` or `ROLE.PREFIX`. An event with `gap` set and no body means that events may have been lost,
        because the publisher has restarted or the subscriber is too slow. Raises ValueError for an unknown role.

        The publisher can be on any machine. A subscriber is too slow if its unread events exceed 1 MB.
        """
        role, roles = topic.partition(".")[0], sorted(self.__callers - OPERATOR_ROLES)
        if role not in roles:
            raise ValueError(f"topic {topic!r} must begin with the role of a custom actor: {', '.join(roles)}")
        return self.__receive(role, SubscribeRequest(topic, self.clock.wall()))

    async def __receive(self, role: str, request: SubscribeRequest) -> AsyncIterator[Hint]:
        client, directory, hints = super().client, super().setup.directory, asyncio.Queue[Hint](1)
        tasks = [
            self.spawn(
                receive_events(client, name, directory.work(name), request, hints, self.log), f"events of {name}"
            )
            for name in directory.of_role(role)
        ]
        try:
            while True:
                yield await hints.get()
        finally:
            for task in tasks:
                task.cancel()

    def informer[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str,
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
    ) -> Informer[ObjectT]:
        """Start and return an informer, a cache of one resource that a watch keeps current.

        Args:
            resource: A plural with its group, such as "pods" or "deployments.apps".
            namespace: The namespace to watch, by default all.
            label_selector: Selects objects by their labels, as in "app=web,tier=db".
            field_selector: Selects objects by their fields, as in "status.phase=Running".
        """
        path_of(resource, namespace)  # raises here what the informer would retry forever
        check_selector_types(label_selector, field_selector)
        if label_selector and label_selector.strip() and is_blank(label_selector):
            raise bad_request(f"the selector {label_selector!r} has no key; omit it to select all objects")
        source_of = partial(self.api.source, label_selector=label_selector, field_selector=field_selector)
        informer = AccessAwareInformer[ObjectT](
            self.__access, source_of, str(resource), namespace, self.log, self.clock
        )
        self.spawn(informer.run(), f"informer {resource}")
        return informer

    async def reconcile(
        self,
        informer: Informer[Any],
        work: Work,
        *,
        owns: Related | Iterable[Related] = (),
        watches: Mapping[Any, KeyMapper] | None = None,
        queue: WorkQueue | None = None,
        workers: int = WORKERS,
        stuck_after_s: float | None = None,
        retry_on: type[Exception] | tuple[type[Exception], ...] = (),
    ) -> None:
        """Call `work(key)` for each object in `informer` and after each change, until canceled.

        `workers` is the number of keys that are processed concurrently.
        Only one worker processes a key at a time. If `work` returns a number, the key is requeued after that many
        seconds. The key is retried with backoff after an API or bus error, and after a LookupError, TypeError,
        ValueError, AttributeError or ArithmeticError, which a malformed object can cause. `retry_on` adds exception
        classes to these, or all of them with `Exception`. Any other exception exits the actor.

        A call that takes longer than `stuck_after_s`, by default 30 s, continues, but is reported as a problem.
        If you pass this limit, a chaos test fails if such a call still runs at its end.

        `owns` lists informers or resources. A change of one of their objects reconciles its controller, which
        `kubus.owner_reference` sets. `watches` maps further ones to a function, which is called with the old and the
        new state of a changed object, one at a time, and returns the keys to reconcile. A resource is watched in the
        namespace of `informer`.

        You can also add keys to `queue`. It keeps them for the next call, such as that of a later term as the leader.

        If an object changes before the delay that `work` has returned is over, `work` is called earlier, and its new
        result replaces the delay.
        """
        if stuck_after_s is not None and not 0 < stuck_after_s < math.inf:
            raise ValueError(f"stuck_after_s must be a positive, finite number, not {stuck_after_s}")
        retried = retry_on if isinstance(retry_on, tuple) else (retry_on,)
        if not all(isinstance(each, type) and issubclass(each, Exception) for each in retried):
            raise TypeError(f"retry_on must be a subclass of Exception or a tuple of them, not {retry_on!r}")
        watches = {} if watches is None else watches
        if not isinstance(watches, Mapping) or not all(map(_is_plain_function, watches.values())):
            raise TypeError("watches must map each informer or resource to a function that is not async")
        owned = [owns] if isinstance(owns, Informer | ResourceName | str) else owns
        to_controller: KeyMapper = partial(controller_keys, informer)
        mappers = [*((each, to_controller) for each in owned), *watches.items()]
        related = [(self.__related_informer(each, informer), mapper) for each, mapper in mappers]
        is_own_queue = queue is None  # an empty queue is false
        queue = WorkQueue(self.clock) if queue is None else queue
        queue.tracker.name = f"reconcile of {informer.name}"
        queue.tracker.stuck_after_s = stuck_after_s or STUCK_AFTER_S
        queue.tracker.has_stated_limit = stuck_after_s is not None
        in_term = partial(self.__run_in_term, work)
        self.__reconcilers.append(reconciler := Reconciler(queue, in_term, self.__fence, self.spawn, self.log, retried))
        try:
            await reconciler.run(informer, related, workers)
        finally:
            self.__reconcilers.remove(reconciler)
            if is_own_queue:
                queue.shut_down()

    def __related_informer(self, related: Related, primary: Informer[Any]) -> Informer[Any]:
        if isinstance(related, Informer):
            return related
        scope = str(related), primary.namespace if isinstance(primary, AccessAwareInformer) else None
        if scope not in self.__related_informers:  # a later term as the leader uses it again
            self.__related_informers[scope] = self.informer(*scope)
        return self.__related_informers[scope]

    async def lead(
        self, work: Callable[[], Awaitable[None]], *, lease: str = "", namespace: str = "kube-system"
    ) -> None:
        """Run `work` while this actor is the elected leader of its role. Another actor takes over if the leader dies.

        When leadership is lost, `work` is cancelled, `reconcile` stops processing keys, and the datastore refuses the
        writes that they have begun with `api`. The election uses the Lease named `lease`, by default after the role, in
        `namespace`.

        This protection does not cover a task that outlives `work`.
        """
        times = cluster_config_from_settings(super().setup.settings).controllers
        elector = self.__elector = AccessAwareElector(
            self.__access,
            lease or super().setup.role,
            self.name,
            self.clock,
            self.log,
            namespace=namespace,
            lease_duration_s=times.lease_duration_s,
            renew_deadline_s=times.renew_deadline_s,
            retry_period_s=times.retry_period_s,
        )
        try:
            await elector.run(partial(self.__run_in_term, work))
        finally:
            await elector.release()

    async def __run_in_term[Result](self, work: Callable[..., Awaitable[Result]], *arguments: Any) -> Result:
        """A task that outlives the work leaves the term, because a program may start it once for all terms."""
        term = current_term() or (self.__elector.term if self.__elector is not None else None)
        with TermScope(term, is_lasting=False):
            return await work(*arguments)

    def _collect_diagnostics(self) -> dict[str, Any]:
        leads = {"leader": self.__elector.is_leader} if self.__elector is not None else {}
        failures = (f"{key}: {error}" for each in self.__reconcilers for key, error in each.errors.items())
        is_starting = not all(each.has_started for each in self.__reconcilers)
        report = WorkReport(
            self.__started_s,
            self.__access.writes,
            self.__answered_calls,
            self.__access.problems(),
            list(itertools.islice(failures, MAX_REPORTED_KEYS)),
            stuck_work(),
            max(running_work_limit_s(), STUCK_AFTER_S if is_starting else 0.0),
            longest_work_s(),
            exceeds_stated_limit(),
            is_deadlocked(),
            self.__lasting_failures(with_denials=True),
        )
        methods = [each.name + each.signature for each in self.__methods]
        diagnostics = super()._collect_diagnostics()
        encode_result("inspect", diagnostics)  # the bus would take the failure for a bug, and exit the actor
        return {"methods": methods, WORK_REPORT_KEY: msgspec.to_builtins(report)} | leads | diagnostics

    def _handle_health(self, request: HealthRequest, context: Context) -> Health:
        health = super()._handle_health(request, context)
        failures = itertools.islice(self.__lasting_failures(with_denials=False).values(), MAX_REPORTED_KEYS)
        return msgspec.structs.replace(health, detail="\n".join([*self.__access.problems(), *stuck_work(), *failures]))

    def __lasting_failures(self, *, with_denials: bool) -> dict[str, str]:
        by_namespace: dict[str, str] = {}
        for reconciler in self.__reconcilers:
            for key, description in reconciler.lasting_failures(with_denials=with_denials):
                by_namespace.setdefault(key.partition("/")[0] if "/" in key else "", description)
        return by_namespace

    def __retry_denied_keys(self) -> None:
        for reconciler in self.__reconcilers:
            reconciler.retry_denied_keys()

    def _leadership_status(self) -> bool | None:
        return self.__elector.is_leader if self.__elector is not None else super()._leadership_status()

    def __fence(self) -> None:
        if self.__elector is not None:
            self.__elector.fence()

    @contextmanager
    def __forward_errors(self, method: str) -> Iterator[None]:
        """Tell the caller of a method about its exception. An unexpected one also exits the actor."""
        try:
            yield
        except ApiError as error:
            raise RemoteError(error.message, error.status(), error.reason) from error
        except BusError:
            raise
        except Exception as error:
            asyncio.get_running_loop().call_soon(self.fail, error)  # the reply must precede the shutdown
            cause = f"{describe_error(error)[:MAX_PROBLEM_CHARS]} at {location_in_traceback(traceback.format_exc())}"
            raise BusError(f"{super().setup.name} failed in {method}: {cause}") from error

    def __register_method(self, name: str, function: Callable[..., Any]) -> CustomMethodInfo:
        """Register a `@kubus.method` method as a request handler, and return its description."""
        is_stream = inspect.isasyncgenfunction(function)
        kind = request_type_for_method(
            f"{super().setup.role}.{name}", stream=is_stream, roles=getattr(function, ROLES_ATTRIBUTE) or self.__callers
        )
        parameters = _MethodParameters(name, function)
        bound = partial(function, self)  # an attribute such as `log` can hide the method

        async def handle_call(request: MethodArguments, context: Context) -> MethodResult:
            tracer, caller = tracing.of_process(), tracing.decode_cause(context.cause, context.sender)
            step = (
                tracer.work(f"method {name}", "", caller.causes if caller else ()) if tracer.is_on else tracing.UNTRACED
            )
            with self.__forward_errors(kind.method), step:
                given = bound(**parameters.validate_arguments(request.arguments))
                result = encode_result(kind.method, await given if inspect.isawaitable(given) else given)
            self.__answered_calls += 1
            return result

        async def handle_stream(request: MethodArguments, context: Context) -> AsyncIterator[MethodResult]:
            with self.__forward_errors(kind.method):
                async for item in bound(**parameters.validate_arguments(request.arguments)):
                    self.__answered_calls += 1
                    yield encode_result(kind.method, item)

        super().server.register(kind, handle_stream if is_stream else handle_call)
        return CustomMethodInfo(kind.method, parameters.signature, is_stream)


def _is_plain_function(value: object) -> bool:
    return callable(value) and not inspect.iscoroutinefunction(value)


def _exposed_methods(kind: type[Actor]) -> list[tuple[str, Callable[..., Any]]]:
    return [
        (name, found) for name, found in inspect.getmembers(kind, inspect.isfunction) if hasattr(found, ROLES_ATTRIBUTE)
    ]


class _MethodParameters:
    """The parameters of a remotely callable method. Arguments are validated against their type annotations."""

    def __init__(self, name: str, function: Callable[..., Any]) -> None:
        kinds = typing.get_type_hints(function, format=Format.FORWARDREF)
        parameters = list(signature_of(function).parameters.values())[1:]
        fields: list[Any] = []
        for each in parameters:
            if each.kind not in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY):
                raise TypeError(f"{name}: callers pass keyword arguments, so the parameter {each} is not allowed")
            field = (each.name, kinds.get(each.name, Any))
            fields.append(field if each.default is each.empty else (*field, each.default))
        self._names = [each.name for each in parameters]
        try:
            self._kind = msgspec.defstruct(name, fields, forbid_unknown_fields=True, kw_only=True)
            msgspec.msgpack.Decoder(self._kind)  # reports an unusable type now, and not at the first call
        except NameError as error:
            raise TypeError(f"{name}: arguments are validated, so import their types at run time: {error}") from None
        self.signature = str(signature_of(function)).replace("(self, ", "(").replace("(self)", "()")
        self._name = name

    def validate_arguments(self, arguments: dict[str, Any]) -> dict[str, Any]:
        try:
            given = msgspec.convert(arguments, self._kind)
        except msgspec.ValidationError as error:
            raise RemoteError(f"{self._name}{self.signature}: {error}", kind="invalid") from error
        return {name: getattr(given, name) for name in self._names}


class _UnloadableActor(RuntimeActor):
    """A placeholder for an actor class that could not be loaded. It fails at startup with the reason."""

    def __init__(self, setup: Setup, reason: str) -> None:
        super().__init__(setup)
        self._reason = reason

    async def start(self) -> None:
        raise CannotServe(self._reason)


def create_custom_actor(setup: Setup) -> RuntimeActor:
    """Create the custom actor that the config names for this role and node. Only this process imports its module."""
    target = setup.settings["node"]["actors"][setup.role]
    try:
        found = import_subclass(target, cluster_config_from_settings(setup.settings).python_path, Actor)
    except UnloadableClassError as error:
        return _UnloadableActor(setup, str(error))
    try:
        return _construct(found, setup)
    except OSError:  # this can be transient, so the supervisor retries at once
        raise
    except (Exception, SystemExit) as error:  # noqa: BLE001 - the user's class can raise anything
        trace = traceback.format_exc()
        failed = _UnloadableActor(setup, f"{target} can't be created: {error!r} at {location_in_traceback(trace)}")
        failed.log.error("constructor failed", exception=trace)
        return failed


def _construct(kind: type[Actor], setup: Setup) -> Actor:
    """Create an actor whose constructor either passes `setup` on to the base class, or needs no arguments."""
    first = next(iter(signature_of(kind).parameters.values()), None)
    if first is None or first.kind is first.VAR_KEYWORD or (first.default is not first.empty and first.name != "setup"):
        actor = kind.__new__(kind)
        Actor.__init__(actor, setup)
        kind.__init__(actor)
        return actor
    actor = kind(setup)
    if not hasattr(actor, "api"):
        raise TypeError(f"{kind.__name__}.__init__ must take no arguments, or call super().__init__({first.name})")
    return actor
