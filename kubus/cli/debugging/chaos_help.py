"""The layout of `kubus chaos --help`, which has too many options for one list."""

from collections import defaultdict

import click

# Each of these options begins a group, to which the options that are declared after it also belong.
GROUPS = {
    "data_dir": "Options",
    "seed": "Schedule",
    "actors": "Targets",
    "manifests": "Schedule",
    "url": "HTTP traffic",
    "targets": "Targets",
    "fault_duration": "Schedule",
    "workload": "Workload",
    "probe": "Probe",
    "replay": "Replay",
    "timeline": "Output",
    "simulate": "Simulation",
    "help": "Options",
}
# A test compares these with the planner's tables, whose import would slow down `--help`.
FAULTS = {
    "Faults of Pods (with --pods)": {
        "kill": "Crash a Pod without SIGTERM, and delete it.",
        "kill-container": "Kill its containers.",
        "pause": "Freeze its containers.",
        "partition": "Drop all of its packets.",
        "loss, delay, bandwidth": "Lose, delay or throttle its packets.",
        "dns": "Fail its DNS queries.",
        "cpu, memory": "Use a core or memory in its containers.",
        "rollout, scale-down, drain": "Stop Pods gracefully.",
        "power-loss, node-power-loss": "Discard the unsynced writes of virtual disks.",
        "torn-write": "Cut the power in the middle of a write.",
        "disk-stall, disk-slow": "Block or throttle its virtual disks.",
        "disk-fill": "Fill its virtual disks.",
    },
    "Faults of the cluster": {
        "kill, pause": "Crash or freeze an actor.",
        "keep-down": "Crash actors, and delay their restart.",
        "failpoint": "Crash an actor at a named place in its code.",
        "clock": "Shift an actor's clock.",
        "disk-full, slow-disk": "Fail or delay the writes of a state actor.",
        "isolate": "Drop all bus messages of a node or actor.",
        "delay-messages, lose-messages": "Delay them, or lose some.",
        "partition, slow-link": "Cut or throttle a node's network link.",
        "containerd-down, node-down": "Stop a node's containerd, or the whole node.",
    },
}


class ChaosCommand(click.Command):
    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        sections: dict[str, list[tuple[str, str]]] = defaultdict(list)
        heading = "Options"
        for parameter in self.get_params(ctx):
            heading = GROUPS.get(parameter.name or "", heading)
            if row := parameter.get_help_record(ctx):
                sections[heading].append(row)
        for heading, rows in (sections | {title: list(kinds.items()) for title, kinds in FAULTS.items()}).items():
            with formatter.section(heading):
                formatter.write_dl(rows)
