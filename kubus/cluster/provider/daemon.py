"""Decides whether the daemon of the current Docker context can run nodes, for `kubus up` and `kubus doctor`.

Only a new cluster is refused. An existing one can always be stopped and purged.
"""

import os
import re
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kubus.cluster.provider import docker, host_checks
from kubus.cluster.provider.docker import Problem, ProviderError

MIN_DOCKER = (20, 10)  # the first release with `--cgroupns`
MIN_KERNEL = (4, 6)  # the first release with cgroup namespaces
MIN_MEMORY_BYTES = 1024**3  # two containers with a few Pods
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}  # for which all dependencies have wheels, with Docker's names
PLATFORM_VARIABLE = "DOCKER_DEFAULT_PLATFORM"
OTHER_DAEMON = "select another daemon with `docker context use`"
PODMAN = Problem("`docker` leads to Podman, which cannot run the nodes", f"install Docker, or {OTHER_DAEMON}")


def find_problems() -> list[Problem]:
    try:
        docker.command()
    except ProviderError:
        return [Problem("the `docker` command is not installed", docker.INSTALL_ADVICE)]
    try:
        with ThreadPoolExecutor(1) as thread:
            engines = thread.submit(docker.server_components)
            # Podman's own `docker` command prints another document. Its socket imitates Docker's.
            if "host" in docker.info() or "Podman Engine" in engines.result():
                return [PODMAN]
    except ProviderError as error:
        return [Problem(str(error), "start Docker, and check that `docker info` works without sudo")]
    return [*evaluate(docker.info(), os.environ), *host_checks.of_daemon_machine(docker.info())]


def require_usable() -> list[Problem]:
    """Return the problems in spite of which nodes can run. Raises ProviderError for any other."""
    problems = find_problems()
    if fatal := next((problem for problem in problems if problem.is_fatal), None):
        raise ProviderError(str(fatal))
    return problems


def evaluate(info: Mapping[str, Any], variables: Mapping[str, str]) -> Iterator[Problem]:
    """Yield the problems in the output of `docker info`. What a daemon does not report is not held against it."""
    if info.get("OSType") != "linux":
        yield Problem("the Docker daemon does not run Linux containers", "switch Docker Desktop to Linux containers")
        return
    if _is_older(version := info.get("ServerVersion", ""), MIN_DOCKER):
        yield Problem(f"Docker {version} is too old", "install Docker {}.{} or newer".format(*MIN_DOCKER))
    if _is_older(kernel := info.get("KernelVersion", ""), MIN_KERNEL):
        yield Problem(f"Docker's kernel, Linux {kernel}, has no cgroup namespaces", "upgrade the operating system")
    if "microsoft" in kernel.lower() and info.get("CgroupVersion") == "1":
        remedy = "if Pods fail, add cgroup_no_v1=all to kernelCommandLine in .wslconfig, and run `wsl --shutdown`"
        yield Problem("WSL2 with cgroup v1 can refuse the processes of nested containers", remedy, is_fatal=False)
    yield from _evaluate_isolation(info)
    architecture, platform = architecture_of(info), variables.get(PLATFORM_VARIABLE)
    if architecture and platform and {architecture, info["Architecture"]}.isdisjoint(platform.split("/")):
        yield Problem(f"{PLATFORM_VARIABLE} is {platform}, but a node cannot be emulated on {architecture}", "unset it")
    if architecture and architecture not in ARCHITECTURES.values():
        remedy = "set KUBUS_NODE_BASE_IMAGE to an image with compilers for C++ and Rust"
        yield Problem(f"the node image's Python packages may have no wheels for {architecture}", remedy, is_fatal=False)
    if 0 < (memory := info.get("MemTotal", 0)) < MIN_MEMORY_BYTES:
        remedy = "give its virtual machine at least 2 GiB"
        yield Problem(f"Docker has only {memory // 1024**2} MiB of memory", remedy, is_fatal=False)


def _evaluate_isolation(info: Mapping[str, Any]) -> Iterator[Problem]:
    options = {field for option in info.get("SecurityOptions") or () for field in option.split(",")}
    # Without a driver, Docker reports limits that it cannot enforce.
    has_limits = info.get("CgroupDriver") != "none" and all(
        info.get(limit, True) for limit in ("MemoryLimit", "PidsLimit", "CPUShares")
    )
    if "name=userns" in options:
        remedy = f"remove userns-remap from daemon.json, or {OTHER_DAEMON}"
        yield Problem("Docker remaps user IDs, which rules out privileged containers", remedy)
    elif "name=rootless" in options:
        remedy = "use the provider native, which needs no root either"
        if has_limits and info.get("CgroupVersion") == "2":
            yield Problem("nodes in a rootless Docker daemon are untested", f"if they fail, {remedy}", is_fatal=False)
        else:
            yield Problem("this rootless Docker daemon has no delegated controllers of cgroup v2", remedy)
    elif not has_limits:
        remedy = "enable the cpu, memory and pids controllers on the kernel command line"
        yield Problem("Docker's kernel cannot enforce all resource limits", remedy, is_fatal=False)


def architecture_of(info: Mapping[str, Any]) -> str:
    """Return the daemon's architecture as images name it, or "" if it is unknown."""
    machine: str = info.get("Architecture", "")
    return ARCHITECTURES.get(machine, machine)


def _is_older(version: str, minimum: tuple[int, int]) -> bool:
    numbers = re.match(r"(\d+)\.(\d+)", version)
    return numbers is not None and (int(numbers[1]), int(numbers[2])) < minimum
