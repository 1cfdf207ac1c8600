"""A pytest plugin that runs the collected tests once as they are, and then once for each mutant.

pytest's process only collects. Each run is a fork of it, which replaces the code of the imported functions. Processes
that a test forks inherit the mutant, but a program that it executes does not.
"""

import ast
import contextlib
import faulthandler
import gc
import importlib
import math
import mmap
import os
import pickle
import resource
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import CodeType, FunctionType

import pytest
from _pytest.runner import runtestprotocol

from tests.tools.mutation.mutants import Mutant, outermost_functions

# A mutant that makes a test this much slower counts as noticed. The limit on elapsed time allows for a busy machine.
SLOWDOWN, EXTRA_CPU_S, EXTRA_ELAPSED_S = 10, 2.0, 10.0
MAX_MEMORY_BYTES = 8 << 30  # a mutant can allocate in an endless loop
PASSED, TEST_FAILED, RUNNER_FAILED = 0, 90, 91  # exit statuses of a run
REACHED = "__reached__"  # a global of each mutated module, with a byte for each line
PROGRESS_FILE, BASELINE_FILE = "progress", "baseline"


@dataclass(frozen=True)
class Baseline:
    """What a test does without a mutant."""

    seconds: float
    cpu_s: float
    lines: dict[Path, set[int]]


@dataclass(frozen=True)
class Outcome:
    mutant: Mutant
    is_reached: bool
    noticed_by: str | None


class LoadedModule:
    """An imported module whose functions can get the code of its changed syntax tree."""

    def __init__(self, file: Path, tree: ast.Module) -> None:
        parts = file.with_suffix("").parts
        name = ".".join(parts if parts[0] == "kubus" or not Path("kubus", parts[0]).exists() else ("kubus", *parts))
        self.module, self.tree = importlib.import_module(name.removesuffix(".__init__")), tree
        self.reached = mmap.mmap(-1, len(file.read_text().splitlines()) + 1)  # shared with forked processes
        self.functions: dict[tuple[str, int], list[FunctionType]] = defaultdict(list)

    def load_tree(self) -> None:
        for code in _codes(compile(ast.fix_missing_locations(self.tree), self.module.__file__, "exec")):
            for function in self.functions[code.co_qualname, code.co_firstlineno]:
                function.__code__ = code

    def instrument(self) -> None:
        setattr(self.module, REACHED, self.reached)
        for function in outermost_functions(self.tree):
            for node in list(ast.walk(function)):
                for name in ("body", "orelse", "finalbody"):
                    if isinstance(block := getattr(node, name, None), list):
                        block[:] = [each for statement in block for each in (_mark(statement), statement)]
        self.load_tree()

    def take_reached_lines(self) -> set[int]:
        lines = {line for line, is_reached in enumerate(self.reached[:]) if is_reached}
        self.reached[:] = bytes(len(self.reached))
        return lines


def _codes(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)


def _mark(statement: ast.stmt) -> ast.stmt:
    return ast.increment_lineno(ast.parse(f"{REACHED}[{statement.lineno}] = 1").body[0], statement.lineno - 1)


def _find_functions(modules: list[LoadedModule]) -> None:
    """Decorators hide functions from their modules' attributes, but not from the garbage collector."""
    by_file = {each.module.__file__: each for each in modules}
    gc.unfreeze()
    for function in (each for each in gc.get_objects() if type(each) is FunctionType):
        code = function.__code__
        if (module := by_file.get(code.co_filename)) and code.co_name != "<lambda>":  # lambdas can share a line
            module.functions[code.co_qualname, code.co_firstlineno].append(function)
    gc.freeze()


class Runner:
    def __init__(
        self,
        trees: dict[Path, ast.Module],
        mutants: list[Mutant],
        report: Callable[[Outcome], None],
        *,
        jobs: int = 1,
        max_test_s: float = math.inf,
    ) -> None:
        self._trees, self._mutants, self._report = trees, mutants, report
        self._jobs, self._max_test_s = jobs, max_test_s
        self._modules: dict[Path, LoadedModule] = {}
        self._tests: list[pytest.Item] = []
        self._baselines: list[Baseline] = []
        self._directories: dict[int, Path] = {}  # of the running children, by process ID
        self._noticed: Counter[tuple[ast.AST, int]] = Counter()  # by function and test

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed or not session.items:
            pytest.exit("The tests could not be collected, or there are none.", pytest.ExitCode.USAGE_ERROR)
        self._tests = session.items
        self._modules = {file: LoadedModule(file, tree) for file, tree in self._trees.items()}
        _find_functions(list(self._modules.values()))
        try:
            self._fork(self._measure_baseline)
            with self._next_ended() as (_, status, directory):
                if status != PASSED:
                    pytest.exit("A test fails without a mutant.", pytest.ExitCode.TESTS_FAILED)
                self._baselines = pickle.loads((directory / BASELINE_FILE).read_bytes())
            self._try_mutants()
        finally:
            while self._directories:
                os.kill(next(iter(self._directories)), signal.SIGKILL)
                with self._next_ended():
                    pass
        return True

    def _try_mutants(self) -> None:
        waiting, running = self._mutants[::-1], {}
        while waiting or running:
            if waiting and len(running) < self._jobs:
                mutant = waiting.pop()
                if tests := self._tests_that_reach(mutant):
                    running[self._fork(partial(self._run_mutant, mutant, tests))] = mutant
                else:
                    self._report(Outcome(mutant, is_reached=False, noticed_by=None))
                continue
            with self._next_ended() as (pid, status, directory):
                mutant, noticed_by = running.pop(pid), None
                if status == RUNNER_FAILED or not (directory / PROGRESS_FILE).exists():
                    pytest.exit(f"Could not try {mutant}", pytest.ExitCode.INTERNAL_ERROR)
                if status != PASSED:
                    last = int((directory / PROGRESS_FILE).read_text().split()[-1])
                    self._noticed[mutant.function, last] += 1
                    noticed_by = self._tests[last].nodeid
            self._report(Outcome(mutant, is_reached=True, noticed_by=noticed_by))

    def _tests_that_reach(self, mutant: Mutant) -> list[int]:
        """Begin with the tests that have noticed other mutants of the function, and then with the quickest."""
        tests = [
            index
            for index, baseline in enumerate(self._baselines)
            if mutant.statement.lineno in baseline.lines[mutant.file] and baseline.cpu_s <= self._max_test_s
        ]
        return sorted(tests, key=lambda test: (not self._noticed[mutant.function, test], self._baselines[test].seconds))

    def _fork(self, run: Callable[[Path], bool]) -> int:
        directory = Path(tempfile.mkdtemp(prefix="kubus-mutant-"))
        directory.chmod(0o755)
        if pid := os.fork():
            self._directories[pid] = directory
            return pid
        status = RUNNER_FAILED
        try:
            os.setsid()
            resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
            self._tests[0].config._tmp_path_factory._basetemp = directory
            status = PASSED if run(directory) else TEST_FAILED
        except BaseException:
            self._print(traceback.format_exc())
        finally:
            os._exit(status)

    @contextlib.contextmanager
    def _next_ended(self) -> Iterator[tuple[int, int, Path]]:
        pid, status = os.wait()
        directory = self._directories.pop(pid)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)  # what an interrupted test has left running
        try:
            yield pid, os.waitstatus_to_exitcode(status), directory
        finally:
            shutil.rmtree(directory)

    def _print(self, text: str) -> None:
        with self._tests[0].config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
            print(text, file=sys.stderr, flush=True)

    def _measure_baseline(self, directory: Path) -> bool:
        for module in self._modules.values():
            module.instrument()
        baselines = []
        for test, following in zip(self._tests, [*self._tests[1:], None], strict=True):
            began_s, began_cpu_s = time.monotonic(), time.process_time()
            if failures := [each for each in runtestprotocol(test, log=False, nextitem=following) if each.failed]:
                self._print(f"{test.nodeid}\n{failures[0].longreprtext}")
                return False
            lines = {file: module.take_reached_lines() for file, module in self._modules.items()}
            baselines.append(Baseline(time.monotonic() - began_s, time.process_time() - began_cpu_s, lines))
        (directory / BASELINE_FILE).write_bytes(pickle.dumps(baselines))
        return True

    def _run_mutant(self, mutant: Mutant, tests: list[int], directory: Path) -> bool:
        mutant.plant()
        self._modules[mutant.file].load_tree()
        self._tests[0].config.pluginmanager.register(_ExitAtFirstFailure())
        faulthandler.disable()  # a crash is one way to notice a mutant
        with (directory / PROGRESS_FILE).open("w", buffering=1) as progress:
            for test, following in zip(tests, [*(self._tests[each] for each in tests[1:]), None], strict=True):
                print(test, file=progress)
                limit_s = SLOWDOWN * self._baselines[test].seconds
                signal.setitimer(signal.ITIMER_PROF, limit_s + EXTRA_CPU_S)  # both signals end the process
                signal.setitimer(signal.ITIMER_REAL, limit_s + EXTRA_ELAPSED_S)
                try:
                    reports = runtestprotocol(self._tests[test], log=False, nextitem=following)
                except KeyboardInterrupt:  # raised by the mutant, because this process has no terminal
                    return False
                if any(report.failed for report in reports):
                    return False
        return True


class _ExitAtFirstFailure:
    """Formatting a failure takes longer than most tests."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            os._exit(TEST_FAILED)
