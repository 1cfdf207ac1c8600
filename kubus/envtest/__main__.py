"""The entry point of the executables: python -m kubus.envtest etcd|kube-apiserver [--controllers[=LIST]] -- FLAG...

envtest runs each program with `--help` before it starts it, so this module imports little until the flags are parsed.
"""

import gc
import importlib
import os
import sys

from kubus.envtest import flags, report

EXIT_INVALID_FLAGS = 1  # as in kube-apiserver


def main(arguments: list[str]) -> int:
    end = arguments.index("--")
    program, words = arguments[0], arguments[end + 1 :]
    selected = (arguments[1].partition("=")[2] or "all").split(",") if end > 1 else []
    if "--help" in words or "-h" in words:
        print(flags.format_help(program))
        return 0
    parent = os.getppid()
    gc.disable()  # imports create no garbage; `process.run_actor` enables the collector again
    try:
        if "--version" in words:
            from kubus.envtest.assets import version_text

            print(version_text(program, words))
            return 0
        values = flags.parse(program, words)
        if program == flags.ETCD:
            from kubus.envtest import etcd

            return etcd.run(values, parent)
        importlib.import_module("kubus.runtime.process.logging")  # first, because it keeps structlog from loading rich
        from kubus.envtest import kube_apiserver

        return kube_apiserver.run(values, parent, selected)
    except flags.StartError as error:
        print(f"{program} (Kubus): {error}", file=sys.stderr)
        report.append(report.FAILED, f"{program}: {error}")
        return EXIT_INVALID_FLAGS


if __name__ == "__main__":
    status = main(sys.argv[1:])
    sys.stdout.flush()
    os._exit(status)  # envtest waits for the exit, and the interpreter's cleanup would take longer than the shutdown
