"""Secrets of a build: a RUN has them, and nothing that stays."""

import os

import pytest

from kubus.images.build_secrets import MAX_SECRET_BYTES, read_secrets
from kubus.images.cache import LayerCache
from kubus.images.errors import BuildError
from tests.actors.kubelet.containerd.built import DEBIAN, Built, changed, folder_of

SECRET = b"pass-the-word"
OWN = f"uid={os.getuid()},gid={os.getgid()}"  # tests need not be root
DOCKERFILE = f"""
    FROM debian
    ARG ID=a
    RUN --mount=type=secret,id=$ID,{OWN} --mount=type=secret,id=a,env=WORD \\
        --mount=type=secret,target=/k/b,mode=440,{OWN} use
    RUN --mount=type=secret,id=none use
"""


def test_a_run_has_its_secrets_and_nothing_that_stays_does(tmp_path):
    folder = folder_of(tmp_path / "folder", DOCKERFILE)
    cache = LayerCache(tmp_path / "kept")
    built = Built(folder, DEBIAN, changes=changed(), cache=cache, secrets={"a": SECRET, "b": SECRET + b"\xff"})
    files = {"/run/secrets/a": (SECRET, 0o400), "/k/b": (SECRET + b"\xff", 0o440)}
    assert built.handed == [(files, {"WORD": SECRET.decode()}), ({}, {})]
    assert not [path for path in tmp_path.rglob("*") if path.is_file() and SECRET in path.read_bytes()]
    assert SECRET not in b"".join(built.blobs.values()) + built.output
    again = Built(folder, DEBIAN, changes=changed(), cache=cache, secrets={"a": b"another"})
    assert again.ran == [] and again.digest == built.digest


@pytest.mark.parametrize(
    ("how", "secret", "expected"),
    [
        ("id=b,required=true", SECRET, "Dockerfile:2: secret b: not found; pass it with --secret"),
        ("id=a,env=A", b"\xff", "Dockerfile:2: secret a is not text, so it cannot be an environment variable"),
        ("id=a,env=A", b"a\0b", "Dockerfile:2: secret a is not text, so it cannot be an environment variable"),
        ("id=a,mode=rw", SECRET, "Dockerfile:2: --mount: invalid value for mode: rw"),
    ],
)
def test_a_run_without_the_secret_that_it_needs(tmp_path, how, secret, expected):
    folder = folder_of(tmp_path, f"FROM debian\nRUN --mount=type=secret,{how},{OWN} use\n")
    with pytest.raises(BuildError, match=expected):
        Built(folder, DEBIAN, changes=changed(), secrets={"a": secret})


def test_where_secrets_are_taken_from(tmp_path, monkeypatch):
    (tmp_path / "a,b").write_bytes(b"file")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("WORD", "variable")
    words = ["id=a,env=WORD", 'id=b,"src=a,b"', "id=WORD", "type=env,id=d,source=WORD", '"id=a,b"']
    assert read_secrets(words) == {
        "a": b"variable",
        "b": b"file",
        "WORD": b"variable",
        "d": b"variable",
        "a,b": b"file",
    }


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("src=a", "an id is required"),
        ("id=a,of=b", "unexpected key 'of'"),
        ("id=a,type=ssh", "the type must be file or env"),
        ("id=a", "No such file or directory"),
        ("id=a,env=NONE", "environment variable NONE is not set"),
        ("id=large", f"the secret is larger than {MAX_SECRET_BYTES} bytes"),
    ],
)
def test_a_secret_that_cannot_be_taken(tmp_path, monkeypatch, word, expected):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "large").write_bytes(bytes(MAX_SECRET_BYTES + 1))
    with pytest.raises(BuildError, match=f"--secret {word}: {expected}"):
        read_secrets([word])
