"""The options of `kubus chaos` that test a web service."""

from collections.abc import Callable
from typing import Any

import click

from kubus.cli.debugging.chaos_simulation import refuse_given
from kubus.cli.shared_options import exit_on_error
from kubus.cluster import exits

_OPTIONS = (
    click.option(
        "--url",
        metavar="URL",
        help="Send steady HTTP traffic to this URL, and explain dropped requests. The URL names a Service of the "
        "selected Pods, an Ingress, or an application that calls those Pods. With this option, the default "
        "faults are one rollout, one scale-down and one drain.",
    ),
    click.option("--request-method", metavar="METHOD", help="HTTP method of the requests to --url. Default: GET."),
    click.option("--request-body", metavar="TEXT", help="Body of each request. Set its Content-Type with --header."),
    click.option("--request-rate", type=float, help="Requests to --url per second. Default: 50."),
    click.option(
        "--request-timeout",
        type=float,
        help="Seconds after which an unanswered request counts as dropped. Default: 10.",
    ),
    click.option(
        "-H",
        "--header",
        "headers",
        multiple=True,
        metavar="'NAME: VALUE'",
        help="Send this header to --url. Can be repeated.",
    ),
    click.option("--max-error-percent", type=float, help="Share of the requests that may be dropped. Default: 0."),
    click.option(
        "--endpoint-lag",
        type=float,
        help="Seconds for which a deleted Pod still gets traffic in a rollout, scale-down or drain. Default: 2. If "
        "you set both this option and --url, the lag also applies during the faults of --action.",
    ),
)
FIELDS = {
    "request_method": "method",
    "request_body": "body",
    "request_rate": "rate",
    "request_timeout": "timeout_s",
    "max_error_percent": "max_error_percent",
}


def with_traffic_options(command: Callable[..., None]) -> Callable[..., None]:
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def read_traffic_options(values: dict[str, Any]) -> dict[str, Any]:
    """Return these options as fields of `ChaosOptions`, or exit."""
    from kubus.chaos.web.traffic import Traffic

    traffic = None
    if values["url"] is None:
        refuse_given([*FIELDS, "headers"], "needs --url")
    elif not all(":" in header for header in values["headers"]):
        raise click.UsageError("--header must have the form 'NAME: VALUE'")
    else:
        headers = {name: value.strip() for name, value in (header.split(":", 1) for header in values["headers"])}
        given = {field: values[name] for name, field in FIELDS.items() if values[name] is not None}
        with exit_on_error(ValueError, status=exits.USAGE):
            traffic = Traffic(values["url"], headers=headers, **given)
    return {"traffic": traffic, "endpoint_lag_s": values["endpoint_lag"]}
