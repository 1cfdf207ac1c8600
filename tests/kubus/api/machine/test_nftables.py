"""Kernel queries for existing rules, in a separate network namespace."""

import os
import subprocess
import sys

import pytest

RULES = """
table ip kubus-x {
  chain dropping { type filter hook input priority 0; policy drop; accept; }
  chain open { type filter hook output priority 0; policy accept; }
}
"""
LOOK = """
from kubus.api.machine import nftables
look = lambda chain: (nftables.has_rules("kubus-x", chain), nftables.has_drop_policy("kubus-x", chain))
print(look("dropping"), look("open"), look("nowhere"))
"""


@pytest.fixture
def inside():
    name = f"kubus-nft-{os.getpid()}"
    subprocess.run(["ip", "netns", "add", name], check=True)

    def run(*command: str, text: str = "") -> str:
        words = ["nsenter", f"--net=/var/run/netns/{name}", *command]
        return subprocess.run(words, input=text, check=True, capture_output=True, text=True).stdout.strip()

    try:
        yield run
    finally:
        subprocess.run(["ip", "netns", "del", name], check=True)


@pytest.mark.real
def test_rules_are_found_until_they_are_flushed(inside):
    nothing = "(False, False)"
    assert inside(sys.executable, "-c", LOOK) == f"{nothing} {nothing} {nothing}"
    inside("nft", "-f", "-", text=RULES)
    assert inside(sys.executable, "-c", LOOK) == f"(True, True) {nothing} {nothing}"
    inside("nft", "flush", "table", "ip", "kubus-x")
    assert inside(sys.executable, "-c", LOOK) == f"(False, True) {nothing} {nothing}"
    inside("nft", "flush", "ruleset")
    assert inside(sys.executable, "-c", LOOK) == f"{nothing} {nothing} {nothing}"
