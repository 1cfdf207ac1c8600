"""Reads the connections that the program `conntrack` lists."""

import re

from kubus.api.machine.conntrack import Flow

FLOW = re.compile(r"\bdst=(\S+) sport=\d+ dport=(\d+) .*?\bsrc=(\S+) dst=\S+ sport=(\d+)")


def parse_flows(listing: str) -> list[Flow]:
    """Parse the output of `conntrack -L`."""
    found = map(FLOW.search, listing.splitlines())
    return [Flow(match[1], int(match[2]), (match[3], int(match[4]))) for match in found if match]
