"""The files of a built image: modification times, hard links, modes, ignore files and wildcards."""

import os
import subprocess
import tarfile
import time

import pytest

from kubus.images.cache import LayerCache
from kubus.images.permissions import parse_mode
from tests.actors.kubelet.containerd.built import DEBIAN, Built, changed, folder_of, image_with_layer, refused, tar_with

COPY_ALL = "FROM scratch\nCOPY . /\n"
CAPABILITY = "SCHILY.xattr.security.capability"


def date(directory, **times: float) -> None:
    for name, seconds in times.items():
        os.utime(directory / name.replace("__", "/"), (seconds, seconds), follow_symlinks=False)


def mtimes(built: Built) -> dict[str, float]:
    return {name: member.mtime for name, member in built.files.items()}


def hard_links(built: Built) -> dict[str, str]:
    return {name: member.linkname for name, member in built.files.items() if member.islnk()}


def test_copied_files_keep_their_modification_times(tmp_path):
    dockerfile = "FROM scratch AS a\nCOPY src /new/src\nADD a.tar /new/\nFROM scratch\nCOPY --from=a / /\nWORKDIR /w\n"
    context = folder_of(tmp_path, dockerfile, src__main="1")
    (context / "src/link").symlink_to("main")
    (context / "a.tar").write_bytes(tar_with({"name": "packed", "mtime": 400}))
    date(context, src__main=1_700_000_000.25, src__link=200, src=300, Dockerfile=500)
    expected = {"new/src/main": 1_700_000_000.25, "new/src/link": 200, "new/src": 300, "new/packed": 400}
    assert mtimes(Built(context)) == expected | {"new": 500, "w": 500}


def test_existing_destination_shows_that_a_source_was_removed(tmp_path):
    context = folder_of(tmp_path, "FROM debian\nCOPY --chown=1 --chmod=700 src /tmp\n", src__a="1")
    date(context, src=300)
    directory = Built(context, DEBIAN).files["tmp"]
    assert (directory.mtime, directory.mode, directory.uid) == (300, 0o1777, 0)


def test_here_document_is_never_older_than_its_content(tmp_path):
    context = folder_of(tmp_path, "FROM scratch\nARG A\nCOPY <<fixed <<variable /\n1\nfixed\n$A\nvariable\n")
    date(context, Dockerfile=500)
    started = int(time.time())
    times = mtimes(Built(context))
    assert times["fixed"] == 500 and times["variable"] >= started


def test_source_date_epoch_applies_only_to_the_finished_image(tmp_path):
    dockerfile = "ARG SOURCE_DATE_EPOCH=1000\nFROM debian\nRUN --mount=source=new,target=/m true\nCOPY old new /\n"
    context = folder_of(tmp_path / "context", dockerfile, old="1", new="2")
    date(context, old=500, new=2000.5)
    built = Built(context, DEBIAN, changes=changed(("made", tarfile.REGTYPE, 1)))
    assert built.mounted_times == [2000.5]
    assert mtimes(built) == {"new": 1000, "old": 500}
    assert built.config["created"] == "1970-01-01T00:16:40Z"
    assert [member.mtime for member in built.members(1)] == [1000]
    assert built.config["rootfs"]["diff_ids"] == [f"sha256:{name.rpartition('/')[2]}" for name in built.layers]


@pytest.mark.parametrize("instruction", ["COPY src /src\nRUN make", "RUN --mount=source=src,target=/src make"])
def test_cache_key_has_content_and_metadata_but_no_times(tmp_path, instruction):
    context, cache = (
        folder_of(tmp_path / "context", f"FROM debian\n{instruction}\n", src__a="1"),
        LayerCache(tmp_path / "c"),
    )

    def runs() -> bool:
        return bool(Built(context, DEBIAN, changes=changed(), cache=cache).ran)

    assert runs()
    date(context, src__a=100.5, src=200, Dockerfile=300)
    assert not runs()
    (context / "src/a").write_text("2")
    date(context, src__a=100.5)
    assert runs()
    for change in (lambda path: path.chmod(0o600), lambda path: path.rename(path.with_name("b"))):
        change(context / "src/a")
        assert runs()


def test_hard_links_are_kept_from_every_kind_of_source(tmp_path):
    content = b"x" * 100_000
    links = [{"name": f"bin/{name}", "type": tarfile.LNKTYPE, "linkname": "bin/box"} for name in ("ls", "sh")]
    archive = tar_with({"name": "bin/box", "content": content}, *links)
    dockerfile = """
        FROM scratch AS stage
        COPY bin /bin
        FROM scratch
        COPY bin /context
        ADD a.tar /added
        COPY --from=base /bin /image
        COPY --from=stage --chown=1 /bin/?? /stage/
    """
    context = folder_of(tmp_path, dockerfile, bin__box=content.decode())
    (context / "a.tar").write_bytes(archive)
    for name in ("ls", "sh"):
        (context / "bin" / name).hardlink_to(context / "bin/box")
    built = Built(context, image_with_layer(archive))
    expected = {f"{top}/{name}": f"{top}/box" for top in ("context", "added/bin", "image") for name in ("ls", "sh")}
    assert hard_links(built) == expected | {"stage/sh": "stage/ls"}
    assert set(built.contents.values()) == {content}
    assert len(built.archive) < 5 * len(content)


def test_separate_copies_are_not_linked(tmp_path):
    context = folder_of(tmp_path, "FROM scratch\nCOPY a alias /x/\nCOPY a /y\nCOPY a /z\n", a="1")
    (context / "alias").symlink_to("a")
    built = Built(context)
    assert hard_links(built) == {} and len(built.contents) == 4


def test_hard_link_keeps_its_content_when_its_target_is_replaced(tmp_path):
    link = {"name": "b", "type": tarfile.LNKTYPE, "linkname": "a"}
    archive = tar_with({"name": "a", "content": b"old"}, link, {"name": "a", "content": b"new"})
    context = folder_of(tmp_path, "FROM scratch\nCOPY --from=base / /\nADD a.tar /x\n")
    (context / "a.tar").write_bytes(archive)
    assert Built(context, image_with_layer(archive)).contents == {
        "a": b"new",
        "b": b"old",
        "x/a": b"new",
        "x/b": b"old",
    }


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can set file capabilities")
def test_file_capabilities_are_copied(tmp_path):
    value = bytes.fromhex("0100000200840000000000000000000000000000")
    context = folder_of(tmp_path, "FROM scratch\nCOPY a /\n", a="1")
    os.setxattr(context / "a", "security.capability", value)
    assert Built(context).files["a"].pax_headers[CAPABILITY].encode(errors="surrogateescape") == value


@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("775", [0o775, 0o775, 0o775, 0o775]),
        ("g+w", [0o755, 0o775, 0o720, 0o660]),
        ("u=rwX,go=rX", [0o755, 0o755, 0o755, 0o644]),
    ],
)
def test_chmod_applies_to_created_directories(tmp_path, mode, expected):
    context = folder_of(tmp_path, f"FROM scratch\nCOPY --chmod={mode} data /parent/data\n", data__sub__a="1")
    (context / "data/sub").chmod(0o700)
    (context / "data/sub/a").chmod(0o640)
    built = Built(context)
    assert [member.mode for member in built.files.values()] == expected
    assert built.output == b""


def test_chmod_that_blocks_a_created_directory_is_reported(tmp_path):
    built = Built(folder_of(tmp_path, "FROM scratch\nCOPY --chmod=644 a /\nCOPY --chmod=644 a /new/\n", a="1"))
    assert built.output.startswith(b"warning: Dockerfile:3: --chmod=644 also applies to the new directory /new,")


@pytest.mark.processes
@pytest.mark.parametrize(
    "mode", ["+x", "-w", "=r", "u+s,g+s", "+t", "a-x,a+X", "go=", "g=u", "o=g-w", "u=rwx,g=u-w,o=", "ug+w-r", "a+rX"]
)
def test_symbolic_modes_agree_with_chmod(tmp_path, mode):
    files = {tmp_path / f"{before:o}": before for before in (0o644, 0o750, 0o4711, 0o006)}
    for path, before in files.items():
        path.touch()
        path.chmod(before)
    subprocess.run(["chmod", "--", mode, *files], umask=0, check=True)
    ours = [parse_mode(mode).apply(before, is_directory=False) for before in files.values()]
    assert ours == [path.stat().st_mode & 0o7777 for path in files]


def test_bind_mount_has_the_mode_of_its_source_directory(tmp_path):
    context = folder_of(tmp_path, "FROM debian\nRUN --mount=source=sub,target=/m true\n", sub__a="1")
    (context / "sub").chmod(0o750)
    assert Built(context, DEBIAN, changes=changed()).mounted_modes == [0o750]
    assert "wildcards are not supported" in refused(
        folder_of(context, "FROM debian\nRUN --mount=source=su*,target=/m true\n"), DEBIAN
    )


@pytest.mark.parametrize("directory", ["context/docker", "outside"])
def test_ignore_file_beside_the_dockerfile_takes_precedence(tmp_path, directory):
    context = folder_of(tmp_path / "context", **{".env": "", "a": "", ".dockerignore": "a", "app.dockerignore": "a"})
    folder_of(tmp_path / directory, **{"app": COPY_ALL, "app.dockerignore": ".*\n**/app*"})
    assert list(Built(context, dockerfile=tmp_path / directory / "app").contents) == ["a"]


@pytest.mark.parametrize(
    ("patterns", "left"),
    [
        ("\ufeff.env", "a sub/.env sub/b"),
        (".env\r\n  /sub/b/ \r\n", "a sub/.env"),
        ("# a\n**/.env", "a sub/b"),
        ("./sub/../a\n*/.e?v", ".env sub/b"),
        ("*\n!sub\nsub/.*", "sub/b"),
        ("!a\n[a-b]", ".env sub/.env sub/b"),
    ],
)
def test_ignore_patterns(tmp_path, patterns, left):
    context = folder_of(tmp_path, **{".env": "", "a": "", "sub__.env": "", "sub__b": ""})
    (context / ".dockerignore").write_bytes(patterns.encode())
    assert list(Built(context).contents) == left.split()


@pytest.mark.parametrize(
    ("name", "create", "message"),
    [
        (".dockerignore", lambda path: path.write_text(".env", encoding="utf-16"), "is not UTF-8 text"),
        (".dockerignore", lambda path: path.write_text(".env", encoding="utf-16-le"), "is not UTF-8 text"),
        (".dockerignore", lambda path: path.write_text("[a"), "syntax error in pattern"),
        (".dockerignore", lambda path: path.symlink_to("missing"), "No such file or directory"),
        ("Dockerfile.dockerignore", lambda path: path.mkdir(), "Is a directory"),
        (".containerignore", lambda path: path.write_text(".env"), "copy or link it to .dockerignore"),
    ],
)
def test_unusable_ignore_file_stops_the_build(tmp_path, name, create, message):
    create(folder_of(tmp_path, COPY_ALL) / name)
    error = refused(tmp_path)
    assert name in error and message in error


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [("[!b]x", "!x bx"), ("[^b]x", "!x *x ax"), ("'\\*'?", "*x"), ("*x", "!x *x ax bx"), ("[[]id].js", "[id].js")],
)
def test_wildcards_follow_the_rules_of_go(tmp_path, pattern, matches):
    files = dict.fromkeys(["!x", "*x", "ax", "bx", "[id].js"], "")
    built = Built(folder_of(tmp_path, f"FROM scratch\nCOPY {pattern} /\n", **files))
    assert list(built.contents) == matches.split()


def test_link_flag_through_a_symbolic_link_is_reported(tmp_path):
    built = Built(folder_of(tmp_path, "FROM debian\nCOPY --link a /tmp/\nCOPY --link a /bin/\n", a="1"), DEBIAN)
    assert built.output.startswith(b"warning: Dockerfile:3: --link follows the symbolic link in /bin;")
    assert list(built.contents) == ["tmp/a", "usr/bin/a"]
