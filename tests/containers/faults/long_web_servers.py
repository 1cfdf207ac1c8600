"""`kubus chaos --url` names each common mistake on unchanged servers, and its advice removes it.

In each of five rounds, a mistake must fail one run, and pass two after the advice. hey or wrk sends its own requests
during every run, and must agree. The mistakes of a server are tested at once, each in a namespace.
"""

import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.containers.faults.web_service import LIMIT_S, PORT, Shop, deployed, manifests
from tests.support import installed
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import installing

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

ROUNDS, GREEN_RUNS = 5, 2
PYTHON = Path("/usr/bin/python3")
SLOW_S = 6  # a request that begins at the end of the lag outlasts the preStop sleep, and the short grace period
SERVERS = {
    "nginx": "nginx -e stderr -c /app/nginx.conf",
    "gunicorn": f"python3 -m gunicorn app:wsgi --bind :{PORT} --threads 100 --graceful-timeout ${{GRACE:-30}}",
    "uvicorn": f"python3 -m uvicorn app:asgi --host 0.0.0.0 --port {PORT} --lifespan off --no-access-log "
    "--timeout-graceful-shutdown ${GRACE:-30}",
}
ADVICE = {
    "no-prestop": "Add a preStop sleep",
    "no-probe": "Add a readiness probe",
    "cut": "Make the server finish its requests before it exits",
    "short-grace": "Lengthen the grace period",
    "unavailable": "Allow fewer unavailable Pods",
    "no-budget": "Add a PodDisruptionBudget",
}
APP = f"""
import time

def wsgi(environ, start_response):
    time.sleep({SLOW_S} * (environ["PATH_INFO"] == "/slow"))
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]

async def asgi(scope, receive, send):
    import asyncio
    await asyncio.sleep({SLOW_S} * (scope["path"] == "/slow"))
    await send(dict(type="http.response.start", status=200))
    await send(dict(type="http.response.body", body=b"ok"))
"""
NGINX_CONF = f"""
daemon off; user root; pid /tmp/pid; events {{}}
http {{ access_log off; server {{ listen {PORT}; root /app; location /slow {{ limit_rate 10000; }} }} }}
"""
DOCKERFILE = "FROM kubus.local/toolbox:latest\nCOPY root /\nWORKDIR /app\nSTOPSIGNAL SIG{}\n"


@pytest.fixture(scope="module")
def programs(own_real_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the images servers:TERM and servers:QUIT, and return the directory of the load generators."""
    debian, context = tmp_path_factory.mktemp("debian"), tmp_path_factory.mktemp("image")
    root = context / "root"
    with installing():
        packages = "nginx", "hey", "wrk", "libluajit-5.1-2"
        subprocess.run(["apt-get", "-qq", "download", *packages], cwd=debian, check=True)
        installed.run(
            *installed.PIP, "install", "--quiet", "--target", root / "app", "gunicorn==23.0.0", "uvicorn==0.34.0"
        )
    for package in debian.glob("*.deb"):
        installed.run("dpkg", "-x", package, debian)
    library, nginx = Path("/usr/lib") / PYTHON.resolve().name, debian / "usr/sbin/nginx"
    shutil.copytree(library, f"{root}{library}", ignore=shutil.ignore_patterns("config-*", "test"))
    linked = subprocess.check_output(["ldd", PYTHON, nginx, *library.glob("lib-dynload/*.so")], text=True)
    files = {PYTHON, "/etc/ld.so.cache", *re.findall(r"(/\S+) \(0x", linked)}
    installed.run("cp", "--dereference", "--parents", *files, root)
    shutil.copy(nginx, root / "usr/bin")
    (root / "var/lib/nginx").mkdir(parents=True)
    for name, text in {
        "app.py": APP,
        "nginx.conf": NGINX_CONF,
        "index.html": "ok",
        "slow": "x" * 10500 * SLOW_S,
    }.items():
        (root / "app" / name).write_text(text)
    installed.run(PYTHON, "-m", "compileall", "-qf", "--invalidation-mode=unchecked-hash", root)
    for name in ("TERM", "QUIT"):
        (context / "Dockerfile").write_text(DOCKERFILE.format(name))
        own_real_cluster.kubus("image", "build", str(context), f"servers:{name}", limit_s=LIMIT_S)
    return debian / "usr/bin"


@contextmanager
def independent_load(shop: Shop, programs: Path, path: str) -> Iterator[list[str]]:
    """Provide a list that gets the errors of another load generator when the block ends.

    hey ignores a truncated body, so slow requests come from wrk, whose processes start at different times.
    """
    origin = f"http://{shop.get('service', 'shop')['spec']['clusterIP']}"
    hey = f"exec {programs}/hey -disable-keepalive -t 10"
    eventually(lambda: "[200]\t20 " in shop.cluster.run("sh", "-c", f"{hey} -c 1 -n 20 {origin}").stdout, "Pods answer")
    scripts = [f"{hey} -z 1h -c 2 -q 20 {origin}"]
    if path == "/slow":
        wrk = f"env LD_LIBRARY_PATH={next(programs.parent.glob('lib/*-linux-gnu'))} {programs}/wrk -t 1 -c 2 -d 1h"
        wrk += f" --timeout 10 -H 'Connection: close' {origin}{path}"
        scripts = [f"sleep {number / 2}; exec {wrk}" for number in range(2 * SLOW_S)]
    commands = [shop.cluster.inside(["sh", "-c", script]) for script in scripts]
    processes, errors = [subprocess.Popen(each, stdout=subprocess.PIPE, text=True) for each in commands], []
    try:
        yield errors
    finally:
        for process in processes:
            process.send_signal(signal.SIGINT)
        output = "".join(process.communicate(timeout=LIMIT_S)[0] for process in processes)
    assert re.search(r"\[200\]|[1-9]\d* requests in", output), output
    errors += re.findall(r"Socket errors.*|Non-2xx.*|Error distribution:\s+.*|\[[45]\d\d\]\t\d+ responses", output)


def run_once(shop: Shop, programs: Path, path: str, status: int) -> str:
    with independent_load(shop, programs, path) as errors:
        began_s = time.monotonic()
        done = shop.chaos(*(["--request-rate", "10"] if path == "/slow" else []), url=f"http://shop{path}")
        verdict = re.split(r"\n(?=passed|failed|inconclusive)", done.stdout, maxsplit=1)[-1] + done.stderr
        print(
            f"{shop.namespace}: status {done.returncode} after {time.monotonic() - began_s:.0f} s\n{verdict}",
            flush=True,
        )
    assert (done.returncode, bool(errors)) == (status, bool(status)), (verdict, errors)
    return verdict


def find_and_repair(cluster: Cluster, programs: Path, server: str, mistake: str, number: int) -> None:
    # As in its official image, nginx needs SIGQUIT to finish its requests.
    image = "servers:QUIT" if server == "nginx" and mistake != "cut" else "servers:TERM"
    start = {"no-probe": "sleep 2; ", "cut": "GRACE=${GRACE:-0}; "}.get(mistake, "")  # such as a migration
    path = "/slow" if mistake in ("cut", "short-grace") else "/"
    objects = manifests(image, f"{start}exec {SERVERS[server]}", mistake)
    with deployed(cluster, f"{server}-{mistake}-{number}", objects) as shop:
        shop.wait()
        verdict = run_once(shop, programs, path, status=1)
        assert [name for name, advice in ADVICE.items() if advice in verdict] == [mistake], verdict
        if mistake == "cut":
            (timeout_s,) = re.findall(r"with a timeout of (\d+) s, or set the image's STOPSIGNAL", verdict)
            field, value = ("image", "web=servers:QUIT") if server == "nginx" else ("env", f"GRACE={timeout_s}")
            shop.kubectl("set", field, "deployment/shop", value)
        # Conntrack would lead some of hey's next connections to deleted Pods, unless the Service has a new address.
        shop.kubectl("delete", "service/shop")
        shop.kubectl("expose", "deployment/shop", "--port=80", f"--target-port={PORT}")
        shop.follow(verdict)
        for _ in range(GREEN_RUNS):
            run_once(shop, programs, path, status=0)


@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.parametrize("number", range(ROUNDS))
def test_each_mistake_is_named_and_repaired(own_real_cluster: Cluster, programs: Path, server: str, number: int):
    with ThreadPoolExecutor(len(ADVICE)) as pool:
        trials = {
            name: pool.submit(find_and_repair, own_real_cluster, programs, server, name, number) for name in ADVICE
        }
    if errors := [f"{name}: {trial.exception()!r}" for name, trial in trials.items() if trial.exception()]:
        pytest.fail("\n".join(errors))
