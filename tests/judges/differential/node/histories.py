"""Generates life cycles: Pods whose containers follow commands, and the steps that are taken on both sides.

Each container appends its starts, hooks, signals and exits to a journal in a directory of the host. It takes commands
from a FIFO there, and its probes pass while their files exist. A step is a dict whose `do` is one of these:

    patch     sends `patch` to the Pod, or to its `subresource`
    tell      sends `command` to `container`
    fail      removes the file of the `probe` of `container`
    write     sets the ConfigMap `name` to `value`, and creates it if necessary
    sandbox   kills the Pod's sandbox
    delete    deletes the Pod, with `grace_s` if that is given

With `is_while_down`, both kubelets are stopped before the step and started after it.
"""

import random
from pathlib import Path
from typing import Any

Object = dict[str, Any]

IMAGE = "kubus.local/toolbox:latest"
SHORT_GRACE_S, LONG_GRACE_S = 3, 30
SLOW_S = 8  # for a slow hook or exit; well above the short grace period and the 2 s that always follow a hook
PROGRAM = rf"""
say() {{ echo "$*" >>/host/$NAME.journal; }}
look() {{
  seen="setting=$SETTING limit=$LIMIT"
  for file in /config/key /subpath /meta/limit /sys/fs/cgroup/memory/memory.limit_in_bytes \
      /sys/fs/cgroup/cpu/cpu.cfs_quota_us /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max; do
    [ -f $file ] && {{ read -r value <$file; seen="$seen ${{file##*/}}=$value"; }}
  done
  say "$1 $seen"
}}
stop() {{ say term; case $ON_TERM in ignore) ;; slow) sleep {SLOW_S}; say done; exit 0 ;; *) exit $ON_TERM ;; esac; }}
act() {{
  case $1 in
  exit) say "exit $2"; exit $2 ;;
  await) say awaiting; until grep -qs "^$3" $2; do sleep 1; done; look looked ;;
  esac
}}
trap stop TERM
run=$(grep -sc ^started /host/$NAME.journal); run=${{run:-0}}
exec 3<>/host/$NAME.commands
: >/host/$NAME.liveness; : >/host/$NAME.readiness
[ $run -lt ${{FAILED_STARTUPS:-0}} ] || : >/host/$NAME.startup
[ -z "$PORT" ] || httpd -p $PORT -h /host
look started; : >/tmp/up
set -- $EXITS; [ $run -ge $# ] || {{ shift $run; act exit $1; }}
while :; do read -r command <&3 && act $command; done
"""
_SAY = "echo {} >>/host/$NAME.journal"
_POST_START = f"until [ -e /tmp/up ]; do sleep 0.2; done; {_SAY.format('postStart')}"
POST_START_HOOKS = (_POST_START, f"{_POST_START}; [ $(grep -c postStart /host/$NAME.journal) -gt 1 ]")
_PRE_STOP = _SAY.format("preStop")
PRE_STOP_HOOKS = (_PRE_STOP, f"{_PRE_STOP}; exit 1", f"{_PRE_STOP}; sleep {SLOW_S}; {_SAY.format('hooked')}")
IDLE_LINES = ("started", "looked", "postStart")  # after any other line, the container is about to do more
CONFIG_MAPS = ("variable", "volume")


def is_init(container: Object) -> bool:
    return container["name"].startswith("init")


class HistoryGenerator:
    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.policy = rng.choice(["Always", "OnFailure", "OnFailure", "Never"])
        self.grace_s = rng.choice([0, SHORT_GRACE_S, SHORT_GRACE_S, LONG_GRACE_S, LONG_GRACE_S])
        self.late = rng.choice([None] * 5 + [*CONFIG_MAPS])  # the ConfigMap that does not exist at first
        kinds = [rng.choice(["init", "sidecar"]) for _ in range(rng.choice([0, 0, 0, 1, 2]))]
        self.inits = [self.container(kind, number) for number, kind in enumerate(kinds)]
        self.apps = [self.container("app", number) for number in range(rng.choice([1, 1, 2]))]

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def spec(self) -> Object:
        limit = {"path": "limit", "resourceFieldRef": {"resource": "limits.memory", "containerName": "app0"}}
        volumes = [
            {"name": "host", "hostPath": {"path": "$HOST/$POD-$SIDE"}},
            {"name": "config", "configMap": {"name": "$POD-volume"}},
            {"name": "meta", "downwardAPI": {"items": [limit]}},
        ]
        return {
            "restartPolicy": self.policy,
            "terminationGracePeriodSeconds": self.grace_s,
            "automountServiceAccountToken": False,
            "initContainers": self.inits,
            "containers": self.apps,
            "volumes": volumes,
        }

    def config_maps(self) -> list[str]:
        return [name for name in CONFIG_MAPS if name != self.late]

    # Containers

    def container(self, kind: str, number: int) -> Object:
        rng = self.rng
        exits = {"init": ["0 0", "0 0", "1 0", ""], "sidecar": [""], "app": ["", "", "", "3"]}[kind]
        endings = ["0", "0", "1", "slow"] + (["ignore"] if self.grace_s < LONG_GRACE_S else [])
        variables = {"EXITS": rng.choice(exits), "ON_TERM": rng.choice(endings)}
        fields = {"resources": {"requests": {"cpu": "2m", "memory": "4Mi"}, "limits": {"cpu": "1", "memory": "48Mi"}}}
        if kind != "init":
            variables["PORT"] = str(8000 + 10 * (kind == "app") + number)
            fields |= self.probes(f"{kind}{number}", int(variables["PORT"]))
            fields |= self.hooks(may_fail=kind == "app" and not variables["EXITS"], may_start=not variables["EXITS"])
            if self.policy != "Never" and self.chance(0.4):
                fields["resizePolicy"] = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
        if "startupProbe" in fields and not (number or variables["EXITS"] or "lifecycle" in fields):
            variables["FAILED_STARTUPS"] = rng.choice(["0", "1"])
        if kind == "sidecar":
            fields["restartPolicy"] = "Always"
        container = _following(f"{kind}{number}", variables) | fields
        container["env"] += [
            {"name": "SETTING", "valueFrom": {"configMapKeyRef": {"name": "$POD-variable", "key": "key"}}},
            {"name": "LIMIT", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory"}}},
        ]
        container["volumeMounts"] += [
            {"name": "config", "mountPath": "/config"},
            {"name": "config", "mountPath": "/subpath", "subPath": "key"},
        ]
        if (kind, number) == ("app", 0) and "resizePolicy" not in fields:  # a restart races with this file's update
            container["volumeMounts"].append({"name": "meta", "mountPath": "/meta"})
        return container

    def probes(self, name: str, port: int) -> Object:
        probes = {}
        for kind, probability in (("liveness", 0.6), ("readiness", 0.3), ("startup", 0.25)):
            if self.chance(probability):
                probe = {"httpGet": {"path": f"/{name}.{kind}", "port": port}, "periodSeconds": 2, "timeoutSeconds": 20}
                if kind != "readiness":
                    probe["initialDelaySeconds"] = 6  # a busy machine takes seconds to start the server
                    probe |= {"terminationGracePeriodSeconds": SHORT_GRACE_S} if self.chance(0.3) else {}
                probes[f"{kind}Probe"] = probe
        return probes

    def hooks(self, *, may_start: bool, may_fail: bool) -> Object:
        scripts = {}
        if may_start and self.chance(0.3):
            scripts["postStart"] = self.rng.choice(POST_START_HOOKS if may_fail else POST_START_HOOKS[:1])
        if self.grace_s and self.chance(0.5):  # otherwise a deletion leaves it one second, which may not suffice
            scripts["preStop"] = self.rng.choice(PRE_STOP_HOOKS)
        hooks = {kind: {"exec": {"command": ["sh", "-c", script]}} for kind, script in scripts.items()}
        return {"lifecycle": hooks} if hooks else {}

    # Steps

    def steps(self) -> list[Object]:
        """Return the steps, which end with a deletion. Those that do not apply in their turn are skipped."""
        rng = self.rng
        steps = [{"do": "write", "name": self.late, "value": "late"}] if self.late else []
        if self.inits and self.chance(0.3):
            steps += self.debug(0)
        steps += [{"do": "tell", "container": one["name"], "command": "exit 0"} for one in self.inits if is_init(one)]
        first = len(steps)
        for number in range(1, 3):
            kinds = [self.exit, self.fail_probe, self.fail_probe, self.resize, self.debug, self.edit, self.disrupt]
            steps += rng.choice(kinds)(number)
        steps.append({"do": "delete"} | ({"grace_s": SHORT_GRACE_S} if self.chance(0.25) else {}))
        if self.chance(0.25):  # only once, and early, because the other cases must finish or wait for it
            steps[first]["is_while_down"] = True
        return steps

    def target(self) -> Object:
        return self.rng.choice([one for one in (*self.inits, *self.apps) if not is_init(one)])

    def patch_of(self, container: Object, **fields: Any) -> Object:
        field = "containers" if container in self.apps else "initContainers"
        return {"do": "patch", "patch": {"spec": {field: [{"name": container["name"], **fields}]}}}

    def exit(self, _number: int) -> list[Object]:
        return [{"do": "tell", "container": self.target()["name"], "command": f"exit {self.rng.choice([0, 1])}"}]

    def fail_probe(self, _number: int) -> list[Object]:
        target = self.target()
        kinds = [kind for kind in ("liveness", "liveness", "readiness") if f"{kind}Probe" in target]
        return [{"do": "fail", "container": target["name"], "probe": self.rng.choice(kinds)}] if kinds else self.exit(0)

    def resize(self, number: int) -> list[Object]:
        target, memory = self.target(), self.rng.choice([40, 64]) + number
        infeasible = {"requests": {"cpu": "900"}, "limits": {"cpu": "900"}}
        sizes = [{"limits": {"memory": f"{memory}Mi"}}] * 3 + [{"limits": {"cpu": f"{700 + number}m"}}]
        size = self.rng.choice(sizes + ([infeasible] if number == 2 else []))
        is_in_file = "memory" in size["limits"] and _mounts(target, "meta")
        awaited = f"/meta/limit {memory * 2**20}" if is_in_file else "/config/key ."
        look = {"do": "tell", "container": target["name"], "command": f"await {awaited}"}
        return [self.patch_of(target, resources=size) | {"subresource": "resize"}, look]

    def debug(self, number: int) -> list[Object]:
        exits = self.rng.choice(["", "2"])
        debugger = _following(f"debug{number}", {"EXITS": exits, "ON_TERM": "0"})
        if number and exits:  # one that stays would die with its target, before or after its own signal
            debugger["targetContainerName"] = self.target()["name"]
        patch = {"spec": {"ephemeralContainers": [debugger]}}
        return [{"do": "patch", "patch": patch, "subresource": "ephemeralcontainers"}]

    def edit(self, number: int) -> list[Object]:
        value = f"edit-{'abc'[number]}"
        look = {"do": "tell", "container": self.target()["name"], "command": f"await /config/key {value}"}
        return [{"do": "write", "name": "volume", "value": value}, look]

    def disrupt(self, number: int) -> list[Object]:
        steps = [self.patch_of(self.target(), image=IMAGE.removesuffix(":latest"))]
        if not self.inits:  # Kubernetes forgets the restarts of init containers in a new sandbox
            steps.append({"do": "sandbox"})
        if number == 2:
            steps.append({"do": "patch", "patch": {"spec": {"activeDeadlineSeconds": 1}}})
        return [self.rng.choice(steps)]


def _following(name: str, variables: dict[str, str]) -> Object:
    return {
        "name": name,
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "command": ["sh", "/host/program"],
        "env": [{"name": key, "value": value} for key, value in ({"NAME": name} | variables).items()],
        "volumeMounts": [{"name": "host", "mountPath": "/host"}],
    }


def _mounts(container: Object, volume: str) -> bool:
    return any(mount["name"] == volume for mount in container["volumeMounts"])


def journals(directory: Path) -> dict[str, list[str]]:
    return {path.stem: path.read_text().splitlines() for path in directory.glob("*.journal")}


def is_at_rest(pod: Object, directory: Path) -> bool:
    """Return whether a running Pod has reached the state in which it stays until the next step."""
    spec, status, lines = pod["spec"], pod["status"], journals(directory)
    lists = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    statuses = {one["name"]: one for field in lists for one in status.get(field) or ()}
    if not statuses or any(one["type"] == "PodResizeInProgress" for one in status["conditions"]):
        return False
    is_initializing = False
    for container in (*spec.get("ephemeralContainers", ()), *spec.get("initContainers", ()), *spec["containers"]):
        name = container["name"]
        if not is_initializing and not (
            name in statuses and _is_container_at_rest(spec, container, statuses[name], lines.get(name), directory)
        ):
            return False
        is_initializing |= is_init(container) and "running" in statuses[name]["state"]
    return True


def _is_container_at_rest(spec: Object, container: Object, status: Object, lines: list[str] | None, at: Path) -> bool:
    name, state = container["name"], status["state"]
    is_ephemeral = name.startswith("debug")
    if "waiting" in state:
        return is_ephemeral and state["waiting"].get("reason", "").startswith("CreateContainer")
    if "terminated" in state:
        policy = "Never" if is_ephemeral else container.get("restartPolicy", spec["restartPolicy"])
        has_succeeded = state["terminated"]["exitCode"] == 0
        return policy == "Never" or (has_succeeded and (policy == "OnFailure" or is_init(container)))
    passes = {kind: (at / f"{name}.{kind}").exists() for kind in ("liveness", "readiness", "startup")}
    if not (lines and lines[-1].startswith(IDLE_LINES) and passes["liveness"] and passes["startup"]):
        return False
    return is_ephemeral or is_init(container) or (status["started"] and status["ready"] == passes["readiness"])
