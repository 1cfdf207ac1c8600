"""The translation of Chaos Mesh's manifests. The expected values follow its source and tc(8)."""

import msgspec
import pytest
import yaml

from kubus.actors.kubelet.faults.messages import (
    DropPackets,
    EmulateNetwork,
    FailDns,
    KillContainers,
    LimitBandwidth,
    StopContainers,
    Stress,
)
from kubus.chaos.faults import DeletePods, PodFault, PodSelection, ScheduledFault
from kubus.chaos.planning.chaos_mesh import read_faults
from tests.kubus.chaos.manifests import manifest, steps_of

LOSS = "action: loss, loss: {loss: '25'}"


def fault_of(kind: str, spec: str) -> PodFault:
    return steps_of(manifest(kind, spec), namespace="shop")[0].fault


@pytest.mark.parametrize(
    ("kind", "spec", "effect", "for_s"),
    [
        ("PodChaos", "action: pod-kill, gracePeriod: 3, duration: 1h", DeletePods(3), 0),
        ("PodChaos", "action: container-kill, containerNames: [a]", KillContainers(("a",)), 0),
        ("PodChaos", "action: pod-failure, duration: 1m30s", StopContainers(), 90),
        ("NetworkChaos", "action: partition", DropPackets(), 30),
        ("NetworkChaos", "action: loss, loss: {loss: '2.5', correlation: 10}", EmulateNetwork(2.5, 10), 30),
        (
            "NetworkChaos",
            "action: delay, delay: {latency: 1s, jitter: 5ms, reorder: {reorder: '1', gap: 4}}, rate: {rate: 1mbit}",
            EmulateNetwork(delay_ms=1000, jitter_ms=5, reorder_percent=1, reorder_gap=4, bit_s=10**6),
            30,
        ),
        (
            "NetworkChaos",
            "action: bandwidth, bandwidth: {rate: 1mbps, limit: 200, buffer: 100, peakrate: 9000000, minburst: 50}",
            LimitBandwidth(8 * 10**6, burst_bytes=100, queue_bytes=200, peak_bit_s=9 * 10**6, peak_burst_bytes=50),
            30,
        ),
        ("NetworkChaos", "action: delay, loss: {loss: '1'}, duration: null", EmulateNetwork(1), 30),
        (
            "StressChaos",
            "stressors: {memory: {workers: 1, size: 25%}}",
            Stress(memory_percent=25, first_container_only=True),
            30,
        ),
        ("DNSChaos", "action: random, patterns: ['a.*', 'b.?om']", FailDns(("a.*", "b.?om"), "random"), 30),
        ("StressChaos", "containerNames: [a], stressors: {cpu: {workers: 2, load: 50}}", Stress(("a",), 2, 50), 30),
        (
            "StressChaos",
            "stressors: {memory: {workers: 4, size: 256MB}}",
            Stress(memory_bytes=256 * 10**6, first_container_only=True),
            30,
        ),
        (
            "StressChaos",
            "stressors: {memory: {workers: 1, size: 1GiB}}",
            Stress(memory_bytes=2**30, first_container_only=True),
            30,
        ),
    ],
)
def test_actions_become_effects_that_a_timeline_can_store(kind, spec, effect, for_s):
    fault = fault_of(kind, spec)
    assert (fault.effect, fault.for_s) == (effect, for_s)
    assert str(fault).startswith(f"{kind}/test: ")
    step = ScheduledFault(0.0, fault)
    assert msgspec.json.decode(msgspec.json.encode(step), type=ScheduledFault) == step


@pytest.mark.parametrize(
    ("spec", "selection"),
    [
        ("mode: one", PodSelection(("shop",), count=1)),
        ("mode: fixed, value: '2', selector: {namespaces: [a, b]}", PodSelection(("a", "b"), count=2)),
        ("mode: fixed-percent, value: 50", PodSelection(("shop",), percent=50)),
        ("selector: {pods: {a: [x]}, namespaces: [b]}", PodSelection(("a",), names=("a/x",))),
        (
            "selector: {labelSelectors: {a: b}, expressionSelectors: "
            "[{key: c, operator: NotIn, values: [d, e]}, {key: f, operator: DoesNotExist}]}",
            PodSelection(("shop",), "a=b,c notin (d,e),!f"),
        ),
        (
            "selector: {fieldSelectors: {metadata.name: x}, annotationSelectors: {a: b c}, nodeSelectors: {d: e}}",
            PodSelection(("shop",), fields="metadata.name=x", annotations={"a": "b c"}, node_labels="d=e"),
        ),
    ],
)
def test_selectors_and_modes_become_selections(spec, selection):
    fault = fault_of("NetworkChaos", f"action: partition, {spec}")
    assert msgspec.structs.replace(fault.pods, seed=0) == selection


@pytest.mark.parametrize(
    ("kind", "spec", "named"),
    [
        ("IOChaos", "action: latency", "'IOChaos'"),
        ("PodChaos", "action: pod-kill, scheduler: {cron: '@every 1m'}", "`scheduler`"),
        ("PodChaos", "action: pod-pause", "'pod-pause'"),
        ("PodChaos", "action: container-kill", "containerNames"),
        ("PodChaos", "action: pod-failure, duration: -1s", "'-1s'"),
        ("PodChaos", "action: pod-failure, duration: soon", "'soon'"),
        ("PodChaos", "action: pod-kill, mode: fixed", "mode fixed"),
        ("PodChaos", "action: pod-kill, selector: {labelSelector: {a: b}}", "`labelSelector` - at `spec.selector`"),
        ("PodChaos", "action: pod-kill, selector: {labelSelectors: {a: 'b,c'}}", "labelSelectors"),
        ("PodChaos", "action: pod-kill, selector: {podPhaseSelectors: [Pending]}", "'Pending'"),
        ("PodChaos", "action: pod-kill, selector: {pods: {a: []}}", "selector.pods"),
        ("NetworkChaos", f"{LOSS}, device: net1", "'net1'"),
        ("NetworkChaos", f"{LOSS}, direction: from", "direction 'from'"),
        ("NetworkChaos", "action: partition, direction: both, externalTargets: ['192.0.2.9:80']", "port"),
        ("NetworkChaos", "action: loss, loss: {loss: '101'}", "'101'"),
        ("NetworkChaos", "action: loss, loss: {loss: '0'}", "would not affect any packet"),
        ("NetworkChaos", "action: delay", "needs the field delay"),
        ("NetworkChaos", "action: netem, rate: {rate: fast}", "'fast'"),
        ("DNSChaos", "action: error, patterns: ['*.org']", r"'\*.org'"),
        ("StressChaos", "stressors: {cpu: {workers: 1, options: [--cpu 2]}}", "`options`"),
        ("StressChaos", "stressors: {memory: {workers: 1, size: 125%}}", "'125'"),
        ("StressChaos", "stressors: {}", "neither CPU time nor memory"),
    ],
)
def test_what_is_not_supported_is_refused_by_name(kind, spec, named):
    with pytest.raises(ValueError, match=named):
        fault_of(kind, spec)


def test_files_are_read_with_a_limit_and_errors_have_their_line(tmp_path):
    path, document = tmp_path / "chaos.yaml", yaml.safe_dump(manifest("NetworkChaos", f"{LOSS}, duration: 1h"))
    path.write_text(document)
    assert [read_faults([path], 0, "shop", 30, limit_s, print).steps[0].fault.for_s for limit_s in (None, 5)] == [
        3600,
        5,
    ]
    path.write_text(f"{document}---\n{document}")
    with pytest.raises(ValueError, match=f"line {len(document.splitlines()) + 2}: NetworkChaos/test is defined twice"):
        read_faults([path], 0, "shop", 30, None, print)


@pytest.mark.parametrize(
    "spec",
    [
        "selector: {fieldSelectors: {'': ''}}",
        "selector: {namespaces: ['']}",
        "selector: {namespaces: [a/pods]}",
        "selector: {pods: {shop: ['']}}",
        "target: {mode: all, selector: {nodeSelectors: {'': ''}}}",
        "externalTargets: ['']",
    ],
)
def test_an_empty_or_malformed_name_is_refused(spec):
    with pytest.raises(ValueError, match=r"matching regex|not a valid namespace|is empty"):
        fault_of("NetworkChaos", f"action: partition, {spec}")


@pytest.mark.parametrize(
    ("kind", "spec", "effect", "field"),
    [
        ("PodChaos", "action: pod-kill, value: '2'", DeletePods(), "value"),
        ("PodChaos", "action: pod-kill, selector: {pods: {a: [b]}, nodes: [c]}", DeletePods(), "selector.nodes"),
        ("PodChaos", "action: pod-failure, gracePeriod: 1", StopContainers(), "gracePeriod"),
        ("PodChaos", "action: pod-kill, containerNames: [a]", DeletePods(), "containerNames"),
        ("NetworkChaos", "action: partition, loss: {loss: '1'}", DropPackets(), "loss"),
        ("NetworkChaos", f"{LOSS}, bandwidth: {{rate: 1bps, limit: 1, buffer: 1}}", EmulateNetwork(25), "bandwidth"),
    ],
)
def test_a_field_that_chaos_mesh_ignores_gets_a_warning(kind, spec, effect, field):
    warnings = []
    assert steps_of(manifest(kind, spec), warn=warnings.append)[0].fault.effect == effect
    assert warnings == [f"{kind}/test: the field {field} has no effect here"]
