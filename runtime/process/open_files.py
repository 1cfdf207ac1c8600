"""Raises the soft limit on open files, which a shell sets to 1,024 on Linux and to 256 on macOS."""

import resource

SERVER_OPEN_FILES = 65_536  # enough for the connection limits of every server
CONTAINER_OPEN_FILES = 1_048_576  # as in the systemd unit; containerd 2 passes its own limit on to the containers


def raise_open_files_limit(wanted: int = SERVER_OPEN_FILES) -> None:
    """Raise the soft limit as far towards `wanted` as the system allows, as Go programs do at startup."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    while soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            return
        except ValueError:  # macOS reports no hard limit, but grants at most kern.maxfilesperproc
            wanted //= 2
