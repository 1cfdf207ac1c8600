"""The ways in which people write a workload: functions or commands, errors raised or returned, and the route."""

import http.client
import itertools

import kubus

WAYS = [
    "-".join(words) for words in itertools.product(("functions", "commands"), ("raise", "return"), ("pods", "service"))
]


def create_workload(way: str, model: str, port: int, **options) -> kubus.Workload:
    form, errors, route = way.split("-")
    options |= {"model": model} | ({"routes": ["service/store"]} if route == "service" else {})
    if form == "commands":  # BusyBox starts several times faster than curl
        fetch = f"busybox wget -Y off -qO- http://$HOST:{port}%s"
        fetch = fetch if errors == "raise" else f"echo GET %s | busybox nc $HOST {port}"
        return kubus.Workload(fetch % "/write/$KEY/$VALUE", fetch % "/read/$KEY", **options)

    def get(member: kubus.Member, path: str) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(member.host, port)
        connection.request("GET", path)
        response = connection.getresponse()
        if errors == "raise" and response.status != 200:
            raise OSError(response.read().decode())
        return response

    def write(member, key, value):
        return get(member, f"/write/{key}/{value}")

    def read(member, key=""):
        return get(member, f"/read/{key}").read()

    add = write if model == "register" else lambda member, value: write(member, "", value)
    return kubus.Workload(add, read, **options)
