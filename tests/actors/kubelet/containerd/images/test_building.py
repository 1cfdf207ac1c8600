"""Image builds without a container runtime: Dockerfile instructions become files and settings."""

import hashlib
import io
import json
import os
import socket
import tarfile
from contextlib import AbstractContextManager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kubus.images.cache import CachedLayer, LayerCache
from kubus.images.container import RunCommand, build_runtime_spec, read_only_file_mount
from kubus.images.dockerfile import load_dockerfile
from kubus.images.entries import Entry
from kubus.images.errors import BuildError
from kubus.images.files import FileTree
from kubus.images.layers import write_layer
from kubus.images.mounts import parse_mount
from kubus.images.permissions import RunUser
from kubus.images.runtime_mounts import prepare_mounts
from tests.actors.kubelet.containerd.built import DEBIAN, Built, changed, folder_of, refused


def test_directory_without_a_dockerfile_becomes_an_image_of_its_files(tmp_path):
    folder = folder_of(tmp_path, app__run="#!/bin/sh", ignored="x")
    (folder / "app" / "run").chmod(0o4750)
    (folder / "app" / "empty").mkdir(mode=0o700)
    (folder / "app" / "link").symlink_to("/usr/bin/python3")
    (folder / "app" / ("ü" * 90 + " b")).touch()
    (folder / os.fsdecode(b"not-\xff-text")).touch()
    (folder / ".dockerignore").write_text("ignored\n")
    built = Built(folder)
    assert list(built.files) == ["app", "app/empty", "app/link", "app/run", "app/" + "ü" * 90 + " b", "not-\udcff-text"]
    assert built.contents["app/run"] == b"#!/bin/sh"
    assert (built.files["app/run"].mode, built.files["app/empty"].mode) == (0o4750, 0o700)
    assert built.files["app/link"].linkname == "/usr/bin/python3"
    assert {(each.uid, each.gid) for each in built.files.values()} == {(0, 0)}


def test_source_date_epoch_makes_the_digest_independent_of_times(tmp_path):
    dockerfile = "FROM debian\nCOPY . /srv/\nENV A=1\n"
    first, second = (folder_of(tmp_path / name, dockerfile, b="2", a="1", c__d="3") for name in ("first", "second"))
    os.utime(second / "a", (1000, 1000))
    assert Built(first, DEBIAN).digest == Built(first, DEBIAN).digest != Built(second, DEBIAN).digest
    one, other = Built(first, DEBIAN, SOURCE_DATE_EPOCH="10"), Built(second, DEBIAN, SOURCE_DATE_EPOCH="10")
    assert one.digest == other.digest
    manifest = one.blobs["blobs/" + one.digest.replace(":", "/")]
    assert json.loads(manifest)["config"]["size"] == len(json.dumps(one.config, separators=(",", ":")))
    for name, content in one.blobs.items():
        if name.startswith("blobs/"):
            assert hashlib.sha256(content).hexdigest() == name.rpartition("/")[2]
    assert one.config["rootfs"]["diff_ids"] == [f"sha256:{name.rpartition('/')[2]}" for name in one.layers]
    assert json.loads(one.blobs["index.json"])["manifests"][0]["annotations"]["io.containerd.image.name"] == (
        "docker.io/library/app:test"
    )


def test_settings_are_the_base_s_with_those_of_the_dockerfile(tmp_path):
    dockerfile = r"""
        ARG TAG=1
        FROM debian:${TAG}
        ARG TAG
        ARG WHO=nobody
        ENV PATH="/app:$PATH" GREETING="hello $WHO" \
            # between two lines
            TAG=$TAG
        LABEL a=1 "b c"='$TAG'
        WORKDIR /app
        WORKDIR data
        USER web
        EXPOSE 80 90-91/udp
        VOLUME /data
        STOPSIGNAL SIGQUIT
        HEALTHCHECK --interval=5s CMD true
        ENTRYPOINT ["/bin/app", "$TAG"]
    """
    folder = folder_of(tmp_path, dockerfile)
    assert Built(folder, DEBIAN, TAG="2").fetched == ["debian:2"]
    built = Built(folder, DEBIAN, WHO="Ada")
    assert built.fetched == ["debian:1"]
    assert built.settings == {
        "Env": ["PATH=/app:/bin", "HOME=/root", "GREETING=hello Ada", "TAG=1"],
        "Labels": {"a": "1", "b c": "$TAG"},
        "WorkingDir": "/app/data",
        "User": "web",
        "ExposedPorts": {"80/tcp": {}, "90/udp": {}, "91/udp": {}},
        "Volumes": {"/data": {}},
        "StopSignal": "SIGQUIT",
        "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 5 * 10**9},
        "Entrypoint": ["/bin/app", "$TAG"],
    }
    assert len(built.layers) == 2 and list(built.files) == ["app", "app/data"]


@pytest.mark.parametrize(
    ("instructions", "entrypoint", "command"),
    [
        ("CMD echo $HOME", ["/bin/sh"], ["/bin/sh", "-c", "echo $HOME"]),
        ('CMD ["echo", "a b"]', ["/bin/sh"], ["echo", "a b"]),
        ("CMD x\nENTRYPOINT y", ["/bin/sh", "-c", "y"], ["/bin/sh", "-c", "x"]),
        ("ENTRYPOINT []", [], None),
        ('SHELL ["/bin/bash", "-c"]\nCMD x', ["/bin/sh"], ["/bin/bash", "-c", "x"]),
    ],
)
def test_entrypoint_and_command_are_recorded(tmp_path, instructions, entrypoint, command):
    settings = Built(folder_of(tmp_path, f"FROM debian\n{instructions}\n"), DEBIAN).settings
    assert (settings["Entrypoint"], settings.get("Cmd")) == (entrypoint, command)


@pytest.mark.parametrize(
    ("copied", "files"),
    [
        ("COPY a /x", {"x": "1"}),
        ("COPY a /x/", {"x/a": "1"}),
        ("COPY a /tmp", {"tmp/a": "1"}),
        ("COPY a /bin/", {"usr/bin/a": "1"}),
        ("COPY sub /x", {"x/b": "2", "x/deep/c": "3"}),
        ("COPY a sub /x/", {"x/a": "1", "x/b": "2", "x/deep/c": "3"}),
        ("COPY root /", {"usr/bin/tool": "4"}),
        ("COPY su?/*b none* /x/", {"x/b": "2"}),
        ("WORKDIR /w\nCOPY a .", {"w/a": "1"}),
        ('COPY ["a", "/with space"]', {"with space": "1"}),
        ("COPY --link ../a /../x", {"x": "1"}),
        ("COPY to-a /x/", {"x/to-a": "1"}),
        ("ENV N=a\nCOPY $N /${N}$N", {"aa": "1"}),
        (
            "COPY <<one.txt <<'two' /x/\nhome $HOME \"q\"\none.txt\n$HOME\ntwo",
            {"x/one.txt": 'home /root "q"\n', "x/two": "$HOME\n"},
        ),
        ("ADD packed.tgz /x", {"x/in/y": "5", "x/in/z": "5", "x/w": "5"}),
        ("COPY packed.tgz /x/", None),
        ("COPY --parents a sub/b /x", {"x/a": "1", "x/sub/b": "2"}),
        ("COPY --parents=false sub/b /x/", {"x/b": "2"}),
        ("COPY --parents sub/./deep /x", {"x/deep/c": "3"}),
        ("COPY --parents **/c r*/./**/tool none/**/b /x/", {"x/sub/deep/c": "3", "x/bin/tool": "4"}),
        ("COPY --parents sub/./** /x/", {"x/b": "2", "x/deep/c": "3"}),
        ("COPY --from=debian --parents /usr/./**/s? /bin/sh /x/", {"x/bin/sh": "ELF"}),
        ("COPY --exclude=deep --exclude=a a sub /x/", {"x/b": "2"}),
        ("COPY --exclude=* --exclude=!deep/c sub /x/", {"x/deep/c": "3"}),
        ("ENV N=b\nCOPY --parents --exclude=sub/$N sub /x", {"x/sub/deep/c": "3"}),
        ("ADD --exclude=*.tgz packed.tgz a /x/", {"x/a": "1"}),
    ],
)
def test_where_files_go(tmp_path, copied, files):
    folder = folder_of(tmp_path, f"FROM debian\n{copied}\n", a="1", sub__b="2", sub__deep__c="3", root__bin__tool="4")
    (folder / "to-a").symlink_to("a")
    with tarfile.open(folder / "packed.tgz", "w:gz") as packed:
        for name, kind, target in (
            ("in/y", tarfile.REGTYPE, ""),
            ("in/z", tarfile.LNKTYPE, "in/y"),
            ("../../w", tarfile.REGTYPE, ""),
        ):
            member = tarfile.TarInfo(name)
            member.type, member.linkname, member.size = kind, target, int(kind == tarfile.REGTYPE)
            packed.addfile(member, io.BytesIO(b"5"))
    built = Built(folder, DEBIAN)
    if files is None:
        assert built.contents == {"x/packed.tgz": (folder / "packed.tgz").read_bytes()}
    else:
        assert {name: content.decode() for name, content in built.contents.items()} == files


def test_folders_that_the_base_has_stay_as_they_are(tmp_path):
    built = Built(folder_of(tmp_path, "FROM debian\nCOPY --chown=web:staff --chmod=640 a /tmp/new/\n", a="1"), DEBIAN)
    assert [(name, each.mode, each.uid, each.gid) for name, each in built.files.items()] == [
        ("tmp", 0o1777, 0, 0),
        ("tmp/new", 0o640, 33, 50),
        ("tmp/new/a", 0o640, 33, 50),
    ]


def test_parent_directories_match_the_build_context(tmp_path):
    folder = folder_of(tmp_path, "FROM debian\nCOPY --parents --chown=1 tmp/own/a tmp/own/b /\n", tmp__own__a="1")
    (folder / "tmp" / "own" / "b").symlink_to("a")
    (folder / "tmp" / "own").chmod(0o700)
    assert [(name, each.mode, each.uid) for name, each in Built(folder, DEBIAN).files.items()][:2] == [
        ("tmp", 0o1777, 0),
        ("tmp/own", 0o700, 1),
    ]


def test_whiteouts_of_the_base_image_are_applied(tmp_path):
    files = FileTree()
    for names in (
        ["a/old", "a/deep/old", "b/old", "bin"],
        ["a/new", "a/.wh..wh..opq", "b/.wh.old", "b/new", "bin/new"],
    ):
        files.apply_layer(write_layer([(name, Entry(tarfile.REGTYPE)) for name in names], tmp_path).index)
    there = ["a", "a/new", "b", "b/new", "bin", "bin/new"]
    assert [name for name in (*there, "a/old", "a/deep", "b/old") if files.exists(name)] == there


def test_ignored_files_are_not_copied(tmp_path):
    files = {
        ".dockerignore": "**/*.log\nsecret\n!sub/keep.log\n",
        "b.log": "",
        "secret": "",
        "sub__keep.log": "",
        "a": "",
    }
    folder = folder_of(tmp_path, "FROM scratch\nCOPY . /\n", **files)
    assert sorted(Built(folder).contents) == [".dockerignore", "Dockerfile", "a", "sub/keep.log"]
    (folder / "Dockerfile.dockerignore").write_text("*\n!a\n")
    assert list(Built(folder).contents) == ["a"]
    (folder / "Dockerfile.dockerignore").write_text("*\n!sub/keep.log\n")
    folder_of(tmp_path, "FROM scratch\nCOPY sub /x/\nCOPY --parents **/*.log /\n")
    assert list(Built(folder).contents) == ["x/keep.log", "sub/keep.log"]
    (folder / "Dockerfile.dockerignore").write_text("*\n!a\n")
    (folder / "a").unlink()
    (folder / "a").symlink_to("secret")
    assert "Dockerfile.dockerignore excludes it" in refused(folder_of(tmp_path, "FROM scratch\nCOPY secret /\n"))
    assert 'leads to "/secret"' in refused(folder_of(tmp_path, "FROM scratch\nCOPY a /\n"))


@pytest.mark.parametrize(
    ("dockerfile", "expected"),
    [
        ("FROM scratch\n\nRUN apt-get update && \\\n  true", "Dockerfile:3: cannot run /bin/sh: the image is empty"),
        ("FROM scratch\nRUN --device=a true", "Dockerfile:2: RUN --device is not supported"),
        ("FROM scratch\nRUN --network=some true", "Dockerfile:2: invalid network mode 'some'"),
        (
            "FROM scratch\nRUN --mount=type=ssh true",
            "Dockerfile:2: --mount: type=ssh is not supported",
        ),
        ("FROM scratch\nRUN --mount=type=cache,source=a true", "Dockerfile:2: --mount: source is not supported for"),
        ("FROM scratch\nRUN --mount=type=cache true", "Dockerfile:2: --mount: a target is required"),
        ("FROM scratch\nRUN --mount=type=secret true", "Dockerfile:2: --mount: a secret requires an id or a target"),
        ("FROM scratch\nCOPY --parents=yes a /", "Dockerfile:2: expecting boolean value for flag parents, not: yes"),
        ("FROM scratch\nCOPY --exclude=[ a /", "Dockerfile:2: --exclude: "),
        ("FROM scratch\nADD --parents a /", "Dockerfile:2: ADD --parents is not supported"),
        ("FROM scratch\nONBUILD", "Dockerfile:2: ONBUILD requires at least one argument"),
        ("FROM scratch\nONBUILD ONBUILD RUN a", "Dockerfile:2: Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed"),
        ("FROM scratch\nONBUILD from a", "Dockerfile:2: FROM isn't allowed as an ONBUILD trigger"),
        ("FROM scratch\nONBUILD COPIE a /", "Dockerfile:2: ONBUILD: unknown instruction: COPIE"),
        ("FROM scratch\nONBUILD COPY a", "Dockerfile:2: COPY requires at least two arguments"),
        ("FROM scratch\nRUN --mount=target=. true", 'Dockerfile:2: invalid mount target "/"'),
        ("FROM scratch\nCOPY a /\nUSER web\nRUN true", "Dockerfile:4: unable to find user web: no matching entries"),
        ("FROM scratch AS 1st", 'Dockerfile:1: invalid name for build stage: "1st", name can\'t start with a number'),
        ("FROM scratch AS", "Dockerfile:1: FROM requires either one or three arguments"),
        ("FROM scratch\nCOPY --from=0 a /", "Dockerfile:2: invalid stage index 0"),
        ("FROM scratch\nCOPY --from=$A a /", "Dockerfile:2: variable expansion is not supported for --from"),
        ("FROM scratch\nCOPY --from=A:b a /", "Dockerfile:2: A:b: invalid reference format"),
        ("FROM scratch AS a\nCOPY --from=b a /\nFROM scratch AS b\nFROM a", 'Dockerfile:2: cannot copy from stage "b"'),
        ("FROM scratch AS a\nFROM scratch\nCOPY --from=a none /", 'Dockerfile:3: "/none": not found in a'),
        ("FROM scratch\nADD git@a:b.git /", "Dockerfile:2: ADD git@a:b.git: Git repositories are not supported"),
        ("FROM scratch\nADD --checksum=md5:1 a /", "Dockerfile:2: --checksum=md5:1: expected sha256: followed by 64"),
        (f"FROM scratch\nADD --checksum=sha256:{'0' * 64} a /", "Dockerfile:2: --checksum requires a single source"),
        ("FROM scratch\nCOPIE a /", "Dockerfile:2: unknown instruction: COPIE"),
        ("COPY a /", "Dockerfile: the first instruction must be FROM"),
        ("", "Dockerfile: the first instruction must be FROM"),
        ("FROM scratch\nCOPY a", "Dockerfile:2: COPY requires at least two arguments"),
        ("FROM scratch\nCOPY none /", 'Dockerfile:2: "/none": not found in '),
        ("FROM scratch\nCOPY out /x", 'Dockerfile:2: "/out" leads out of '),
        ("FROM scratch\nCOPY up/etc/hostname /x", 'Dockerfile:2: "/up/etc/hostname" leads out of '),
        ("FROM scratch\nCOPY circle /x", 'Dockerfile:2: "/circle" is a broken symbolic link'),
        ("FROM scratch\nCOPY a b /x", "Dockerfile:2: with more than one source file, the destination must be a dir"),
        ("FROM scratch\nCOPY a /x\nCOPY a /x/y", "Dockerfile:3: /x is not a directory in the image"),
        ("FROM scratch\nCOPY --chown=web a /x", "Dockerfile:2: unable to find user web: no matching entries"),
        ("FROM scratch\nCOPY --chmod=u+y a /x", "Dockerfile:2: invalid chmod parameter: 'u+y'"),
        ("FROM scratch\nCOPY talk /x/", "is not a regular file, a directory or a link"),
        ("FROM scratch\nCOPY a /x/.wh.a", "Dockerfile:2: /x/.wh.a: names that begin with .wh. are reserved for"),
        ("FROM scratch\nEXPOSE 70000", "Dockerfile:2: EXPOSE: invalid containerPort: 70000"),
        ("FROM scratch\nENV A=${B:?is needed}", "Dockerfile:2: "),
    ],
)
def test_unsupported_instruction_is_reported_with_its_line(tmp_path, dockerfile, expected):
    folder = folder_of(tmp_path, dockerfile, a="1", b="2")
    (folder / "out").symlink_to("/etc/passwd")
    (folder / "up").symlink_to("/")
    (folder / "circle").symlink_to("circle")
    with socket.socket(socket.AF_UNIX) as talk:
        place = os.open(folder, os.O_RDONLY)  # a short name for the socket
        talk.bind(f"/proc/self/fd/{place}/talk")
        os.close(place)
        assert expected in refused(folder)


@pytest.mark.parametrize(
    ("dockerfile", "expected"), [("FROM A:b", "invalid reference"), ("FROM --platform=wasi/wasm a", "wasi")]
)
def test_a_base_that_cannot_be(tmp_path, dockerfile, expected):
    with pytest.raises(BuildError, match=rf"Dockerfile:1: FROM .*{expected}"):
        load_dockerfile(folder_of(tmp_path, dockerfile))


STAGES = """
    FROM debian AS base
    ARG WHO=nobody
    ENV A=1
    COPY --chown=web:staff a /srv/a
    FROM base AS Build
    ENV WHO=$WHO
    COPY sub /out
    FROM broken AS unused
    COPY none /
    FROM scratch
    COPY --from=build /out /srv/? /x/
    COPY --from=0 --chown=1 /bin/sh /sh
    COPY --from=tools:1 /etc/passwd /tmp /etc/
"""


def test_stages_take_files_of_each_other_and_of_images(tmp_path):
    built = Built(folder_of(tmp_path, STAGES, a="1", sub__b="2", sub__deep__c="3"), DEBIAN)
    assert built.fetched == ["debian", "tools:1"] and len(built.layers) == 3
    passwd = DEBIAN.files["etc/passwd"].content
    assert built.contents == {"x/a": b"1", "x/b": b"2", "x/deep/c": b"3", "sh": b"ELF", "etc/passwd": passwd}
    assert [(built.files[name].uid, built.files[name].gid) for name in ("x/a", "x/b", "sh")] == [
        (33, 50),
        (0, 0),
        (1, 1),
    ]


def test_stage_builds_on_an_earlier_stage(tmp_path):
    folder = folder_of(tmp_path, STAGES, a="1", sub__b="2")
    built = Built(folder, DEBIAN, target="build", WHO="Ada")
    assert built.settings["Env"] == ["PATH=/bin", "HOME=/root", "A=1", "WHO=Ada"]
    assert len(built.layers) == 3 and [member.name for member in built.members(2)] == ["out", "out/b"]
    assert Built(folder, DEBIAN, target="1", WHO="Ada").digest == built.digest
    with pytest.raises(BuildError, match='Dockerfile: target stage "none" could not be found'):
        load_dockerfile(folder, target="none")


RUNS = """
    FROM debian
    ARG WHO=nobody
    ENV HOME=/srv
    RUN make "$WHO"
    COPY a /srv/
    WORKDIR /srv
    USER web
    SHELL ["/bin/bash", "-ec"]
    RUN --network=none ["make", "$WHO"]
    RUN <<-END
\techo $WHO
END
    RUN <<END
#!/usr/bin/python3
END
    RUN cat <<A <<-'B'
1
A
\t2
B
"""


def test_run_gets_its_command_and_base_layers(tmp_path):
    ran = Built(folder_of(tmp_path, RUNS, a="1"), DEBIAN, changes=changed(), WHO="Ada", http_proxy="p").ran
    assert [layers for layers, _ in ran] == [1, 3, 4, 5, 6]
    shell = ("/bin/bash", "-ec")
    assert [(command.words, command.script) for _, command in ran] == [
        (("/bin/sh", "-c", 'make "$WHO"'), ""),
        (("make", "$WHO"), ""),
        ((*shell, "echo $WHO\n"), ""),
        ((*shell, "/dev/pipes/script"), "#!/usr/bin/python3\n"),
        ((*shell, "cat <<A <<-'B'\n1\nA\n\t2\nB"), ""),
    ]
    first, second = ran[0][1], ran[1][1]
    known = {"PATH": "/bin", "HOME": "/srv", "WHO": "Ada", "SOURCE_DATE_EPOCH": "315532800"}
    assert first.environment == second.environment == known
    assert first.proxies == {"http_proxy": "p", "HTTP_PROXY": "p"}
    assert (first.folder, first.user, first.has_network) == ("/", RunUser(), True)
    assert (second.folder, second.user, second.has_network) == ("/srv", RunUser(33, 44), False)
    assert first.line == 'Dockerfile:5: RUN make "$WHO"'


def test_changes_of_run_become_a_layer_without_mount_points(tmp_path):
    folders = [(name, tarfile.DIRTYPE, 0) for name in ("cache", "cache/a", "cache/a/b", "etc", "proc")]
    files = [(name, tarfile.REGTYPE, size) for name, size in (("etc/.wh.group", 0), ("etc/hosts", 0), ("srv", 3))]
    dockerfile = "FROM debian\nRUN true\nFROM scratch\nCOPY --from=0 /srv /etc/grou? /x/"
    folder = folder_of(tmp_path, dockerfile)
    assert Built(folder, DEBIAN, changes=changed(*folders, *files)).contents == {"x/srv": b"xxx"}
    built = Built(folder, DEBIAN, target="0", changes=changed(*folders, *files))
    assert list(built.files) == ["etc", "etc/.wh.group", "srv"]
    assert built.files["srv"].mtime == 1_700_000_000.5 and "atime" not in built.files["srv"].pax_headers
    assert built.files["srv"].pax_headers["SCHILY.xattr.security.capability"] == "\udc81\x00"
    assert built.config["history"][-1]["created_by"] == "RUN /bin/sh -c true" and len(built.layers) == 2


def test_run_container_uses_the_network_of_the_node():
    template = {
        "ociVersion": "1.0.2",
        "process": {"noNewPrivileges": True, "rlimits": [{}], "capabilities": {"bounding": ["CAP_CHOWN"]}},
        "mounts": [{"destination": "/proc"}, {"destination": "/run"}],
        "linux": {"namespaces": [{"type": "pid"}, {"type": "network"}], "maskedPaths": ["/proc/kcore"]},
    }
    command = RunCommand("", ("a", "b"), {"A": "1"}, "/srv", RunUser(1, 2, (3,)), proxies={"A": "0", "NO_PROXY": "b"})
    made = build_runtime_spec(template, command, "/node/build", [read_only_file_mount("/etc/hosts", "/tmp/hosts")])
    assert made["process"] == {
        "noNewPrivileges": False,
        "capabilities": {"bounding": ["CAP_CHOWN"]},
        "args": ["a", "b"],
        "env": ["A=1", "NO_PROXY=b"],
        "cwd": "/srv",
        "user": {"uid": 1, "gid": 2, "additionalGids": [3]},
    }
    assert [(each["destination"], each.get("source")) for each in made["mounts"]] == [
        ("/proc", None),
        ("/etc/hosts", "/tmp/hosts"),
    ]
    assert made["linux"] == template["linux"] | {"cgroupsPath": "/node/build", "namespaces": [{"type": "pid"}]}


def test_the_same_over_the_same_is_not_run_again(tmp_path):
    dockerfile = 'FROM debian\nCOPY a /\nARG WHO\nRUN first\nRUN ["second"]\nCOPY b /\n'
    cache, changes = LayerCache(tmp_path / "kept"), changed(("x", tarfile.REGTYPE, 3))

    def ran(*, used: bool = True, **arguments: str) -> list[str]:
        kept = cache if used else LayerCache(tmp_path / "kept", used=False)
        folder = folder_of(tmp_path / "folder", dockerfile, **files)  # every file gets a new modification time
        built = Built(folder, DEBIAN, "", changes, kept, SOURCE_DATE_EPOCH="0", **arguments)
        digests.append(built.digest)
        return [command.words[-1] for _, command in built.ran]

    files, digests = {"a": "1", "b": "1"}, list[str]()
    assert ran(http_proxy="one") == ["first", "second"]
    files["b"] = "2"
    assert ran(http_proxy="two") == []
    assert ran(used=False) == ["first", "second"] and digests[1] == digests[2] != digests[0]
    assert ran(WHO="Ada") == ["first", "second"]
    dockerfile = dockerfile.replace("second", "third")
    assert ran() == ["third"]
    files["a"] = "2"
    assert ran() == ["first", "third"]
    for kept in (tmp_path / "kept").iterdir():
        kept.write_bytes(b"")  # as a power loss leaves it
    assert ran() == ["first", "third"] and ran() == []


def test_layers_that_were_not_used_for_longest_go(tmp_path, monkeypatch):
    cache = LayerCache(tmp_path / "kept")
    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(total=300_000))
    for second, name in enumerate("abc"):
        if name == "c":
            assert cache.get("a", "key", tmp_path) is not None
        layer = write_layer([("file", Entry(tarfile.REGTYPE, content=name.encode() * 10_000))], tmp_path)
        os.utime(layer.path, (second + 1, second + 1))
        cache.put(name, "key", CachedLayer(layer))
    assert [name for name in "abc" if cache.get(name, "key", tmp_path)] == ["a", "c"]


def test_run_gets_its_mounts(tmp_path):
    dockerfile = """
        FROM debian AS tools
        FROM debian
        ARG AT=srv
        RUN --mount=target=$AT,source=sub --mount=from=tools,source=/bin/sh,target=/sh,rw true
    """
    folder = folder_of(tmp_path / "folder", dockerfile, sub__a="1", sub__b="2")
    (folder / ".dockerignore").write_text("sub/b")
    srv, sh = Built(folder, DEBIAN, changes=changed()).mounted
    assert srv == ("/srv", ["rbind", "rprivate", "ro"], {"a": b"1"})
    assert sh == ("/sh", ["rbind", "rprivate", "rw"], {"": b"ELF"})


def test_a_mounted_cache_is_the_same_for_all_or_one_s_own(tmp_path):
    def given(how: str) -> AbstractContextManager[list[dict[str, Any]]]:
        mount = parse_mount(f"type=cache,target=/c,uid={os.getuid()},gid={os.getgid()},mode=700{how}")
        return prepare_mounts([mount], tmp_path / "caches", tmp_path)

    with given("") as (first,), given(",id=/c,sharing=locked,ro") as (second,), given(",sharing=private") as (own,):
        assert first["source"] == second["source"] != own["source"]
        assert Path(own["source"]).stat().st_mode & 0o777 == 0o700
        assert (first["options"][-1], second["options"][-1]) == ("rw", "ro")
    with given(",sharing=private") as (free,):
        assert free["source"] == first["source"]
    with given(",mode=755") as (other_mode,):
        assert Path(other_mode["source"]).stat().st_mode & 0o777 == 0o755
    owner = f"uid={os.getuid()},gid={os.getgid()},mode=700"
    both = [parse_mount(f"type=cache,target={path},id=/c,sharing=locked,{owner}") for path in ("/a", "/b")]
    with prepare_mounts(both, tmp_path / "caches", tmp_path) as (one, other):
        assert one["source"] == other["source"] == first["source"]


def test_tmpfs_mount_has_the_requested_size(tmp_path):
    with prepare_mounts([parse_mount("type=tmpfs,dst=/t,size=2mb")], tmp_path, tmp_path) as (memory,):
        assert (memory["destination"], memory["type"]) == ("/t", "tmpfs")
        assert memory["options"] == ["nosuid", "rw", "size=2097152"]
