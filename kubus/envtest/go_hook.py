"""Runs the Go compiler on a changed copy of envtest's `Environment.Start`: python -m kubus.envtest.go_hook TOOL ARG...

With DownloadBinaryAssets, envtest ignores every environment variable, and `go -overlay` cannot replace a file of the
module cache. A `go` script on the PATH therefore adds `-toolexec`. No source file changes. MARKER gives the changed
package its own key in the build cache, and the added code does nothing outside of `kubus envtest`.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from kubus.envtest import report

GO_VARIABLE = "KUBUS_ENVTEST_GO"  # the path of the real go command
TOOL = "kubus-go-tool"
MARKER = "-D=kubus-envtest-1"  # without effect on the compiler; raise the number whenever the added code changes
# A cached result may come from the real programs, so -count=1 runs the tests again.
GO_SCRIPT = f"""case $1 in test | run | tool | -C)
  GOFLAGS="-count=1 $("${GO_VARIABLE}" env GOFLAGS)"
  case "$GOFLAGS $*" in *-toolexec*) ;; *)
    GOFLAGS="$GOFLAGS -toolexec={TOOL} -gcflags=sigs.k8s.io/controller-runtime/pkg/envtest={MARKER}"
  esac
  export GOFLAGS
esac
exec "${GO_VARIABLE}" "$@"
"""
_START = "func (te *Environment) Start() (*rest.Config, error) {"
_REDIRECT_DOWNLOAD = """
	if te.DownloadBinaryAssets {
		server.Configure().Set("kubus-download-version", te.DownloadBinaryAssetsVersion)
		te.DownloadBinaryAssets, server.Path = false, ""
	}"""
_HOOK = f"""
func (te *Environment) useKubus() {{
	report, err := os.OpenFile(os.Getenv("{report.VARIABLE}"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {{
		return
	}}
	defer report.Close()
	if te.useExistingCluster() {{
		report.WriteString("{report.OTHER}\\tan existing cluster\\n")
		return
	}}
	server := te.ControlPlane.GetAPIServer()%s
	path := server.Path
	if path == "" {{
		path = process.BinPathFinder("kube-apiserver", te.BinaryAssetsDirectory)
	}}
	if path != kubusAPIServer {{
		report.WriteString("{report.OTHER}\\t" + path + "\\n")
	}} else if te.BinaryAssetsDirectory != "" {{
		server.Configure().Set("kubus-assets-directory", te.BinaryAssetsDirectory)
	}}
}}

var kubusAPIServer = os.Getenv("TEST_ASSET_KUBE_APISERVER")
"""
_NEEDED_NAMES = (_START, '"os"', "te.useExistingCluster()", "GetAPIServer()", "process.BinPathFinder(")


def add_hook(source: str) -> str | None:
    """Return the source with the hook and the same line numbers, or None for another file or an unknown release."""
    if not all(name in source for name in _NEEDED_NAMES):
        return None
    redirect = _REDIRECT_DOWNLOAD if "DownloadBinaryAssetsVersion" in source else ""
    return source.replace(_START, f"{_START} te.useKubus();") + _HOOK % redirect


def main(command: list[str]) -> int:
    with tempfile.NamedTemporaryFile("w", suffix=".go", encoding="utf-8") as copy:
        for index, word in enumerate(command):
            if word.endswith(".go") and (source := add_hook(Path(word).read_text(encoding="utf-8"))):
                copy.write(f"//line {Path(word).absolute()}:1\n{source}")
                copy.flush()
                command[index] = copy.name
                break
        return subprocess.call(command)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
