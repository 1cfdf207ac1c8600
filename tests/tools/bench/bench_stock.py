"""What the config `stock` costs beside the default: python -m tests.tools.bench.bench_stock

The two take turns on real nodes, which need root. The run fails if the median ratio of the time to start, or of the
memory at rest, exceeds the limit. The CPU usage at rest is only reported.
"""

import statistics
import sys
import time

from tests.support.cluster import Cluster
from tests.support.pages import ROOT
from tests.tools.bench.bench_cluster import at_rest
from tests.tools.bench.figures import sized

PAIRS, RESTING_PAIRS = sized((11, 2), smoke=(1, 1))
MAX_RATIO = 1.2
LIMITED, REPORTED = ("ready_s", "idle_mb"), ("idle_percent",)


def measure(config: str, *, rests: bool) -> dict[str, float]:
    cluster = Cluster(real=True, config=(ROOT / f"configs/{config}.yaml").read_text())
    try:
        begin_s = time.perf_counter()
        cluster.up("--real-nodes")
        return {"ready_s": time.perf_counter() - begin_s, **dict(at_rest(cluster) if rests else ())}
    finally:
        cluster.purge()
        cluster.forget()


def main() -> None:
    measure("stock", rests=False)  # fills the caches
    orders = (("stock", "single"), ("single", "stock"))
    pairs = [{name: measure(name, rests=turn < RESTING_PAIRS) for name in orders[turn % 2]} for turn in range(PAIRS)]
    exceeded = []
    for figure in (*LIMITED, *REPORTED):
        values = [(pair["stock"][figure], pair["single"][figure]) for pair in pairs if figure in pair["stock"]]
        stock, single = map(statistics.median, zip(*values, strict=True))
        line = f"{figure}: stock {stock:.2f}, single {single:.2f}"
        if figure in LIMITED:
            ratio = statistics.median(first / second for first, second in values)
            line += f", ratio {ratio:.2f}"
            exceeded += [figure] if ratio > MAX_RATIO else []
        print(line)
    if exceeded:
        sys.exit(f"the ratio of {' and '.join(exceeded)} exceeds {MAX_RATIO}")


if __name__ == "__main__":
    main()
