"""Compare Kubus with the Go libraries of a Kubernetes version, and print the differences."""

import argparse
import json
import random
import tempfile
from collections.abc import Collection
from pathlib import Path

from tests.judges.differential.api.comparison import RESULT, VERDICT
from tests.judges.differential.api.schemas import describe
from tests.judges.libraries import servers
from tests.judges.libraries.campaign import LibraryCampaign
from tests.judges.libraries.managed_fields import run_managed_fields
from tests.judges.libraries.pod_security import run_pod_security
from tests.judges.libraries.rules import run_rules

# Each part with its size for about 10,500 cases in total. A schema adds up to seven values, and a rule its evaluation.
PARTS = {
    "schemas": (LibraryCampaign.run_schemas, 560),
    "seeds": (LibraryCampaign.run_seeds, 1_000),
    "rules": (run_rules, 1_800),
    "managed-fields": (run_managed_fields, 1_750),
    "pod-security": (run_pod_security, 1_750),
}


def compare(
    version: str, program: Path, seed: int, parts: Collection[str] = PARTS, scale: float = 1
) -> LibraryCampaign:
    with servers.started(version, program) as sides:
        campaign = LibraryCampaign(*sides)
        for name in parts:
            run, size = PARTS[name]
            run(campaign, seed, round(size * scale))
    return campaign


def main() -> None:
    parser = argparse.ArgumentParser("python -m tests.judges.libraries", description=__doc__)
    parser.add_argument("version", choices=servers.VERSIONS)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000), help="by default, a new one")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS, help="send only these cases")
    parser.add_argument("--scale", type=float, default=1, help="the factor for the number of cases")
    parser.add_argument("--classes", default=VERDICT + RESULT, help="the classes of differences to print")
    parser.add_argument("--program", type=Path, help="use this build of `verdicts`, such as that of another version")
    parser.add_argument("--log", type=Path, help="write each case that differs to this file, as a line of JSON")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        program = args.program or servers.build(args.version, Path(directory))
        campaign = compare(args.version, program, args.seed, args.parts, args.scale)
    if args.log:
        args.log.write_text("".join(f"{json.dumps(record)}\n" for record in campaign.records))
    print(describe(campaign, args.classes), campaign.table(), f"seed {args.seed}: {campaign.summary()}", sep="\n")


if __name__ == "__main__":
    main()
