"""With this directory on PYTHONPATH, Kubus sees the platform "darwin" and none of the Linux-only calls below.

The standard library and the dependencies were built for Linux, so they still see Linux.

macOS' limits apply too: a shell's 256 open files, a hard limit that is not granted, and socket paths of 103 bytes.
A child that Kubus has forked aborts if it opens a socket or finishes its work without exec.

As on macOS, `os.waitid` also reports stopped children.
"""

import errno
import os
import resource
import select
import signal
import socket
import sys
import time

LINUX_ONLY_NAMES = {
    os: "O_PATH O_TMPFILE O_NOATIME copy_file_range eventfd fdatasync getresuid getxattr listxattr memfd_create "
    "pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity setresgid setresuid setxattr splice",
    resource: "RUSAGE_THREAD prlimit",
    select: "EPOLLRDHUP POLLRDHUP epoll",
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo",
    socket: "AF_NETLINK MSG_MORE SO_BINDTODEVICE SO_PEERCRED TCP_CORK TCP_INFO TCP_KEEPIDLE TCP_USER_TIMEOUT",
    time: "CLOCK_BOOTTIME pthread_getcpuclockid",
}
LINUX_ONLY_SYMBOLS = {"inotify_init1", "malloc_trim", "prctl", "setns", "syncfs", "umount2", "unshare"}
SHELL_OPEN_FILES, MAX_OPEN_FILES, MAX_SOCKET_PATH_BYTES = 256, 10_240, 103
WRAPPERS = {__name__, "ctypes", "genericpath", "glob", "os", "pathlib"}


def is_called_by_kubus():
    frame = sys._getframe(1)
    while (package := frame.f_globals.get("__name__", "").partition(".")[0]) in WRAPPERS and frame.f_back:
        frame = frame.f_back
    return package == "kubus"


def get_platform(name):
    if name != "platform":
        raise AttributeError(f"module 'sys' has no attribute {name!r}")
    return "darwin" if is_called_by_kubus() else "linux"


def hide(module, names):
    hidden = {name: vars(module).pop(name) for name in names if name in vars(module)}

    def get_attribute(name):
        if name not in hidden or is_called_by_kubus():
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        return hidden[name]

    module.__getattr__ = get_attribute


def refuse_linux_interfaces(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        if f"{arguments[0]}/".startswith(("/proc/", "/sys/")) and is_called_by_kubus():
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] in LINUX_ONLY_SYMBOLS and is_called_by_kubus():
        raise AttributeError(f"{arguments[1]}: symbol not found")


def stat(path, *, linux_stat=os.stat, **options):
    refuse_linux_interfaces("open", (path,))  # stat raises no audit event
    return linux_stat(path, **options)


def enforce_limits(event, arguments):
    if event in ("socket.bind", "socket.connect") and isinstance(path := arguments[1], str | bytes):
        if len(os.fsencode(path)) > MAX_SOCKET_PATH_BYTES:
            raise OSError("AF_UNIX path too long")
    elif event == "import" and arguments[0] == "setproctitle":
        raise ImportError("setproctitle makes later forks unsafe on macOS")


def fork(linux_fork=os.fork):
    if (pid := linux_fork()) == 0 and is_called_by_kubus():
        sys.addaudithook(lambda event, _: event.startswith("socket.") and abort_child())
        os._exit = abort_child
    return pid


def abort_child(status=0, linux_exit=os._exit):
    if not status:
        os.write(2, b"imitated macOS: this process has forked without exec\n")
    linux_exit(status or 128 + signal.SIGABRT)


def waitid(kind, number, options, linux_waitid=os.waitid):
    return linux_waitid(kind, number, options | os.WSTOPPED)


def getrlimit(kind, linux_getrlimit=resource.getrlimit):
    soft, hard = linux_getrlimit(kind)
    return soft, resource.RLIM_INFINITY if kind == resource.RLIMIT_NOFILE else hard


def setrlimit(kind, limits, linux_getrlimit=resource.getrlimit, linux_setrlimit=resource.setrlimit):
    if kind == resource.RLIMIT_NOFILE:
        if not 0 <= limits[0] <= MAX_OPEN_FILES:
            raise ValueError("current limit exceeds maximum limit")
        limits = (limits[0], linux_getrlimit(kind)[1])
    linux_setrlimit(kind, limits)


setrlimit(resource.RLIMIT_NOFILE, (SHELL_OPEN_FILES, resource.RLIM_INFINITY))
os.stat, os.fork, resource.getrlimit, resource.setrlimit = stat, fork, getrlimit, setrlimit
for capable_functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
    capable_functions.add(stat)
del sys.platform
sys.__getattr__ = get_platform
for linux_module, linux_names in LINUX_ONLY_NAMES.items():
    hide(linux_module, linux_names.split())
os.process_cpu_count = os.cpu_count  # as on macOS; the Linux version calls sched_getaffinity
os.waitid = waitid
sys.addaudithook(refuse_linux_interfaces)
sys.addaudithook(enforce_limits)
