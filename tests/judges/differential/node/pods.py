"""Generates Pods from seeds. Each container prints a report of what it sees before it runs, exits or crashes.

Odd seeds give the life cycles of `histories` instead, whose steps that module describes.

In any string, `$POD` stands for the Pod's name, `$SIDE` for the side that runs it, and `$HOST` for a host directory.
"""

import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.judges.differential.node.histories import IMAGE, HistoryGenerator
from tests.judges.differential.orders import varied

Object = dict[str, Any]

FINALIZER = "example.test/compare"  # keeps a deleted Pod, so that its last status can be compared
END_OF_REPORT = "end of report"
# The upstream kubelet empties and rewrites the shared /etc/hosts when it starts a container, so the report retries.
# For the same reason, it prints that file's type without `%F`, which tells whether the file is empty.
# The lines of files are numbered, because the comparison ignores the order of the report's lines.
REPORT = rf"""
trap 'exit ${{ON_TERM:-0}}' TERM
env | sed 's/^/env /'
echo "arguments $*"; echo "directory $PWD"; echo "user `id -u`:`id -g`"; echo "groups `id -G`"
echo "hostname `hostname`"; echo "is first process `[ $$$$ = 1 ] && echo yes`"
for _ in 1 2 3; do grep -Hn . /etc/hosts && break; sleep 1; done
grep -Hn . /etc/resolv.conf /etc/hostname /proc/sys/net/ipv4/ip_local_port_range
grep -E '^(Cap|NoNewPrivs|Seccomp:|Umask)' /proc/self/status
awk '{{print "mount", $2, $3, substr($4, 1, 2)}}' /proc/mounts
cd /sys/fs/cgroup; grep -sH . memory/memory.limit_in_bytes cpu/cpu.shares cpu/cpu.cfs_quota_us memory.max cpu.max
find /mnt /var/run/secrets /dev/termination-log -exec stat -c 'file %N %F %a %u:%g' {{}} + 2>/dev/null
stat -c 'file %N %A %u:%g' /etc/hosts
find /mnt -type f -exec grep -sHn '' {{}} +
echo {END_OF_REPORT}
"""
RUN = "sleep 3600 & wait"
FAIL_ONCE = f"[ -e /state/$NAME ] || {{ touch /state/$NAME; exit 3; }}; {RUN}"

DATA = {"plain": "value", "with.dot": "a b", "with-dash": "$(NAME)", "1digit": "", "UPPER": "line 1\nline 2"}
SHARED_OBJECTS = {
    "configmaps": {"metadata": {"name": "settings"}, "data": DATA, "binaryData": {"binary": "Ymlu"}},
    "secrets": {"metadata": {"name": "settings"}, "stringData": DATA | {"plain": "secret"}},
    "services": {
        "metadata": {"name": "web-shop"},
        "spec": {"ports": [{"name": "plain-http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]},
    },
}
MODES = (0o400, 0o440, 0o600, 0o644, 0o755, 0o777)
METADATA_FIELDS = ("metadata.name", "metadata.namespace", "metadata.uid", "metadata.labels['app']")
ENV_FIELDS = (
    *METADATA_FIELDS, "metadata.annotations['absent']", "spec.nodeName", "spec.serviceAccountName", "status.hostIP",
    "status.hostIPs", "status.podIP", "status.podIPs",
)  # fmt: skip
RESOURCES: tuple[Object, ...] = (
    {"requests": {"cpu": "10m"}},
    {"limits": {"cpu": "300m", "memory": "64Mi"}, "requests": {"cpu": "15m", "memory": "32Mi"}},
    {"limits": {"memory": "50M"}},
    {"limits": {"ephemeral-storage": "10Mi"}, "requests": {"memory": "1Mi"}},
)
PASSING, FAILING = {"exec": {"command": ["true"]}}, {"exec": {"command": ["false"]}}


@dataclass(frozen=True)
class Case:
    """A Pod, and the steps of its life. Each is taken once the Pod has settled."""

    pod: Object
    steps: list[Object]
    config_maps: list[str] | None = None  # those of the Pod's own that exist at first; None unless it is a history
    is_bound_later: bool = False  # by a Binding, as the scheduler does it, instead of being created with a nodeName


def generate(seed: int) -> Case:
    rng = random.Random(seed)
    if seed % 2:
        history = HistoryGenerator(rng)
        case = Case(_pod(history.spec()), history.steps(), history.config_maps())
    else:
        case = _Generator(rng).case()
    return Case(**varied(vars(case), rng))


def generated(seeds: Iterable[int]) -> dict[str, Case]:
    return {str(seed): generate(seed) for seed in seeds}


def written() -> dict[str, Case]:
    """Return the cases of written.yaml by name."""
    cases = yaml.safe_load(Path(__file__).with_name("written.yaml").read_text())
    for spec in (part["spec"] for case in cases.values() for part in (case, case.get("patch")) if part):
        for field in spec.keys() & {"initContainers", "containers", "ephemeralContainers"}:
            spec[field] = [_reporting(container.pop("run", RUN)) | container for container in spec[field]]
    return {name: _case(**case) for name, case in cases.items()}


def _case(spec: Object, patch: Object | None = None, subresource: str = "", *, is_bound_later: bool = False) -> Case:
    change = [{"do": "patch", "patch": patch, "subresource": subresource}] if patch else []
    return Case(_pod(spec), [*change, {"do": "delete"}], is_bound_later=is_bound_later)


def _pod(spec: Object) -> Object:
    labels, annotations = {"app": "shop", "example.test/tier": ""}, {"note": 'a "b"\nc', "example.test/by": "test"}
    metadata = {"name": "$POD", "labels": labels, "annotations": annotations, "finalizers": [FINALIZER]}
    return {"metadata": metadata, "spec": {"terminationGracePeriodSeconds": 10, **spec}}


class _Generator:
    def __init__(self, rng: random.Random) -> None:
        self.rng = rng

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def some(self, probability: float, **choices: Any) -> Object:
        """Return each field with the given probability, set to one of its choices."""
        return {name: self.rng.choice(values) for name, values in choices.items() if self.chance(probability)}

    def several(self, items: Sequence[Any]) -> list[Any]:
        """Return at least one of the items, in a random order."""
        return self.rng.sample(items, self.rng.randint(1, len(items)))

    def case(self) -> Case:
        rng = self.rng
        volumes = [{"name": f"v{number}", **self.volume(number)} for number in range(rng.randint(0, 3))]
        policy = rng.choice(["Always", "OnFailure", "Never"])
        spec = {
            "restartPolicy": policy,
            "volumes": [*volumes, {"name": "state", "emptyDir": {}}],
            "initContainers": [self.init_container(f"init{n}", volumes) for n in range(rng.choice([0, 0, 0, 1, 2, 3]))],
            "containers": [self.app_container(f"app{n}", volumes) for n in range(rng.choice([1, 1, 2, 2, 3]))],
            **self.pod_settings(),
        }
        return _case(spec, *self.change(spec), is_bound_later=self.chance(0.5))

    def change(self, spec: Object) -> tuple[Object | None, str]:
        if "readinessGates" in spec:
            conditions = [
                {"type": gate["conditionType"], "status": self.rng.choice(["True", "True", "False"])}
                for gate in self.several(spec["readinessGates"])
            ]
            return {"status": {"conditions": conditions}}, "status"
        debugger = _reporting("exit 2") | {"volumeMounts": [{"name": spec["volumes"][0]["name"], "mountPath": "/seen"}]}
        debuggers = [debugger | {"name": f"debug{number}"} for number in range(self.rng.randint(1, 3))]
        target = self.rng.choice(spec["containers"])
        resized = {"name": target["name"], "resources": {"requests": {"cpu": self.rng.choice(["20m", "1000"])}}}
        changes: list[tuple[Object | None, str]] = [
            ({"spec": {"activeDeadlineSeconds": 1}}, ""),
            ({"spec": {"ephemeralContainers": debuggers}}, "ephemeralcontainers"),
            ({"spec": {"containers": [{"name": target["name"], "image": "kubus.local/toolbox"}]}}, ""),
        ]
        if target.get("resources") == RESOURCES[0]:
            changes += [({"spec": {"containers": [resized]}}, "resize")] * 3
        return self.rng.choice(changes) if self.chance(0.3) else (None, "")

    def pod_settings(self) -> Object:
        names = ("a.test", "b.test", "example.test")
        dns = {
            "nameservers": self.several(["192.0.2.54", "192.0.2.6", "192.0.2.53"]),
            "searches": self.several(names),
            "options": self.several([{"name": "ndots", "value": "2"}, {"name": "edns0"}]),
        }
        aliases = [{"ip": ip, "hostnames": self.several(names)} for ip in ("192.0.2.9", "192.0.2.10", "2001:db8::1")]
        settings = self.some(
            0.12,
            hostname=["web"],
            subdomain=["shop"],
            setHostnameAsFQDN=[True],
            hostAliases=[self.several(aliases)],
            dnsPolicy=["Default", "ClusterFirstWithHostNet", "None"],
            dnsConfig=[dns],
            enableServiceLinks=[False],
            automountServiceAccountToken=[False],
            shareProcessNamespace=[True],
            hostNetwork=[True],
            readinessGates=[self.several([{"conditionType": f"example.test/{name}"} for name in "abc"])],
        )
        if settings.get("dnsPolicy") == "None":
            settings["dnsConfig"] = dns
        if not settings.keys() & {"hostNetwork", "setHostnameAsFQDN"}:
            settings |= self.some(0.08, hostnameOverride=["other.example.test"])
        security = self.some(
            0.2,
            runAsUser=[1000, 65534],
            runAsGroup=[3000],
            fsGroup=[2000],
            fsGroupChangePolicy=["OnRootMismatch"],
            supplementalGroups=[self.several([500, 4000, 5000])],
            seccompProfile=[{"type": "RuntimeDefault"}],
        )
        if "runAsGroup" in security and self.chance(0.8):  # without a user, the sandbox cannot be created
            security["runAsUser"] = 1000
        if "hostNetwork" not in settings:
            ports = {"name": "net.ipv4.ip_local_port_range", "value": "2000 3000"}
            security |= self.some(0.1, sysctls=[[ports], self.several([ports, *_OTHER_SYSCTLS])])
        return settings | self.some(0.02, nodeSelector=[{"absent": "label"}]) | {"securityContext": security}

    # Volumes

    def volume(self, number: int) -> Object:
        mode = self.some(0.5, defaultMode=MODES)
        created = {"path": f"$HOST/$POD-{number}-$SIDE"}
        token = {"serviceAccountToken": {"path": "token", "audience": "shop"}}
        sources = [token, {"configMap": self.keys("name")}, {"downwardAPI": {"items": self.downward_items()}}]
        choices = [
            {"emptyDir": {}},
            {"emptyDir": {"medium": "Memory", **self.some(0.5, sizeLimit=["1Mi"])}},
            {"configMap": self.keys("name") | mode},
            {"secret": self.keys("secretName") | mode},
            {"downwardAPI": {"items": self.downward_items(), **mode}},
            {"projected": {"sources": self.several(sources), **mode}},
            {"hostPath": created | {"type": self.rng.choice(["DirectoryOrCreate", "FileOrCreate", "", "Directory"])}},
        ]
        return self.rng.choice(choices)

    def keys(self, name_field: str) -> Object:
        """Return a reference to the ConfigMap or Secret. The object or one of the keys may be absent."""
        source: Object = {name_field: self.mostly("settings"), **self.some(0.5, optional=[True])}
        if self.chance(0.5):
            paths = {"plain": "plain", self.mostly("UPPER"): "deep/er/file"}
            items = [{"key": key, "path": path, **self.some(0.4, mode=MODES)} for key, path in paths.items()]
            source["items"] = self.rng.sample(items, len(items))
        return source

    def mostly(self, name: str) -> str:
        return "absent" if self.chance(0.08) else name

    def downward_items(self) -> list[Object]:
        fields = self.rng.sample([*METADATA_FIELDS, "metadata.labels", "metadata.annotations"], 2)
        items: list[Object] = [{"path": f"meta/{n}", "fieldRef": {"fieldPath": path}} for n, path in enumerate(fields)]
        items.append({"path": "resource", "resourceFieldRef": self.resource_field() | {"containerName": "app0"}})
        return [item | self.some(0.3, mode=MODES) for item in items]

    def resource_field(self) -> Object:
        name, divisors = self.rng.choice([("cpu", ["1m", "1"]), ("memory", ["1"]), ("ephemeral-storage", ["1"])])
        kind = self.rng.choice(["limits", "requests"])
        if kind == "requests" and name != "cpu":
            divisors = ["1", "1Mi", "1k"]
        return {"resource": f"{kind}.{name}", **self.some(0.7, divisor=divisors)}

    def mount(self, volume: Object) -> Object:
        mount = {"name": volume["name"], "mountPath": f"/mnt/{volume['name']}", **self.some(0.3, readOnly=[True])}
        if "hostPath" not in volume and self.chance(0.3):
            mount |= self.rng.choice([{"subPath": "plain"}, {"subPath": "deep/er"}, {"subPathExpr": "$(NAME)/logs"}])
        return mount

    # Containers

    def container(self, name: str, volumes: list[Object], behavior: str) -> Object:
        mounts = [self.mount(volume) for volume in self.rng.sample(volumes, len(volumes)) if self.chance(0.8)]
        if mounts and mounts[0].keys() == {"name", "mountPath"} and self.chance(0.3):
            nested = {"name": "state", "mountPath": f"{mounts[0]['mountPath']}/nested/state"}
            mounts.insert(self.rng.randint(0, len(mounts)), nested)
        kinds = self.several(["configMapRef", "secretRef"])
        sources = [{kind: self.reference(), **self.some(0.5, prefix=["P_"])} for kind in kinds]
        security = self.some(
            0.12,
            runAsUser=[0, 1001],
            runAsGroup=[3001],
            readOnlyRootFilesystem=[True],
            allowPrivilegeEscalation=[False],
            capabilities=[{"drop": ["ALL"]}, {"add": ["NET_ADMIN"], "drop": ["CHOWN"]}],
        )
        return {
            "name": name,
            **_reporting(behavior),
            "env": [{"name": "NAME", "value": name}, *(self.variable(n) for n in range(self.rng.randint(0, 4)))],
            "volumeMounts": [*mounts, {"name": "state", "mountPath": "/state"}],
            "securityContext": security | self.some(0.04, runAsNonRoot=[True]),
            **self.some(0.25, envFrom=[sources], workingDir=["/tmp", "/new/directory"]),
            **self.some(0.25, args=[["$(NAME)", "$$(NAME)", "$(V0)", "$(ABSENT)", "$(WEB_SHOP_SERVICE_PORT)"]]),
            **self.some(0.5, resources=RESOURCES),
        }

    def reference(self) -> Object:
        return {"name": self.mostly("settings"), **self.some(0.5, optional=[True])}

    def variable(self, number: int) -> Object:
        key = self.reference() | {"key": self.mostly(self.rng.choice(sorted(DATA)))}
        values = [
            {"value": self.rng.choice(["", "$(NAME)-$(V0)", "$$(NAME) $$$(NAME) $(", "$(V3)$(KUBERNETES_PORT)"])},
            {"valueFrom": {"fieldRef": {"fieldPath": self.rng.choice(ENV_FIELDS)}}},
            {"valueFrom": {"resourceFieldRef": self.resource_field()}},
            {"valueFrom": {self.rng.choice(["configMapKeyRef", "secretKeyRef"]): key}},
        ]
        name = self.rng.choice(["plain", "HOSTNAME", "HOME", "KUBERNETES_PORT"]) if self.chance(0.15) else f"V{number}"
        return {"name": name, **self.rng.choice(values)}

    def init_container(self, name: str, volumes: list[Object]) -> Object:
        if self.chance(0.4):
            sidecar = self.container(name, volumes, RUN) | {"restartPolicy": "Always"}
            return sidecar | self.some(0.3, startupProbe=[_probe(PASSING)], readinessProbe=[_probe(FAILING)])
        return self.container(name, volumes, self.rng.choice(["exit 0"] * 5 + ["exit 1"]))

    def app_container(self, name: str, volumes: list[Object]) -> Object:
        message = "echo last words >/dev/termination-log; exit 4"
        behavior = self.rng.choice([RUN] * 6 + [FAIL_ONCE, "exit 0", "exit 0", "exit 7", message])
        container = self.container(name, volumes, behavior)
        if behavior == RUN:
            return container | self.rng.choice(_RUNNING_VARIANTS if self.chance(0.6) else [{}])
        if self.chance(0.15):
            rule = {"action": "Restart", "exitCodes": {"operator": "In", "values": [3]}}
            return container | {"restartPolicy": "Never", "restartPolicyRules": [rule]}
        return container | self.rng.choice(_BROKEN_VARIANTS if self.chance(0.3) else [{}])


def _reporting(behavior: str) -> Object:
    return {"image": IMAGE, "imagePullPolicy": "IfNotPresent", "command": ["sh", "-c", REPORT + behavior, "sh"]}


def _probe(handler: Object, **settings: int) -> Object:
    return handler | {"periodSeconds": 2, "timeoutSeconds": 20, **settings}


_OTHER_SYSCTLS = ({"name": "net.core.somaxconn", "value": "99"}, {"name": "net.ipv4.tcp_syncookies", "value": "0"})
_RUNNING_VARIANTS: list[Object] = [
    {"readinessProbe": _probe(PASSING)},
    {"readinessProbe": _probe(FAILING)},
    {"readinessProbe": _probe({"tcpSocket": {"port": 9}})},
    {"readinessProbe": _probe({"httpGet": {"port": "unnamed"}})},
    {"readinessProbe": _probe({"exec": {"command": ["/absent"]}})},
    {"startupProbe": _probe(FAILING, failureThreshold=1000)},
    {"startupProbe": _probe(PASSING), "livenessProbe": _probe(PASSING)},
    {"lifecycle": {"postStart": PASSING, "preStop": {"sleep": {"seconds": 1}}}},
    {"lifecycle": {"preStop": FAILING}},
    {"env": [{"name": "NAME", "value": "app"}, {"name": "ON_TERM", "value": "5"}]},
]
_BROKEN_VARIANTS: list[Object] = [
    {"image": "kubus.local/absent:1", "imagePullPolicy": "Never"},
    {"image": "127.0.0.1:1/absent:1"},  # nothing listens on this port in the cluster's network namespace
    {"image": "Invalid Name"},
    {"command": ["/absent"]},
    {"command": ["sh", "-c", "echo from the log; exit 9"], "terminationMessagePolicy": "FallbackToLogsOnError"},
]
