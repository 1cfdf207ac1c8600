"""`kubus up` with the actors of `tiny_actors`, so that the command line can be tested without the roles."""

import functools
import os

from kubus.cli.main import main
from kubus.cluster import compose
from kubus.runtime.supervisor import core
from kubus.runtime.supervisor.spec import RestartPolicy

compose.ACTOR_CLASS_BY_ROLE.update(
    {
        "state": "tiny_actors:TinyState",
        "apiserver": "tiny_actors:TinyApi",
        "scheduler": "tiny_actors:TinyLeader",
        "controller-manager": "tiny_actors:TinyLeader",
        "kubelet": "tiny_actors:TinyLeader",
        "proxy": "tiny_actors:TinyLeader",
    }
)

if os.environ.get("TINY_BROKEN"):
    compose.ACTOR_CLASS_BY_ROLE[os.environ["TINY_BROKEN"]] = "tiny_actors:TinyBroken"
    core.RestartPolicy = functools.partial(RestartPolicy, intensity=3)

if __name__ == "__main__":
    main()
