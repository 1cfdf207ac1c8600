"""With this directory on PYTHONPATH, Kubus sees the platform "darwin" and none of the Linux-only calls below.

The standard library and the dependencies were built for Linux, so they still see Linux.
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
    "pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity setresgid setresuid setxattr splice waitid",
    resource: "RUSAGE_THREAD prlimit",
    select: "EPOLLRDHUP POLLRDHUP epoll",
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo",
    socket: "AF_NETLINK MSG_MORE SO_BINDTODEVICE SO_PEERCRED TCP_CORK TCP_INFO TCP_KEEPIDLE TCP_USER_TIMEOUT",
    time: "CLOCK_BOOTTIME pthread_getcpuclockid",
}
LINUX_ONLY_SYMBOLS = {"inotify_init1", "malloc_trim", "prctl", "setns", "syncfs", "umount2", "unshare"}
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


os.stat = stat
for capable_functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
    capable_functions.add(stat)
del sys.platform
sys.__getattr__ = get_platform
for linux_module, linux_names in LINUX_ONLY_NAMES.items():
    hide(linux_module, linux_names.split())
sys.addaudithook(refuse_linux_interfaces)
