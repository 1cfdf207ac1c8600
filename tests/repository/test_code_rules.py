"""Checks the coding rules: imports, file and function sizes, module names and banned calls."""

import ast
import functools
import gc
import graphlib
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.tools.signatures import signatures

ROOT = Path(__file__).resolve().parents[2]
LINKED = ("bus", "runtime", "actors")  # top-level directories that kubus/ links to
FILE_LINES, FUNCTION_LINES = 600, 70
MAX_UNTYPED_SHARE = 0.15  # leaves room for the code that handles objects of any kind, and patches
VAGUE_NAMES = {"utils", "util", "helpers", "helper", "common", "misc", "manager"}
BANNED_MODULES = {"pickle", "marshal", "shelve", "dill"}  # nothing that a peer sends is ever unpickled
GENERATED = re.compile(r"(_pb2|_pb2_grpc|/api_types/\w+_v\d\w*)\.py$")
BANNED_CALLS = {"eval"}
IMPORTED = re.compile(r"^ *from (kubus\.[\w.]+) import (?:\(([^)]*)\)|(.*))", re.M)
TRUTH_NAME = re.compile(r"bool|any|all|startswith|endswith|exists|is[a-z]+|_?(is|has|was|can|are|needs)_\w+")
PLAIN_TASK = re.compile(r"asyncio\.(create_task|ensure_future)|[\w.]*loop(\(\))?\.create_task")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
HAND_SOCKETS_OVER = {"aiohttp", "aiohappyeyeballs"}  # to the loop, for TLS


def sources() -> list[Path]:
    found = [path for top in (*LINKED, "kubus") for path in sorted((ROOT / top).rglob("*.py"))]
    found = [path for path in found if path.resolve() == path]
    return [path for path in found if not GENERATED.search(str(path))]


@functools.cache
def nodes(tree: ast.AST) -> list[ast.AST]:
    """Return all AST nodes of a file. The result is cached because most rules need it."""
    return list(ast.walk(tree))


def imports(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the line and module name of each import, without the prefix `kubus.`."""
    for node in nodes(tree):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name.removeprefix("kubus.")) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            inside = [alias.name for alias in node.names] if node.module == "kubus" else [node.module]
            yield from ((node.lineno, module.removeprefix("kubus.")) for module in inside)


def test_all_imports_use_the_kubus_package(trees):
    """A user's project may have its own package named `actors` or `configs`."""
    former = [
        f"{path}:{node.lineno}"
        for path, tree in trees.items()
        for node in nodes(tree)
        for name in (
            [alias.name for alias in node.names]
            if isinstance(node, ast.Import)
            else [node.module or ""]
            if isinstance(node, ast.ImportFrom)
            else []
        )
        if name.split(".")[0] in {*LINKED, "configs"}
    ]
    assert former == []


@pytest.fixture(scope="module")
def trees() -> dict[Path, ast.Module]:
    gc.disable()  # the trees are millions of objects without cycles, which the collector would scan again and again
    try:
        parsed = {path.relative_to(ROOT): ast.parse(path.read_text()) for path in sources()}
        gc.freeze()
    finally:
        gc.enable()
    return parsed


def test_the_source_does_not_import_tests(trees):
    """import-linter checks the layers within the source (setup.cfg)."""
    assert [path for path, tree in trees.items() if any(name.startswith("tests") for _, name in imports(tree))] == []


def test_the_command_line_has_no_import_cycle():
    """Imports inside functions count too."""
    graph: dict[str, set[str]] = {}
    for path in (ROOT / "kubus/cli").rglob("*.py"):
        imported = graph[".".join(path.relative_to(ROOT).with_suffix("").parts)] = set()
        for module, enclosed, inline in IMPORTED.findall(path.read_text()):
            names = re.findall(r"\w+", enclosed or inline.partition("#")[0])
            imported |= {module, *(f"{module}.{name}" for name in names)}
    assert "kubus.cli.program.version" in graph["kubus.cli.root"]
    graphlib.TopologicalSorter(graph).prepare()


def test_import_cycles_in_linked_directories_are_relative(trees):
    """An editor takes actors/x.py and kubus/actors/x.py for two modules, whose classes are incompatible.

    The two meet only if the imports of an open file lead back to it. Relative imports lead back to the same copy.
    """
    modules = {".".join(path.with_suffix("").parts).removesuffix(".__init__"): path for path in trees}
    graph: dict[str, set[str]] = {module: set() for module, path in modules.items() if path.parts[0] in LINKED}
    absolute = set()
    for module, imported in graph.items():
        for node in (each for each in nodes(trees[modules[module]]) if isinstance(each, ast.ImportFrom)):
            package = modules[module].parts[: -node.level]
            base = ".".join(filter(None, (*package, node.module))).removeprefix("kubus.")
            targets = {name if (name := f"{base}.{alias.name}") in graph else base for alias in node.names}
            imported |= targets & graph.keys()
            absolute |= {(module, target) for target in targets & graph.keys() if not node.level}

    @functools.cache
    def reachable(start: str) -> set[str]:
        found, new = set(), {start}
        while new:
            found |= new
            new = {target for module in new for target in graph[module]} - found
        return found

    assert "actors.state.raft.node" in reachable("actors.state.raft.leader")
    assert sorted((module, target) for module, target in absolute if module in reachable(target)) == []


def test_test_files_are_not_imported():
    """Tests share code through fixtures and support modules."""
    imports_test_file = re.compile(r"^ *(from|import) tests\b.*[. ](test|long)_\w+", re.M)
    assert [path for path in (ROOT / "tests").rglob("*.py") if imports_test_file.search(path.read_text())] == []


def called(tree: ast.AST) -> set[str]:
    return {ast.unparse(node.func) for node in ast.walk(tree) if isinstance(node, ast.Call)}


def is_polling_helper(function: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Return whether a function sleeps in a loop that uses the result of calling one of the function's parameters."""
    parameters = {parameter.arg for parameter in (*function.args.args, *function.args.kwonlyargs)}
    return any(
        parameters & called(node.value if isinstance(node, ast.Assign) else node.test)
        for loop in ast.walk(function)
        if isinstance(loop, ast.While | ast.For) and called(loop) & {"time.sleep", "asyncio.sleep", "sleep"}
        for node in ast.walk(loop)
        if isinstance(node, ast.While | ast.If | ast.Assign)
    )


def test_tests_have_one_polling_helper():
    helpers = [
        f"{path.relative_to(ROOT)}: {function.name}"
        for path in sorted((ROOT / "tests").rglob("*.py"))
        if "sleep(" in (text := path.read_text())
        for function in ast.walk(ast.parse(text))
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
        if not function.name.startswith("test_") and is_polling_helper(function)
    ]
    assert helpers == ["tests/support/polling.py: until"]


def test_every_package_in_actors_is_an_actor():
    packages = [path.parent for path in (ROOT / "actors").glob("*/__init__.py")]
    assert packages and [path.name for path in packages if not (path / "actor.py").exists()] == []


@functools.cache
def is_there(module: str, name: str) -> bool:
    """Return whether `from module import name` finds its module. mypy checks the names within modules."""
    place = ROOT / Path(*module.split("."))
    if not place.is_dir():
        return place.with_suffix(".py").exists()
    if (place / name).is_dir() or (place / f"{name}.py").exists():
        return True
    package = ast.parse((place / "__init__.py").read_text())
    return name in {getattr(node, "name", getattr(node, "id", "")) for node in ast.walk(package)}


def test_every_imported_module_exists():
    """mypy treats a missing module as untyped, and does not check tests."""
    gone = []
    for path in [*sources(), *sorted((ROOT / "tests").rglob("*.py"))]:
        for module, several, one in IMPORTED.findall(path.read_text()):
            names = re.findall(r"(?:^|,)\s*(\w+)", several or one)
            gone += [f"{path}: {module} {name}" for name in names if not is_there(module, name)]
    assert gone == []


def test_no_file_and_no_function_is_too_long(trees):
    long = []
    for path, tree in trees.items():
        lines = len((ROOT / path).read_text().splitlines())
        if lines > FILE_LINES:
            long.append(f"{path} has {lines} lines")
        for node in nodes(tree):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                length = (node.end_lineno or node.lineno) - node.lineno + 1
                if length > FUNCTION_LINES:
                    long.append(f"{path}:{node.lineno} {node.name} has {length} lines")
    assert long == []


def test_no_module_has_a_vague_name(trees):
    assert [str(path) for path in trees if path.stem in VAGUE_NAMES] == []


def test_every_module_has_a_docstring(trees):
    silent = [str(path) for path, tree in trees.items() if not ast.get_docstring(tree)]
    assert silent == []


def test_package_docstrings_list_only_existing_modules(trees):
    """A package's docstring lists its modules in indented lines. Directory names end in a slash."""
    wrong = []
    for path, tree in trees.items():
        if path.name != "__init__.py":
            continue
        text = ast.get_docstring(tree, clean=False) or ""
        rows = re.findall(r"^ {0,4}([a-z_0-9/]+(?:, [a-z_0-9/]+)*)  +\S", text, re.M)
        for name in ", ".join(rows).split(", ") if rows else ():
            place = ROOT / path.parent / name
            if not (place.is_dir() if name.endswith("/") else place.with_suffix(".py").exists()):
                wrong.append(f"{path}: {name}")
    assert wrong == []


def test_nothing_banned_is_used(trees):
    broken = []
    for path, tree in trees.items():
        broken += [f"{path}:{n} imports {name}" for n, name in imports(tree) if name.split(".")[0] in BANNED_MODULES]
        for node in nodes(tree):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in BANNED_CALLS:
                broken.append(f"{path}:{node.lineno} calls {node.func.id}")
            if isinstance(node, ast.ExceptHandler) and node.type is None:
                broken.append(f"{path}:{node.lineno} has a bare except")
    assert broken == []


SILENT_PATH_METHODS = {"exists", "is_dir", "is_file", "is_symlink", "is_socket", "is_block_device", "is_mount"}
# These files run without Kubus, or have a method of their own with such a name.
WITHOUT_PATH_CHECKS = ("kubus/cluster/provider/layer_copy.py", "kubus/cel/")


def silent_path_checks(tree: ast.AST) -> list[int]:
    """Return the lines with a method of `Path` that hides errors. Those of an `os.DirEntry`, named `entry`, do not."""
    methods = [node.func for node in nodes(tree) if isinstance(node, ast.Call) and not node.args]
    methods += [node for node in nodes(tree) if getattr(getattr(node, "value", None), "id", None) == "Path"]
    exempt = {"entry"} if "os.scandir" in called(tree) else set()
    return [
        method.lineno
        for method in methods
        if isinstance(method, ast.Attribute) and method.attr in SILENT_PATH_METHODS
        if ast.unparse(method.value) not in exempt
    ]


def test_no_error_is_taken_for_a_missing_file(trees):
    """Use kubus/path_checks.py instead."""
    assert silent_path_checks(ast.parse("(a / b).exists()\nfilter(Path.is_file, c)\nstore.exists(d)")) == [1, 2]
    checked = {path: tree for path, tree in trees.items() if not str(path).startswith(WITHOUT_PATH_CHECKS)}
    assert [f"{path}:{line}" for path, tree in checked.items() for line in silent_path_checks(tree)] == []


def is_truth_value(node: ast.expr) -> bool:
    """A variable or a call is recognized only by its name."""
    if isinstance(node, ast.Compare | ast.BoolOp) or isinstance(getattr(node, "op", None), ast.Not):
        return True
    named = node.func if isinstance(node, ast.Call) else node
    return bool(TRUTH_NAME.fullmatch(getattr(named, "id", getattr(named, "attr", ""))))


def repeats_by_truth_value(node: ast.AST) -> bool:
    """A text or a list is recognized only as a literal, because numbers and arrays may be multiplied like this."""
    if not (isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mult)):
        return False
    sides = (node.left, node.right)
    return any(map(is_truth_value, sides)) and any(
        isinstance(side, ast.List | ast.ListComp | ast.Tuple | ast.JoinedStr)
        or (isinstance(side, ast.Constant) and isinstance(side.value, str | bytes))
        for side in sides
    )


def test_no_text_or_list_is_multiplied_with_a_truth_value(trees):
    """Write a condition as a condition."""
    for example in ("'s' * (n > 1)", "[a] * bool(a)", "(not a) * (b,)", "f'{a}' * self._is_init"):
        assert repeats_by_truth_value(ast.parse(example, mode="eval").body), example
    found = [f"{path}:{n.lineno}" for path, tree in trees.items() for n in nodes(tree) if repeats_by_truth_value(n)]
    assert found == []


def destructive_uses(tree: ast.AST) -> list[str]:
    """Return a file's ways to delete a tree, unmount, or kill by cgroup."""
    names = {getattr(node, key, None) for node in nodes(tree) for key in ("attr", "id", "name")}
    texts = [node.value for node in nodes(tree) if isinstance(node, ast.Constant) and isinstance(node.value, str)]
    uses = sorted(names & {"rmtree", "removedirs", "umount", "umount2"})
    uses += [text for text in texts if re.fullmatch(r"(rm )?-(rf|fr)\b.*|rm -r.*|umount( .*)?|.*cgroup\.kill", text)]
    if "rm" in texts and "-r" in texts:
        uses.append("rm -r")
    if "cgroup.procs" in texts and names & {"kill", "killpg"}:
        uses.append("cgroup.procs with kill")
    return uses


def test_only_one_module_deletes_trees_unmounts_and_kills_by_cgroup(trees):
    uses = {str(path): calls for path, tree in trees.items() if (calls := destructive_uses(tree))}
    assert uses == {
        "runtime/linux/libc.py": ["umount2"],
        "runtime/system/deletion.py": ["rmtree", "umount2", "-rf", "cgroup.procs with kill"],
    }


SIMULATED_CODE = re.compile(
    r"actors/(state|apiserver|scheduler|controller_manager|kubelet)/|kubus/(cel|api/client|node)/|runtime/\w+\.py"
)
UNSEEDED = re.compile(
    r"time\.(time|monotonic|thread_time|process_time|sleep)(_ns)?|random\.(random|uniform|shuffle|SystemRandom)"
    r"|secrets\.(token_\w+|randbits|choice)|os\.urandom|uuid\.uuid4|threading\.Thread|datetime\.now"
)
# Code that needs real containers, connections or secrecy, or that only commands run.
NEVER_SIMULATED = re.compile(
    r"kubelet/(containerd|docker|streaming|volumes/(atomic|nfs))|node/mounting|storage/encryption/|component_metrics"
    r"|snapshots/(archive|restoration)|runtime/(environment|tls)|faults/(stress|stall|queue)_worker|node/disk_images"
    r"|node/block_devices"
)


def test_actors_take_time_randomness_and_threads_from_their_environment(trees):
    """A seed would not reproduce its simulation otherwise."""
    uses = [
        f"{path}:{node.lineno}"
        for path, tree in trees.items()
        if SIMULATED_CODE.match(str(path))
        for node in nodes(tree)
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name)
        if UNSEEDED.fullmatch(f"{node.value.id}.{node.attr}")
    ]
    assert any(use.startswith("runtime/environment.py") for use in uses)
    assert [use for use in uses if not NEVER_SIMULATED.search(use)] == []


def test_commands_use_the_shared_output_and_path_type(trees):
    """`echo` selects the cluster in suggested commands, and `PathType` refuses an empty path."""
    users = {
        path.name
        for path, tree in trees.items()
        if "cli" in path.parts
        for node in nodes(tree)
        if isinstance(node, ast.Attribute) and ast.unparse(node) in ("click.echo", "click.secho", "click.Path")
    }
    assert users == {"shared_options.py", "parameter_types.py"}


def test_every_failpoint_is_listed_by_its_actor(trees):
    """An actor rejects failpoint names that are not in its list."""
    texts = [node.value for tree in trees.values() for node in nodes(tree) if isinstance(node, ast.Constant)]
    passed = {
        node.args[0].value
        for tree in trees.values()
        for node in nodes(tree)
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("trigger_if_armed")
        if isinstance(node.args[0], ast.Constant)
    }
    assert len(passed) > 10
    assert [name for name in sorted(passed) if texts.count(name) < 2] == []


def test_existing_sockets_are_not_upgraded_to_tls_by_the_event_loop(trees):
    """If the peer resets during the handshake, uvloop closes the descriptor and Python closes it again."""
    broken = []
    for path, tree in trees.items():
        broken += [f"{path}:{n} imports {name}" for n, name in imports(tree) if name.split(".")[0] in HAND_SOCKETS_OVER]
        for node in nodes(tree):
            if isinstance(node, ast.Call) and {"sock", "ssl"} <= {keyword.arg for keyword in node.keywords}:
                broken.append(f"{path}:{node.lineno} hands over a socket for TLS")
    assert broken == []


def test_paths_in_the_docs_exist():
    docs = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    named = [(doc.name, path) for doc in docs for path in re.findall(r"`((?:[a-z_]+/)+[\w.-]*)`", doc.read_text())]
    inside = [
        (doc, path)
        for doc, path in named
        if path.partition("/")[0] in {*LINKED, "kubus", "configs", "docs", "examples", "tests"}
    ]
    assert inside != []
    assert [f"{doc}: {path}" for doc, path in inside if not (ROOT / path).exists()] == []


def test_only_one_module_loads_the_c_library(trees):
    """mypy with `--platform darwin` finds Linux-only calls of the standard library, but not those through ctypes."""
    loaders = {str(path) for path, tree in trees.items() for node in nodes(tree) if getattr(node, "attr", "") == "CDLL"}
    assert loaders == {"runtime/linux/libc.py"}


def test_generated_types_are_imported_only_for_type_checking(trees):
    """Importing them would add to the start time and the memory of an actor."""
    statements = [(path, node) for path, tree in trees.items() for node in tree.body]
    unconditional = [(path, node) for path, node in statements if isinstance(node, ast.Import | ast.ImportFrom)]
    assert [path for path, node in unconditional for _, name in imports(node) if name.startswith("api_types")] == []


def test_object_is_defined_once():
    defining = [path for path in sources() if "\nObject = " in path.read_text()]
    assert defining == [ROOT / "runtime/objects.py"], "import Object from kubus.api.meta"


@pytest.mark.parametrize("role", ["controller_manager", "kubelet", "scheduler"])
def test_roles_use_the_generated_types(role):
    """`python -m tests.tools.signatures actors/ROLE` lists the signatures that have Any or an untyped dict."""
    counted = list(signatures(ROOT / "actors" / role))
    assert sum(signature.is_untyped for signature in counted) <= MAX_UNTYPED_SHARE * len(counted)


def unread_tasks(tree: ast.AST) -> Iterator[int]:
    """Yield the line of each plain task in a variable that is only waited for, polled or cancelled."""
    parents = {child: node for node in nodes(tree) for child in ast.iter_child_nodes(node)}
    guarded = {  # the coroutines that handle every exception themselves
        function.name
        for function in nodes(tree)
        if isinstance(function, ast.AsyncFunctionDef) and "except Exception" in ast.unparse(function)
    }

    def is_blind(use: ast.AST) -> bool:
        while isinstance(outer := parents[use], ast.Tuple | ast.List | ast.Starred):
            use = outer
        if isinstance(outer, ast.Attribute):
            return outer.attr in ("cancel", "cancelled", "done")
        is_waited_for = isinstance(outer, ast.Call) and ast.unparse(outer.func) == "asyncio.wait"
        return is_waited_for or isinstance(outer, ast.Compare)

    for node in nodes(tree):
        if not isinstance(node, ast.Assign) or not isinstance(node.value, ast.Call):
            continue
        if not PLAIN_TASK.fullmatch(ast.unparse(node.value.func)) or ast.unparse(node.value).endswith(".wait())"):
            continue  # the wait for an event cannot fail
        if guarded & {name.rpartition(".")[2] for name in called(node.value)}:
            continue
        names, scope = set(map(ast.unparse, node.targets)), node
        while scope in parents and not (isinstance(scope, FUNCTIONS) and all(map(str.isidentifier, names))):
            scope = parents[scope]
        reads = (each for each in ast.walk(scope) if isinstance(getattr(each, "ctx", None), ast.Load))
        if all(is_blind(use) for use in reads if ast.unparse(use) in names):
            yield node.lineno


def test_the_failure_of_every_task_is_seen(trees):
    """`Task.cancel` discards an earlier exception. Read the result, or use a TaskGroup or `background.spawn`."""
    unread = "async def f():\n t = asyncio.create_task(g())\n await asyncio.wait([t])\n t.cancel()\n"
    assert list(unread_tasks(ast.parse(unread))) == [2] and not list(unread_tasks(ast.parse(f"{unread} t.result()")))
    with_tasks = [path for path in trees if PLAIN_TASK.search((ROOT / path).read_text())]
    assert [f"{path}:{line}" for path in with_tasks for line in unread_tasks(trees[path])] == []
