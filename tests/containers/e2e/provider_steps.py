"""Steps that several tests of the Docker provider take on a `Laptop`."""

import json
import lzma

from tests import releases
from tests.support.docker_desktop import Laptop
from tests.support.polling import eventually

WAIT_S = 120.0
# Kills its caller before each call that it has not seen yet, and the next time after that call.
KILLING_DOCKER = """#!/bin/sh
export PATH=${PATH#*:}
call=killer/$(echo "$*" | cksum | cut -d' ' -f1)
if mkdir $call.before 2>/dev/null; then kill -KILL $PPID; exit 1; fi
docker "$@"; status=$?
if mkdir $call.after 2>/dev/null; then kill -KILL $PPID; fi
exit $status
"""


def container_of(node: str) -> str:
    return f"$(docker ps --all --format {{{{.Names}}}} --filter label=dev.kubus.machine={node} | grep -v 00000000)"


def prints(laptop: Laptop, line: str, expected: str) -> None:
    def check() -> bool:
        assert laptop.type(line).split() == expected.split()
        return True

    eventually(check, f"{line} prints {expected}", WAIT_S, interval_s=0.5)


def has_canaries(laptop: Laptop, node: str) -> None:
    prints(laptop, f"kubectl exec deployment/canaries-{node} -- sh -c 'cat /canaries/*/canary'", "claimed inline local")


def has_provisioned_data(laptop: Laptop) -> None:
    prints(laptop, "kubectl exec db -- sh -c 'cat /data/canary; echo $PASSWORD'", "provisioned correct horse")
    assert "built:1" in laptop.type("kubus image list")


def start_reader(laptop: Laptop, host_path: str, name: str = "reader", command: str = "httpd -f") -> None:
    mount = {"name": name, "volumeMounts": [{"name": "seed", "mountPath": "/seed"}]}
    spec = {"containers": [mount], "volumes": [{"name": "seed", "hostPath": {"path": host_path}}]}
    overrides = f"--override-type=strategic --overrides='{json.dumps({'spec': spec})}'"
    laptop.type(f"kubectl run {name} --image=kubus.local/toolbox {overrides} -- {command}")


def restore_snapshot_of(laptop: Laptop, version: str) -> str:
    fixture = laptop.home / f"earlier/{releases.COMMITS[version]}-docker.snapshot.xz"
    (laptop.home / "fixture.snapshot").write_bytes(lzma.decompress(fixture.read_bytes()))
    return laptop.type("kubus snapshot restore fixture.snapshot")


def up_with_a_kill_at_every_step(laptop: Laptop, up: str = "kubus up --detach") -> str:
    """Return the output of all attempts, with the line `again` after each that was killed."""
    laptop.type("kubus node image; rm -rf killer; mkdir killer")
    laptop.write("killer/docker", KILLING_DOCKER)
    return laptop.type(f"chmod +x killer/docker; until PATH=$PWD/killer:$PATH {up}; do test $? = 137; echo again; done")
