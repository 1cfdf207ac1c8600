"""The workload of the recorded chaos run `workload.json`: a set of numbers on a virtual disk."""

import subprocess

import kubus


def run_in(member, script: str) -> str:
    command = ["kubectl", "exec", member.name, "--", "sh", "-c", script]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def write(member, value: int) -> None:
    run_in(member, f"mkdir -p /disk/set && touch /disk/set/{value} && sync /disk/set")


def read(member) -> list[str]:
    return run_in(member, "ls /disk/set").split()


workload = kubus.Workload(write, read, clients=1, rate=3, timeout_s=30)
