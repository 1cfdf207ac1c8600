"""`kubus kubeconfig`: print the administrator's kubeconfig, or create one for another user."""

from functools import partial
from pathlib import Path

import click

from kubus.cli.parameter_types import ANY_TEXT
from kubus.cli.shared_options import (
    data_dir_option,
    echo,
    echo_data,
    exit_on_error,
    fail,
    output_option,
    require_recorded_config,
)
from kubus.cluster import exits
from kubus.cluster.named_clusters import describe_unknown_name
from kubus.path_checks import path_exists
from kubus.runtime.system.output_files import ForeignFileError, own_file_predicate_by_content, write_output_file


@click.command("kubeconfig")
@data_dir_option
@click.option("--user", metavar="NAME", help="Issue a certificate for this user instead of the administrator.")
@click.option(
    "--group", "groups", multiple=True, type=ANY_TEXT, metavar="G", help="A group that the user is in; may be repeated."
)
@click.option("--days", type=click.IntRange(1), help="Days for which the user's certificate is valid. Default: a year.")
@output_option
@click.option("--merge", is_flag=True, help="Merge into the --output file, else $KUBECONFIG, else ~/.kube/config.")
def command(
    data_dir: Path, user: str | None, groups: tuple[str, ...], days: int | None, output: Path | None, merge: bool
) -> None:
    """Print the administrator's kubeconfig.

    --output writes a file for `kubectl --kubeconfig`, and refuses to overwrite anything that Kubus did not write.
    --merge adds the cluster to an existing kubeconfig, and keeps its other entries and its current context.

    A user that you create with --user has no permissions until you bind a role to the user or to one of the user's
    groups, for example with `kubectl create rolebinding jane --clusterrole edit --user jane -n web`. The user's
    certificate cannot be revoked. To remove access, delete the role bindings.
    """
    if not user and (groups or days):
        fail("--group and --days require --user", exits.USAGE)
    path = data_dir.absolute() / "kubeconfig"
    try:
        text = _without_user_added_entries(path.read_text(errors="replace"), data_dir.absolute())
    except FileNotFoundError:
        advice = describe_unknown_name(data_dir) or "; run `kubus up` to create it"
        fail(f"{path} does not exist yet{advice}", exits.NOT_RUNNING)
    except OSError as error:
        fail(f"{path}: {error.strerror}")
    if user:
        text = _create_user_kubeconfig(text, data_dir.absolute(), user, tuple(filter(None, groups)), days)
    if merge:
        _merge_into_kubeconfig(data_dir.absolute(), text, output, user)
    elif output is None:
        echo_data(text, nl=False)
    else:
        _write_kubeconfig(text, output)


def _without_user_added_entries(text: str, data_dir: Path) -> str:
    """Return the kubeconfig without the entries that the user added, which may hold credentials for other clusters."""
    from kubus.cluster.keys import kubeconfig, kubeconfig_merge

    if kubeconfig_merge.is_generated_by_kubus(text):
        return text
    from kubus.cluster.up.records import recorded_local_nodes

    config = require_recorded_config(data_dir)
    try:
        return kubeconfig.render(data_dir, config, recorded_local_nodes(data_dir))
    except kubeconfig.EndpointUnknownError as error:
        fail(f"{error}; run `kubus up` first", exits.NOT_RUNNING)


def _write_kubeconfig(text: str, output: Path) -> None:
    from kubus.cluster.keys.kubeconfig_merge import is_generated_by_kubus

    try:
        write_output_file(
            output,
            text,
            own_file_predicate_by_content(lambda content: is_generated_by_kubus(content.decode(errors="replace"))),
        )
    except ForeignFileError:
        fail(f"{output} has content that Kubus did not write; add --merge to keep it, or choose another file")
    except OSError as error:
        fail(f"{output} was not written: {error.strerror}")


def _merge_into_kubeconfig(data_dir: Path, text: str, output: Path | None, user: str | None) -> None:
    from kubus.cluster.keys.kubeconfig_merge import with_user_prefixed_contexts
    from kubus.cluster.keys.user_kubeconfig import KubeconfigUpdateError, default_kubeconfig, merge_context

    text = with_user_prefixed_contexts(text, user) if user else text
    with exit_on_error(KubeconfigUpdateError):
        merge_context(data_dir, text, output or default_kubeconfig(), partial(echo, err=True))


def _create_user_kubeconfig(
    administrators: str, data_dir: Path, user: str, groups: tuple[str, ...], days: int | None
) -> str:
    from kubus.cluster.keys.kubeconfig import with_user_credentials
    from kubus.cluster.keys.pki import LEAF_LIFETIME_DAYS, PkiError, PkiPaths, issue_client_certificate

    pki = PkiPaths(data_dir / "pki")
    if not path_exists(pki.ca_key):
        fail(f"the CA key {pki.ca_key} is not on this machine; create user certificates on a control-plane machine")
    try:
        return with_user_credentials(
            administrators, user, *issue_client_certificate(pki, user, groups, days or LEAF_LIFETIME_DAYS)
        )
    except (PkiError, OSError, ValueError, OverflowError) as error:
        fail(f"cannot issue a certificate for {user}: {error}")
