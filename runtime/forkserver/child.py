"""The setup of a forked child process before it runs an actor or executes an external command.

The child resets what it inherited from the fork server: file descriptors, signal handlers, the disabled garbage
collector, the random state and the process title.

The child must not outlive the supervisor. When the supervisor dies, the fork server exits and Linux kills its children.
On other systems, or if the fork server hangs, the actor exits when a pipe that only the supervisor holds open (the
lifeline) closes.
"""

import importlib
import os
import random
import signal
import sys
import traceback
from typing import NoReturn

from kubus.runtime.forkserver.drop_privileges import drop_privileges, restore_actor_directory
from kubus.runtime.forkserver.messages import StartActor, StartCommand
from kubus.runtime.linux import libc
from kubus.runtime.process import forking, python_gc
from kubus.runtime.process.exits import EXIT_CRASHED
from kubus.runtime.process.open_files import CONTAINER_OPEN_FILES, raise_open_files_limit
from kubus.runtime.system import network_namespace
from kubus.runtime.system.node_init import OpenNamespaces, drop_missing_directories

EXIT_NO_EXEC = 127  # the shell's exit code for a command that cannot be executed
LOG_MODE = 0o600


def run_child(message: StartActor | StartCommand, parent: int, lifeline: int, node: OpenNamespaces | None) -> NoReturn:
    """Run the requested actor or command in this newly forked process. Never returns."""
    code = EXIT_CRASHED
    try:
        os.setsid()
        _reset_signals()
        _redirect_stdio(message.log_path)
        if message.network_namespace:
            network_namespace.enter_namespace(message.network_namespace)
        if node is not None:
            node.enter()
            node.close()
            drop_missing_directories(message.env if isinstance(message, StartCommand) else os.environ)
        if isinstance(message, StartActor) and (restraint := message.restraint) is not None:
            restore_actor_directory(message, restraint.user)
            if restraint.prepare:
                module, _, name = restraint.prepare.partition(":")
                getattr(importlib.import_module(module), name)(message.setup, restraint.user)
            if restraint.user_modules:
                from kubus.runtime.sandbox.child_setup import drop_privileges_keeping_user_modules

                message = drop_privileges_keeping_user_modules(message, restraint)
            else:
                drop_privileges(restraint)
        if sys.platform == "linux":
            set_parent_death_signal(parent)  # last, because changing the user clears the parent-death signal
        if isinstance(message, StartActor):
            code = forking.continue_child(f"kubus: {message.name}", [lifeline], _run_actor, message, parent, lifeline)
        else:
            code = _exec_command(message)
    except BaseException:  # noqa: BLE001 - no exception may return into the fork server's code
        traceback.print_exc()
    finally:
        _flush_stdio()
        os._exit(code)


def _reset_signals() -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])


def _redirect_stdio(log_path: str) -> None:
    """Redirect stdin from /dev/null and output to the log. Append mode keeps concurrent writes intact."""
    nothing = os.open(os.devnull, os.O_RDONLY)
    out = os.open(log_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, LOG_MODE)
    os.dup2(nothing, 0)
    os.dup2(out, 1)
    os.dup2(out, 2)
    os.close(nothing)
    os.close(out)


def _run_actor(message: StartActor, parent: int, lifeline: int) -> int:
    python_gc.enable_adaptive_gc()
    raise_open_files_limit()
    random.seed()
    forking.set_title(f"kubus: {message.name}")
    # Imported here so that the fork server keeps working if these modules fail to import.
    import msgspec

    from kubus.runtime.actor import Setup, run

    setup = msgspec.convert(message.setup, Setup, dec_hook=lambda kind, value: kind(value))  # Path(str)
    if message.sandbox is not None:
        from kubus.runtime.sandbox.child_setup import enter_sandbox

        setup = enter_sandbox(setup, message.sandbox)
        set_parent_death_signal(parent)  # again, because the user has changed
    return run(message.target, setup, lifeline)


def _exec_command(message: StartCommand) -> int:
    os.chdir(message.cwd)
    raise_open_files_limit(CONTAINER_OPEN_FILES)
    try:
        os.execvpe(message.argv[0], message.argv, message.env)
    except OSError as error:
        os.write(2, f"cannot execute {message.argv[0]}: {error.strerror}\n".encode())
        return EXIT_NO_EXEC


def set_parent_death_signal(parent: int) -> None:
    """Have the kernel send SIGKILL when the fork server dies. Raises ProcessLookupError if it already has."""
    libc.kill_on_parent_death()
    if os.getppid() != parent:
        raise ProcessLookupError("the fork server has exited")


def _flush_stdio() -> None:
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except OSError:
            continue  # the disk is full, so the error cannot be logged
