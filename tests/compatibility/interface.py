"""Describe the interface that a release promises to programs, and compare today's with it.

The interface is a map from a name to its parameters. It covers what the manual offers: the Python API, the options of
the pytest plugin, the commands, the config keys, the HTTP routes and the bus methods. To record a release, run this in
a checkout of it:

    PYTHONPATH=. python tests/compatibility/interface.py >tests/compatibility/releases/VERSION-COMMIT.txt

The file imports nothing from `tests`, so that a later version of it also runs against that checkout.
"""

import ast
import enum
import functools
import importlib
import inspect
import json
import os
import pkgutil
import re
import sys
import typing
from annotationlib import Format
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import click
import msgspec

# Parameters are written as in a signature, without types and values: `name`, `name=`, `*`, `*args`, `**kwargs`.
Interface = dict[str, list[str]]
NOT_CALLABLE = "-"

BUS_CLIENT = "kubus.bus:Client"  # the only public name beside `kubus.__all__` and `kubus.api_types`
FIXTURE_CLASS = "kubus.testing.cluster:Cluster"  # only the fixture constructs it
PYTHON_API_PAGE = Path("docs/reference/python-api.md")
ROUTE_PAGES = (
    Path("docs/reference/kubelet.md"),
    *Path("docs").glob("*/monitoring.md"),
    *Path("docs").glob("*/debugging.md"),
)
KUBELET_PROXY = "/api/v1/nodes/w1/proxy"


def parameters(thing: object) -> list[str]:
    """Return the parameters of a function or class, or the keys of a TypedDict."""
    if typing.is_typeddict(thing):
        return ["*", *(key if key in thing.__required_keys__ else f"{key}=" for key in thing.__annotations__)]
    if not (inspect.isroutine(thing) or inspect.isclass(thing)) or isinstance(
        thing, enum.EnumType | functools.cached_property
    ):
        return [NOT_CALLABLE]
    try:
        signature = inspect.signature(thing, annotation_format=Format.FORWARDREF)
    except ValueError:  # built-in constructors, such as that of Exception
        return ["*args"]
    found: list[str] = []
    for each in signature.parameters.values():
        if each.kind is each.KEYWORD_ONLY and not any(name.startswith("*") for name in found):
            found.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        found.append(f"{stars}{each.name}{'' if each.default is each.empty else '='}")
    return found


def incompatibilities(released: list[str], current: list[str]) -> list[str]:
    """Return why a call that was valid with the released parameters can fail with the current ones."""
    if released == [NOT_CALLABLE]:
        return []
    if current == [NOT_CALLABLE]:
        return ["is no longer callable"]
    found = []
    old, new = _named(released), _named(current)
    if _positional(current)[: len(_positional(released))] != _positional(released):
        found.append(f"the positional parameters no longer begin with {', '.join(_positional(released))}")
    found += [f"{name} is gone" for name in old if name not in new]
    found += [f"{name} is now required" for name, optional in new.items() if not optional and old.get(name, True)]
    found += [f"{stars}args is gone" for stars in _variadic(released) - _variadic(current)]
    return found


def _named(names: list[str]) -> dict[str, bool]:
    """Return for each named parameter whether it is optional."""
    return {name.removesuffix("="): name.endswith("=") for name in names if not name.startswith("*")}


def _positional(names: list[str]) -> list[str]:
    end = next((index for index, name in enumerate(names) if name.startswith("*")), len(names))
    return [name.removesuffix("=") for name in names[:end]]


def _variadic(names: list[str]) -> set[str]:
    return {"*" * name.count("*") for name in names if name.startswith("*") and name != "*"}


def resolve(name: str) -> object:
    """Return the object that `module:name` or `module:Class.member` refers to. Raises AttributeError or ImportError.

    A member must be defined by a class of Kubus. If an override is deleted, a library's base class still has the name,
    but not the released behaviour. An instance attribute resolves to None.
    """
    module, _, path = name.partition(":")
    top, _, member = path.partition(".")
    value = getattr(importlib.import_module(module), top)
    if not member:
        return value
    if member in _class_members(value):
        return getattr(value, member)
    if member in _instance_attributes(value):
        return None
    raise AttributeError(f"no class of Kubus defines {name}")


def python_api() -> Interface:
    """Return the public Python names, with those members and constructors of classes that the manual shows."""
    code = _code_in_manual()
    shown = set(re.findall(r"\w+", code))
    listed = set(re.findall(r"`(?:async )?(\w+)[`(]", _site_text(PYTHON_API_PAGE)))
    names = [*(f"kubus:{name}" for name in importlib.import_module("kubus").__all__), BUS_CLIENT, FIXTURE_CLASS]
    found = {name: parameters(resolve(name)) for name in (*names, *_api_types())}
    for name in names:
        if inspect.isclass(kind := resolve(name)):
            members = (_class_members(kind) & shown) | (_instance_attributes(kind) & listed)
            found |= {f"{name}.{member}": parameters(resolve(f"{name}.{member}")) for member in members}
            if not re.search(rf"\b{kind.__name__}\(", code):
                found[name] = [NOT_CALLABLE]
    return dict(sorted(found.items()))


def _site_text(page: Path) -> str:
    """Return a page with its generated parts, as `tests.support.pages.site_text` does."""
    return re.sub(r"<!-- generated: (\S+:\w+) -->", lambda line: pkgutil.resolve_name(line[1])(), page.read_text())


def _code_in_manual() -> str:
    pages = [Path("README.md"), *(page for page in Path("docs").rglob("*.md") if "internals" not in page.parts)]
    spans = [span for page in pages for span in re.findall(r"(?s)```.*?```|`[^`]+`", _site_text(page))]
    return "\n".join([*spans, *(file.read_text() for file in Path("examples").rglob("*.py"))])


def _api_types() -> Iterator[str]:
    for entry in pkgutil.iter_modules(importlib.import_module("kubus.api_types").__path__, "kubus.api_types."):
        module = importlib.import_module(entry.name)
        yield from (f"{entry.name}:{name}" for name, kind in vars(module).items() if typing.is_typeddict(kind))


def _class_members(kind: type) -> set[str]:
    names = {name for base in filter(_is_kubus, kind.__mro__) for name in vars(base)}
    return {name for name in names if not name.startswith("_") and hasattr(kind, name)}


@functools.cache
def _instance_attributes(kind: type) -> set[str]:
    """Return the names that the methods of a class assign to `self`."""
    trees = [ast.parse(inspect.getsource(base)) for base in filter(_is_kubus, kind.__mro__)]
    attributes = [node for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Attribute)]
    return {node.attr for node in attributes if isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self"}


def _is_kubus(kind: type) -> bool:
    return kind.__module__.partition(".")[0] in ("kubus", "bus", "runtime", "actors")


def click_commands() -> list[tuple[str, click.Command]]:
    """Return each command and subcommand with its name in a record."""
    found = [("command kubus", importlib.import_module("kubus.cli.root").kubus)]
    for name, command in found:
        if isinstance(command, click.Group):
            context = click.Context(command)
            found += [(f"{name} {sub}", command.get_command(context, sub)) for sub in command.list_commands(context)]
    return found


def commands() -> Interface:
    """Return each command with its arguments, and its options as keyword parameters."""
    found: Interface = {}
    for name, command in click_commands():
        arguments = [each for each in command.params if isinstance(each, click.Argument)]
        options = [each for each in command.params if isinstance(each, click.Option)]
        found[name] = [
            *(f"argument{index}{'' if each.required else '='}" for index, each in enumerate(arguments, start=1)),
            "*",
            *(f"{flag}{'' if each.required else '='}" for each in options for flag in each.opts + each.secondary_opts),
        ]
    return found


def pytest_options() -> Interface:
    """Return the flags, ini keys and fixtures of the pytest plugin."""
    fixtures = [name for name in vars(importlib.import_module("kubus.testing.plugin")) if name.startswith("kubus")]
    return {"pytest plugin": ["*", *(f"{name}=" for name in sorted([*pytest_defaults(), *fixtures]))]}


def pytest_defaults() -> dict[str, object]:
    """Return the default of each flag and ini key of the plugin. It adds some only while pytest starts."""
    plugin = importlib.import_module("kubus.testing.plugin")
    with mock.patch.dict(os.environ, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", PYTEST_ADDOPTS=""):
        arguments = ["--noconftest", "--capture=no", "--assert=plain", "-c", os.devnull]
        config = importlib.import_module("_pytest.config")._prepareconfig(arguments, [plugin])
    config._ensure_unconfigure()
    options = config._parser.getgroup("kubus").options
    flags = {name: getattr(config.option, option.dest) for option in options for name in option.names()}
    return flags | {name: config.getini(name) for name in config._parser._inidict if name.startswith("kubus")}


def api_routes(version: str, paths: Iterable[str]) -> Interface:
    """Return the resources that a cluster serves with their verbs, and those of `paths` that answer a GET request."""
    routes: Interface = {}
    with importlib.import_module("kubus.simulation.cluster").InProcessCluster(
        nodes=1, kubernetes_version=version
    ) as cluster:
        for path in sorted({*paths, *json.loads(cluster.request("GET", "/").body)["paths"]}):
            reply = cluster.request("GET", path, accept="*/*")
            if reply.status == 200:
                routes[f"route {version} {path}"] = ["*", "get="]
            if reply.status == 200 and re.fullmatch(r"/api/v1|/apis/[^/]+/[^/]+", path):
                for resource in json.loads(reply.body)["resources"]:
                    verbs = [f"{verb}=" for verb in resource["verbs"]]
                    routes[f"resource {version} {path}/{resource['name']}"] = ["*", *verbs]
    return routes


def _documented_paths() -> list[str]:
    """Return the candidates for routes: each path in the manual, on the API server and on a kubelet."""
    paths = {path for page in ROUTE_PAGES for path in re.findall(r"`(/[a-z/]+)`", page.read_text())}
    return [prefix + path for path in paths for prefix in ("", KUBELET_PROXY)]


def envtest_routes() -> Interface:
    """Return the paths of envtest's control API, with the fields of their requests."""
    prefix = importlib.import_module("kubus.envtest.server").CONTROL_PREFIX
    actor = SimpleNamespace(setup=SimpleNamespace(data_dir=Path(), run_dir=Path()))
    operations = importlib.import_module("kubus.envtest.control_api").ControlApi(actor, None)._operations
    return {
        f"envtest route {prefix}{name}": ["*", *_fields(msgspec.inspect.type_info(request))]
        for name, (request, _) in operations.items()
    }


def config_keys() -> Interface:
    """Return each section of the config with its keys."""
    return {name: ["*", *_fields(kind)] for name, kind in config_structs()}


def config_structs() -> Iterator[tuple[str, object]]:
    return _structs("config", msgspec.inspect.type_info(importlib.import_module("kubus.api.config").ClusterConfig))


def bus_methods() -> Interface:
    """Return the fields of each request and response, in their order on the wire."""
    return {name: _fields(kind) for name, kind in bus_structs()}


def bus_structs() -> Iterator[tuple[str, object]]:
    package = Path(importlib.import_module("kubus").__file__ or "").parent
    request = importlib.import_module("kubus.bus").Request
    patterns = ("actors/**/*messages.py", "actors/*/messages", "runtime/**/*messages.py", "api/*messages.py")
    for path in sorted(path for pattern in patterns for path in package.glob(pattern)):
        module = importlib.import_module(".".join(path.relative_to(package.parent).with_suffix("").parts))
        for kind in vars(module).values():
            if inspect.isclass(kind) and issubclass(kind, request) and kind is not request:
                for part, record in (("request", kind), ("response", kind.reply)):
                    yield from _structs(f"method {kind.method} {part}", msgspec.inspect.type_info(record))


def _structs(name: str, kind: msgspec.inspect.Type, seen: tuple[type, ...] = ()) -> Iterator[tuple[str, object]]:
    """Yield the structs in a type, each with the path of fields that leads to it."""
    if isinstance(kind, msgspec.inspect.StructType):
        name = name if kind.tag is None else f"{name}[{kind.tag}]"
        if kind.cls not in seen:
            yield name, kind
            for field in kind.fields:
                yield from _structs(f"{name}.{field.encode_name}", field.type, (*seen, kind.cls))
        return
    inner = [getattr(kind, part) for part in ("type", "item_type", "value_type") if hasattr(kind, part)]
    for each in [*inner, *getattr(kind, "types", ())]:
        yield from _structs(name, each, seen)


def _fields(kind) -> list[str]:
    return [f"{field.encode_name}{'' if field.required else '='}" for field in kind.fields]


def load(path: Path) -> Interface:
    rows = (line.removesuffix(")").partition("(") for line in path.read_text().splitlines())
    return {name: names.split(", ") if names else [] for name, _, names in rows}


if __name__ == "__main__":
    sys.path[0] = os.getcwd()
    routes = api_routes(importlib.import_module("kubus.api.features").DEFAULT_VERSION, _documented_paths())
    parts = (python_api(), pytest_options(), commands(), config_keys(), routes, envtest_routes(), bus_methods())
    for name, names in (row for part in parts for row in part.items()):
        print(f"{name}({', '.join(names)})")
