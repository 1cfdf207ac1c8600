"""Runs Go suites on controller-runtime through `kubus envtest`. The first run compiles for several minutes."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests import releases
from tests.support import installed, pages

BUILD_TIMEOUT_S = 1800
pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not (shutil.which("go") and shutil.which("make")), reason="Go or make is not installed"),
    pytest.mark.timeout(2 * BUILD_TIMEOUT_S),
]
# Without Kubus, this suite would run the programs that an earlier download has left in its directory.
DOWNLOADING_SUITE = """package download

import (
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

func TestStart(t *testing.T) {
	for _, environment := range []*envtest.Environment{
		{DownloadBinaryAssets: true, DownloadBinaryAssetsVersion: "v1.33.0", BinaryAssetsDirectory: "bin"},
		{BinaryAssetsDirectory: "bin/1.35.0-linux-amd64"},
	} {
		if _, err := environment.Start(); err != nil {
			t.Fatal(err)
		}
		if err := environment.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	other := &envtest.Environment{}
	other.ControlPlane.GetAPIServer().Path = "missing"
	if _, err := other.Start(); err == nil {
		t.Fatal("an explicit path was ignored")
	}
}
"""
REAL_PROGRAM = "#!/bin/sh\nexit 42\n"


def shell(script: str, directory: Path, status: int = 0) -> str:
    environment = os.environ | {"PATH": installed.search_path(), "XDG_CACHE_HOME": str(directory / ".a cache")}
    environment["GOCACHE"] = subprocess.check_output(["go", "env", "GOCACHE"], text=True).strip()
    done = subprocess.run(
        ["bash", "-ec", script], cwd=directory, env=environment, capture_output=True, text=True, timeout=BUILD_TIMEOUT_S
    )
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_the_example_operator_passes_its_test(tmp_path: Path):
    (commands,) = pages.examples("testing-operators.md", "Test a Go operator")
    output = shell(commands, tmp_path)
    assert "--- PASS: TestBackup" in output and "updated by operator" in output
    _, excerpt = pages.examples("envtest.md", "Control the cluster from a test")
    source = (tmp_path / "examples/go/backup-operator/main_test.go").read_text()
    assert " ".join(excerpt.split()) in " ".join(source.split())


def test_the_example_operator_passes_with_the_libraries_of_earlier_releases(tmp_path: Path):
    shell("kubus examples", tmp_path)
    example = "examples/go/backup-operator"
    for name in (f"{example}/go.mod", f"{example}/go.sum"):
        earlier = subprocess.check_output(["git", "-C", pages.ROOT, "show", f"{releases.COMMITS['1.0.0']}:{name}"])
        (tmp_path / name).write_bytes(earlier)
    output = shell("kubus envtest --controllers=cronjob,garbage-collector -- make test", tmp_path / example)
    assert "--- PASS: TestBackup" in output


def test_a_project_adds_the_module(tmp_path: Path):
    commands, _ = pages.examples("envtest.md", "Control the cluster from a test")
    assert "ok" in shell(f"go mod init project\n{commands}\ngo test kubus/kubustest", tmp_path)


def test_a_suite_that_downloads_the_programs_runs_on_kubus_and_keeps_them(tmp_path: Path):
    shell("kubus examples", tmp_path)
    package = tmp_path / "examples/go/backup-operator/download"
    store = package / "bin" / "-".join(["1.33.0", *shell("go env GOOS GOARCH", tmp_path).split()])
    store.mkdir(parents=True)
    for name in ("etcd", "kube-apiserver", "kubectl"):
        (store / name).write_text(REAL_PROGRAM)
        (store / name).chmod(0o755)
    (package / "download_test.go").write_text(DOWNLOADING_SUITE)
    (package / "Makefile").write_text("test:\n\tgo test .\n")
    (command,) = pages.examples("envtest.md", "Run a suite")
    output = shell(command, package, status=1)  # for the control plane that is not Kubus
    assert "FAIL" not in output
    assert "1.33 (requested by DownloadBinaryAssetsVersion)" in output
    assert "1.35 (requested by BinaryAssetsDirectory)" in output
    assert "did not run on Kubus, because the suite selects missing" in output
    assert {path.read_text() for path in store.iterdir()} == {REAL_PROGRAM}
    assert "unable to start control plane" in shell("go test .", package, status=1)
