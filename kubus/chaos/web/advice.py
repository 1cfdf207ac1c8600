"""The changes that remove the causes of dropped requests.

Causes can concern the same field, and a longer sleep needs a longer grace period. The changes of a verdict are
therefore planned together, and become one patch.
"""

import json
import math
import shlex
from collections import defaultdict
from collections.abc import Collection
from typing import NamedTuple, assert_never
from urllib.parse import urlsplit

from kubus.api.meta import Object
from kubus.chaos.web.causes import ROUTING_DELAY_S, Cause, shutdown_time_s
from kubus.chaos.web.records import PreStop, TrafficRecord

EXIT_TIME_S = 5  # of a grace period, for the server to exit after its last request
CLOSE_CONNECTIONS = 'send "Connection: close" with each further response, and close idle connections'
STARTUP_CAUSES = (Cause.READY_BEFORE_LISTENING, Cause.READY_BEFORE_WORKING)
SLEEP_CAUSES = (Cause.STOPPED_EARLY, Cause.BACKEND_STOPPED_FIRST)


class Advice(NamedTuple):
    remedies: dict[Cause, str]
    precautions: list[str]  # against the causes that the named ones can hide, which would cost another test
    commands: list[str]


def advise(record: TrafficRecord, lag_s: float, causes: Collection[Cause]) -> Advice:
    plan = _Plan(record, lag_s, causes)
    remedies = {cause: plan.remedy(cause) for cause in causes}
    precautions = plan.take_precautions() if set(causes) - {Cause.SLOW_CLUSTER, Cause.READINESS_LOST} else []
    return Advice(remedies, precautions, plan.commands())


class _Plan:
    """Each method that adds a change returns its description. Their order does not affect the patch."""

    def __init__(self, record: TrafficRecord, lag_s: float, causes: Collection[Cause]) -> None:
        assert record.settings is not None
        self._record, self._settings, self._causes = record, record.settings, frozenset(causes)
        self._namespace = f" -n {record.namespace}" if record.namespace != "default" else ""
        self._sleep_s = max(math.ceil(lag_s + ROUTING_DELAY_S), self._settings.sleep_s)
        self._exit_s = math.ceil(record.usual_s) + EXIT_TIME_S
        self._grace_s = self._settings.grace_s
        self._spec: Object = {}
        self._containers: defaultdict[str, Object] = defaultdict(dict)
        self._budget_commands: list[str] = []

    def remedy(self, cause: Cause) -> str:
        match cause:
            case Cause.ALL_EVICTED:
                return self._add_budget()
            case Cause.ALL_REPLACED:
                return self._keep_pods_available()
            case Cause.READINESS_LOST:
                return (
                    "The Pod's Events say whether its readiness probe failed, or a container exited. If it was "
                    "overloaded, run more replicas, or give the probe a longer timeout and a higher failureThreshold."
                )
            case Cause.STOPPED_EARLY:
                return self._add_sleep()
            case Cause.BACKEND_STOPPED_FIRST:
                return self._outlive_proxy()
            case Cause.READY_BEFORE_LISTENING | Cause.READY_BEFORE_WORKING:
                return self._add_probe()
            case Cause.GRACE_TOO_SHORT:
                if self._causes.intersection((Cause.CONNECTIONS_OPEN, Cause.SIGNAL_IGNORED)):
                    self._leave_time_after(self._sleep_s)
                    return f"Allow {self._exit_s} s for the shutdown. More does not help while connections stay open."
                self._leave_time_after(max(self._settings.grace_s, self._sleep_s))
                return "Lengthen the grace period."
            case Cause.CONNECTIONS_OPEN:
                return (
                    f"Make the server close its kept-alive connections when it gets the signal: {CLOSE_CONNECTIONS}. "
                    "A longer grace period does not help, because clients keep using them."
                )
            case Cause.SIGNAL_IGNORED:
                return (
                    "If a shell starts the server, use exec, because a shell does not pass the signal on. Make the "
                    f"server handle the signal: stop listening, {CLOSE_CONNECTIONS}. Then exit after the last request."
                )
            case Cause.CUT_AT_SIGNAL:
                return (
                    "Make the server finish its requests before it exits: turn on its graceful shutdown with a timeout "
                    f"of {self._exit_s} s, or set the image's STOPSIGNAL to the signal that begins it. "
                    f"Meanwhile, it must {CLOSE_CONNECTIONS}."
                )
            case Cause.SLOW_CLUSTER:
                return "The cluster was too slow to judge the service. Repeat the test on a less busy machine."
        assert_never(cause)

    def take_precautions(self) -> list[str]:
        texts = []
        if not self._settings.pre_stop and self._causes.isdisjoint(SLEEP_CAUSES):
            texts.append(f"A Pod without a preStop hook can stop while it still gets traffic. {self._add_sleep()}")
        can_add_probe = self._record.is_port_confirmed and not self._settings.readiness_probe
        if can_add_probe and self._causes.isdisjoint(STARTUP_CAUSES):
            texts.append(f"A Pod without a readiness probe can get traffic before it works. {self._add_probe()}")
        if self._containers and self._settings.is_guessed:
            texts.append(
                f"This advice assumes that the container {self._settings.container} serves port {self._settings.port}. "
                "If another one does, declare its containerPort and test again."
            )
        return texts

    def commands(self) -> list[str]:
        settings = self._settings
        pod: Object = {}
        for name, changes in self._containers.items():
            field = "initContainers" if settings.is_sidecar and name == settings.container else "containers"
            pod.setdefault(field, []).append({"name": name, **changes})
        if self._grace_s > settings.grace_s:
            pod["terminationGracePeriodSeconds"] = self._grace_s
        spec = self._spec | ({"template": {"spec": pod}} if pod else {})
        patch = f"`kubectl patch {settings.kind.lower()}/{settings.name}{self._namespace} -p {_quote(spec)}`"
        return ([patch] if spec else []) + self._budget_commands

    def _add_budget(self) -> str:
        name, budget, selector = self._settings.name, self._settings.budget, shlex.quote(self._settings.selector)
        if budget:
            patch = _quote({"minAvailable": None, "maxUnavailable": 1})
            text = "Let the PodDisruptionBudget allow only one unavailable Pod."
            command = f"`kubectl patch pdb/{budget}{self._namespace} -p {patch}`"
        else:
            text = "Add a PodDisruptionBudget."
            command = f"`kubectl create pdb {name}{self._namespace} --selector {selector} --max-unavailable 1`"
        self._budget_commands = [command]
        return text if self._settings.replicas > 1 else f"{self._add_replica()} {text}"

    def _add_replica(self) -> str:
        self._spec["replicas"] = 2
        return "Run a second replica."

    def _keep_pods_available(self) -> str:
        is_stateful = self._settings.kind == "StatefulSet"
        if is_stateful and self._settings.replicas == 1:
            return self._add_replica()
        limits = {"maxUnavailable": 1} if is_stateful else {"maxUnavailable": 0, "maxSurge": 1}
        field = "strategy" if self._settings.kind == "Deployment" else "updateStrategy"
        self._spec[field] = {"type": "RollingUpdate", "rollingUpdate": limits}
        return "Allow fewer unavailable Pods."

    def _add_sleep(self) -> str:
        settings, by_hand = self._settings, self._delay_signals()
        if settings.sleep_s == self._sleep_s and settings.grace_s < self._sleep_s + self._exit_s:
            return f"Lengthen the grace period, which ends the preStop sleep.{by_hand}"
        verb = "Lengthen the" if 0 < settings.sleep_s < self._sleep_s else "Add a"
        others = ", and a longer one to the other containers" if settings.other_hooks else ""
        return f"{verb} preStop sleep{others}.{by_hand}"

    def _outlive_proxy(self) -> str:
        proxy = self._settings.container
        text = f"Let the application outlive the container {proxy}, with a longer preStop sleep.{self._delay_signals()}"
        if self._settings.is_sidecar:
            text += (
                f" An init container gets its signal last, so then move {proxy} to the ordinary containers, "
                "or make its preStop hook close its connections after the sleep."
            )
        return text

    def _delay_signals(self) -> str:
        """Stop the server after its traffic, and the other containers after it, because it may be their proxy.

        A hook that does more than sleep is never replaced. The result says how to change such hooks.
        """
        settings, by_hand = self._settings, ""
        hooks = {settings.container: PreStop(settings.pre_stop, settings.sleep_s), **settings.other_hooks}
        for name, hook in hooks.items():
            sleep_s = self._sleep_s + math.ceil(shutdown_time_s(self._record) + 1) * (name != settings.container)
            self._leave_time_after(max(sleep_s, hook.sleep_s))
            if hook.handler not in ("", "sleep") and not hook.sleep_s:
                by_hand += (
                    f" In the container {name}, make your preStop hook sleep for {sleep_s} s first, "
                    "and check that it does not fail."
                )
            elif hook.sleep_s < sleep_s or hook.handler != "sleep":  # the image may lack the program `sleep`
                sleep = {"sleep": {"seconds": max(sleep_s, hook.sleep_s)}}
                self._containers[name]["lifecycle"] = {"preStop": _replacing(hook.handler, sleep)}
        return by_hand

    def _leave_time_after(self, sleep_s: int) -> None:
        self._grace_s = max(self._grace_s, sleep_s + self._exit_s)

    def _add_probe(self) -> str:
        """An open port does not show that a server has warmed up, or that the application behind a proxy listens."""
        settings, traffic = self._settings, self._record.traffic
        warms_up = Cause.READY_BEFORE_WORKING in self._causes
        # A probe that the server rejects would keep every new Pod unready.
        can_repeat_request = self._record.is_direct and traffic.method == "GET" and not traffic.headers
        probe: Object = {"tcpSocket": {"port": settings.port}}
        if can_repeat_request and (warms_up or settings.other_hooks):
            url = urlsplit(traffic.url)
            request: Object = {"port": settings.port, "path": traffic.target}
            request |= {"scheme": "HTTPS"} if url.scheme == "https" else {}
            request["httpHeaders"] = [{"name": "Host", "value": url.netloc}]
            probe = {"httpGet": request, "timeoutSeconds": math.ceil(self._record.usual_s) + 1}
        elif warms_up:
            return "Give the container an httpGet readiness probe, with a path that fails until the server works."
        probe = _replacing(settings.readiness_probe, probe) | {"periodSeconds": 1}
        self._containers[settings.container]["readinessProbe"] = probe
        return "Make the readiness probe check the server." if settings.readiness_probe else "Add a readiness probe."


def _replacing(handler: str, action: Object) -> Object:
    """A probe or a hook may have only one handler, so a patch must delete the present one."""
    return ({handler: None} if handler else {}) | action


def _quote(spec: Object) -> str:
    return shlex.quote(json.dumps({"spec": spec}, separators=(",", ":")))
