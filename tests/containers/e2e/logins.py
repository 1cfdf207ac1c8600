"""The shell of a user whose clusters are native, rootless or in Docker."""

import contextlib
from collections.abc import Iterator

from tests.support.docker_desktop import laptop_with_docker_desktop
from tests.support.ordinary_user import user_session
from tests.support.real_tier import need_real
from tests.support.terminal import Machine, Terminal


@contextlib.contextmanager
def login_for(kind: str) -> Iterator[Terminal]:
    need_real()
    with contextlib.ExitStack() as stack:
        if kind == "rootless":
            yield stack.enter_context(user_session()).terminal
        elif kind == "docker":
            laptop = stack.enter_context(laptop_with_docker_desktop())
            yield Terminal(laptop, laptop.home)
        else:
            machine = Machine(real=True)
            stack.callback(machine.forget)
            machine.data_dir.chmod(0o755)  # the control plane runs as another user
            home = machine.data_dir / "root"  # beside the data directory `kubus`, Python would import that
            home.mkdir()
            terminal = Terminal(machine, home)
            terminal.type(f"export HOME={home}")
            yield terminal
