"""Reads the ledger of Kubernetes' changes, and renders the missing ones for the manual's site.

`ledger/` has a file for each version, with a row for each release note in kubernetes/sig-release about the API server,
the controller manager, the scheduler, the kubelet or kube-proxy. Notes about Windows, cloud providers, kubectl,
kubeadm, Go libraries, dependencies, builds and tests have no row. The summaries and the statuses are model-labelled.

A row is `NUMBER | SUMMARY | STATUS | DETAIL`, where the number is that of the pull request:

    implemented      the detail names a test that checks the change, as PATH::NAME below tests/
    not applicable   the detail is the reason
    missing          the detail is a key of `HEADINGS`; a change without a test is `unverified`
"""

from pathlib import Path
from typing import NamedTuple

DIRECTORY = Path(__file__).with_name("ledger")
IMPLEMENTED, NOT_APPLICABLE, MISSING = "implemented", "not applicable", "missing"
HEADINGS = {
    "default": "On by default",
    "unverified": "Not verified",
    "invisible": "On by default, but not visible in API objects",
    "metrics": "Metrics and component settings",
    "optional": "Off by default, or in effect only if configured",
}


class Row(NamedTuple):
    version: str
    number: str
    summary: str
    status: str
    detail: str


def read_rows() -> list[Row]:
    """Return the rows of all versions, the newest first."""
    return [
        Row(path.stem, *line.split(" | "))
        for path in sorted(DIRECTORY.glob("*.txt"), reverse=True)
        for line in path.read_text().splitlines()
        if not line.startswith("#")
    ]


def site_tables() -> str:
    rows = read_rows()
    versions = list(dict.fromkeys(row.version for row in rows))
    text = "| Version | Implemented | Not applicable | Missing |\n|---|---|---|---|\n"
    for version in versions:
        statuses = [row.status for row in rows if row.version == version]
        counts = [str(statuses.count(status)) for status in (IMPLEMENTED, NOT_APPLICABLE, MISSING)]
        text += f"| {version} | {' | '.join(counts)} |\n"
    for detail, heading in HEADINGS.items():
        if missing := [row for row in rows if (row.status, row.detail) == (MISSING, detail)]:
            text += f"\n### {heading}\n\n| Version | Number | Change in Kubernetes |\n|---|---|---|\n"
            text += "".join(f"| {row.version} | {row.number} | {row.summary} |\n" for row in missing)
    return text
