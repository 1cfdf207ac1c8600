"""The end of `processes` that runs in a container. It imports little, because each chaos run starts it."""

import json
import sys
from collections.abc import Callable

from kubus.runtime.supervisor import process

FUNCTIONS: dict[str, Callable[..., int]] = {
    "start_time": process.start_time,
    "is_stopped": process.is_stopped,
    "kill": process.kill,
}


def main() -> None:
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        sys.stdout.write(json.dumps(FUNCTIONS[name](*arguments)) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
