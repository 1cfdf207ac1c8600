"""Pods that each hold a file lock on a volume, so that the kernel itself detects a container that runs twice."""

import contextlib
import re
import shutil
import subprocess
from pathlib import Path

import psutil

from tests.judges.conformance.pods import Space, container, has_ended, is_ready, pod, status_of, with_volumes
from tests.support.polling import eventually

LIMIT_S = 150.0  # longer than the timeout of a call to the runtime
SPECS = {
    "restarted": {"restartPolicy": "Always"},
    "replaced": {"restartPolicy": "Never"},
    "shared-pids": {"restartPolicy": "Always", "shareProcessNamespace": True},
    "host-network": {"restartPolicy": "OnFailure", "hostNetwork": True},
}
OVERLAP = 75  # the exit status of flock if the lock is taken
# `sleep` inherits the lock, so it is held until the container's last process is gone.
SCRIPT = f"""trap 'exit 1' TERM; cd /volume; exec 9>>$1.lock
./ld-* --library-path . ./flock --nonblock --conflict-exit-code {OVERLAP} 9; echo $1 $? >>starts
/bin/sleep 1000000 & wait"""


class LockHolders:
    def __init__(self, space: Space, volume: Path):
        self.space, self._volume = space, volume
        flock = shutil.which("flock")  # the toolbox image lacks it
        for path in (flock, *re.findall(r"/\S+", subprocess.check_output(["ldd", flock], text=True))):
            shutil.copy(path, volume)
        (volume / "starts").touch()
        for path in (volume, volume / "starts"):
            path.chmod(0o777)

    def replace_ended_pods(self) -> list[str]:
        """Create a successor as soon as a Pod has ended or is gone, as a controller does. Return the ready Pods."""
        pods = {each["metadata"]["name"]: each for each in self.space.list("pods")}
        for name, spec in SPECS.items():
            if name not in pods:
                holder = container(["sh", "-c", SCRIPT, str(self._volume), name])
                holder, volumes = with_volumes(holder, {"/volume": {"hostPath": {"path": str(self._volume)}}})
                self.space.start(pod(holder, name=name, labels={"name": name}, volumes=volumes, nodeName="w1", **spec))
            elif has_ended(pods[name]):
                self.delete(name)
        return [name for name, each in pods.items() if is_ready(each) and "deletionTimestamp" not in each["metadata"]]

    def delete(self, name: str) -> None:
        self.space.delete_all("pods", f"name={name}")

    def container_id(self, name: str) -> str:
        return status_of(self.space.get("pods", name))["containerID"].rpartition("/")[2]

    def running(self) -> dict[str, psutil.Process]:
        """Return the main process of each ready Pod that has taken its lock and still has its shim."""
        ready, processes = self.replace_ended_pods(), {}
        for process in psutil.process_iter(["cmdline"]):
            words = process.info["cmdline"] or []
            if words[-2:-1] != [str(self._volume)] or words[-1] not in ready:
                continue
            with contextlib.suppress(psutil.NoSuchProcess):
                has_shim = "shim" in psutil.Process(process.ppid()).name()
                if has_shim and any(child.name() == "sleep" for child in process.children()):
                    processes[words[-1]] = process
        return processes

    def wait_until_running(self, count: int = len(SPECS)) -> dict[str, psutil.Process]:
        try:
            return eventually(
                lambda: len(now := self.running()) >= count and now, "the Pods run", LIMIT_S, interval_s=0.2
            )
        except AssertionError as error:
            for each in self.space.list("pods"):
                if (name := each["metadata"]["name"]) not in self.running():
                    error.add_note(f"{name}: {each['status'].get('containerStatuses')}")
            raise
        finally:
            self.checked_starts()

    def checked_starts(self) -> list[str]:
        """Return the Pod's name for each container that got its lock. Fail if one found the lock taken."""
        starts = [line.split() for line in (self._volume / "starts").read_text().splitlines()]
        assert [name for name, status in starts if int(status) == OVERLAP] == [], "a container ran twice"
        return [name for name, status in starts if status == "0"]
