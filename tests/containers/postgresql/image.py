"""The build context of an image with PostgreSQL and Patroni.

There may be no registry, so the image consists of this machine's PostgreSQL and Python with their shared libraries, at
the same paths, and of Patroni from PyPI.
"""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path

import pytest

# Patroni and what its daemon imports. Its other dependencies, for patronictl and Consul, would double the files.
PACKAGES = (
    "patroni==4.1.6",
    "psutil==7.2.2",
    "psycopg==3.3.11",
    "psycopg-binary==3.3.11",
    "python-dateutil==4.0.0",
    "PyYAML==6.0.5",
    "typing-extensions==4.16.0",
    "urllib3==2.8.1",
)
PROGRAMS = (
    "postgres",
    "initdb",
    "pg_ctl",
    "pg_basebackup",
    "pg_controldata",
    "pg_isready",
    "pg_rewind",
    "pg_waldump",
    "psql",
)
UNUSED = shutil.ignore_patterns(
    "llvmjit*", "bitcode", "pgxs", "man", "test", "idlelib", "ensurepip", "site-packages", "config-3.*", "_tkinter*",
    "*.opt-?.pyc", "distutils", "lib2to3", "pydoc_data", "tkinter", "turtle*", "unittest", "_test*", "_dbm*",
    "_sqlite3*", "_codecs_*", "cp[0-9]*", "iso[0-9]*", "mac_*", "utf8_and_*", "*--*--*.sql",
)  # fmt: skip
LIMIT_S = 300.0

DOCKERFILE = """
FROM kubus.local/toolbox:latest
COPY root /
COPY patroni /opt/patroni
RUN echo postgres:x:999:999::/home/postgres:/bin/sh >>/etc/passwd && echo postgres:x:999: >>/etc/group \\
 && mkdir -p /home/postgres && chown 999:999 /home/postgres
ENV PATH={programs}:/usr/bin:/bin PYTHONPATH=/opt/patroni
USER 999
# fsGroup makes the volume group-writable for each new Pod, so PostgreSQL images restore the mode when they start.
# With Python 3.14, `-m patroni` fails as process 1, because its child cannot import the main module.
CMD test ! -d /data/postgresql || chmod 0700 /data/postgresql; \\
    exec {python} /opt/patroni/bin/patroni /config/patroni.yaml
"""


def find_postgresql() -> Path:
    """Return the directory of PostgreSQL's programs. Without them the test is skipped, and fails in CI."""
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    found = shutil.which("postgres") or (debian[-1] if debian else "")
    if not found:
        (pytest.fail if os.environ.get("CI") else pytest.skip)("install PostgreSQL from Debian or conda-forge")
    return Path(found).resolve().parent


def create_context(directory: Path, programs: Path) -> None:
    root, python = directory / "root", Path(sys.executable).resolve()
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--target", str(directory / "patroni"), *PACKAGES]
    # Whatever pip's settings are: the container's user cannot write bytecode, and would compile Patroni at each start.
    done = subprocess.run([*install, "--no-deps", "--compile"], capture_output=True, text=True, timeout=LIMIT_S)
    assert done.returncode == 0, done.stderr
    options = subprocess.run([programs / "pg_config", "--pkglibdir", "--sharedir"], capture_output=True, text=True)
    trees = [*map(Path, options.stdout.split()), Path(sysconfig.get_path("stdlib")).resolve()]
    for tree in trees:
        shutil.copytree(tree, root / tree.relative_to("/"), ignore=UNUSED, ignore_dangling_symlinks=True)
    executables = [python, *(programs / name for name in PROGRAMS)]
    modules = [Path("/", path.relative_to(root)) for path in root.rglob("*.so")]
    wheels = list((directory / "patroni").rglob("*.so"))
    libraries = {each for each in _libraries([*executables, *modules, *wheels]) if directory not in each.parents}
    # The loader finds libraries outside its default directories through its cache.
    for file in {*executables, *libraries, *Path("/etc").glob("ld.so.cache")}:
        target = root / os.path.normpath(file).lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, target)
    (directory / "Dockerfile").write_text(DOCKERFILE.format(programs=programs, python=python))


def _libraries(files: Iterable[Path]) -> set[Path]:
    listed = subprocess.run(["ldd", *files], capture_output=True, text=True, timeout=LIMIT_S).stdout
    return set(map(Path, re.findall(r"(/\S+) \(0x", listed)))
