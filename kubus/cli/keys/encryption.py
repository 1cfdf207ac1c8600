"""`kubus encryption`: show and change how Secrets are encrypted at rest."""

import datetime
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.admin_lock import admin_lock
from kubus.cli.shared_options import data_dir_option, echo, exit_on_error, fail

if TYPE_CHECKING:
    from kubus.cluster.keys.masters import KeyChangeClient


@click.group("encryption")
def command() -> None:
    """Show and change how Secrets are encrypted at rest.

    A new cluster encrypts Secrets with its own key in DATA/pki/encryption.yaml. These commands need a running cluster
    with all its API servers. If a command is interrupted, run it again.
    """


@command.command("status")
@data_dir_option
def status(data_dir: Path) -> None:
    """Show the keys that each API server encrypts and decrypts with."""
    from kubus.cli.running_cluster import run_with_key_client

    async def print_key_status(key_client: KeyChangeClient) -> None:
        for name, reply in (await key_client.status()).items():
            others = ", ".join(one or "plain text" for one in reply.reads[1:])
            echo(f"{name} (configured by {reply.file}):")
            echo(f"  Secrets are written as {reply.writes or 'plain text'}; also readable: {others or 'none'}")
            if reply.unreadable:
                echo(f"  {reply.unreadable} stored objects cannot be decrypted; see this API server's log")

    run_with_key_client(data_dir, print_key_status)


@command.command("enable")
@data_dir_option
def enable(data_dir: Path) -> None:
    """Encrypt all Secrets, and erase their plaintext from disk."""
    from kubus.api.shared_keys import is_encryption_enabled

    async def enable_encryption(key_client: KeyChangeClient) -> None:
        if is_encryption_enabled(await key_client.read_encryption_config()):
            # an interrupted run may not have reached every API server
            await key_client.update_encryption_config(lambda text: text)
        else:
            await _switch_to_new_key(key_client)
        await _reencrypt_objects(key_client)
        if not (await _compact_history(key_client) and await _defragment_members(key_client)):
            fail("Secrets are encrypted, but their plaintext may still be on disk; run `kubus encryption enable` again")

    _run_with_admin_lock(data_dir, enable_encryption)


@command.command("rotate")
@data_dir_option
def rotate(data_dir: Path) -> None:
    """Create a new key, and encrypt all Secrets with it."""
    from kubus.api.shared_keys import is_encryption_enabled
    from kubus.cluster.keys import encryption

    async def rotate_key(key_client: KeyChangeClient) -> None:
        if not is_encryption_enabled(await key_client.read_encryption_config()):
            fail("Secrets are not encrypted in this cluster; run `kubus encryption enable` first")
        await _switch_to_new_key(key_client)
        await _reencrypt_objects(key_client)
        # In this order: a key that no current object uses can then only be needed by history, which is compacted.
        in_use = await key_client.keys_in_use() if await key_client.wait_for_pending_writes() else None
        if await _compact_history(key_client) and in_use is not None:
            await key_client.update_encryption_config(partial(encryption.without_old_keys, in_use=in_use))
            await _defragment_members(key_client)

    _run_with_admin_lock(data_dir, rotate_key)


@command.command("disable")
@data_dir_option
def disable(data_dir: Path) -> None:
    """Store Secrets as plaintext again."""
    from kubus.cluster.keys import encryption

    async def disable_encryption(key_client: KeyChangeClient) -> None:
        await key_client.update_encryption_config(encryption.with_encryption_disabled)
        await _reencrypt_objects(key_client)

    _run_with_admin_lock(data_dir, disable_encryption)


@command.command("rewrite")
@data_dir_option
def rewrite(data_dir: Path) -> None:
    """Rewrite all objects that are not stored with the current key.

    Run this command after you have edited an EncryptionConfiguration. The command also erases earlier versions of the
    objects from the datastore's files.
    """

    async def rewrite_all(key_client: KeyChangeClient) -> None:
        await _reencrypt_objects(key_client)
        if await _compact_history(key_client):
            await _defragment_members(key_client)

    _run_with_admin_lock(data_dir, rewrite_all, changes_keys=False)


async def _switch_to_new_key(key_client: KeyChangeClient) -> None:
    """Distribute a new encryption key to all API servers, and then make them encrypt with it."""
    from kubus.cluster.keys import encryption

    await key_client.update_encryption_config(
        partial(encryption.with_new_decrypt_only_key, now=datetime.datetime.now(datetime.UTC))
    )
    await key_client.update_encryption_config(encryption.with_newest_key_first)


async def _reencrypt_objects(key_client: KeyChangeClient) -> None:
    await key_client.wait_for_pending_writes()
    with progress.waiting("Rewriting the objects") as work:
        done, unreadable = await key_client.rewrite_objects(lambda so_far: work.advance(so_far - work.completed))
    echo(f"{done} objects rewritten.")
    if unreadable:
        echo(
            f"{unreadable} objects cannot be decrypted and were not rewritten; see `kubus encryption status`", err=True
        )


async def _compact_history(key_client: KeyChangeClient) -> bool:
    """Compact the datastore's history. Print a warning and return False if an API server's release is too old."""
    if await key_client.compact():
        return True
    echo("Warning: old keys and earlier versions of objects are kept until all API servers are upgraded.", err=True)
    return False


async def _defragment_members(key_client: KeyChangeClient) -> bool:
    """Erase compacted history from the datastore members' disks. Print a warning and return False if a member fails."""
    if not key_client.uses_state_actors:
        echo("Earlier versions stay in etcd's files until etcd replaces them; see `etcdctl defrag`.", err=True)
    failures = await key_client.defragment()
    for name, reason in failures.items():
        echo(f"Warning: {name} still has earlier versions of objects on disk: {reason}", err=True)
    return not failures


def _run_with_admin_lock(
    data_dir: Path, work: Callable[[KeyChangeClient], Awaitable[None]], *, changes_keys: bool = True
) -> None:
    """Take the administrative lock, and call `work` with a client that changes the API servers' encryption keys."""
    from kubus.api.shared_keys import KeyFileError
    from kubus.cli.running_cluster import run_with_key_client
    from kubus.cluster.up.records import config_if_started

    with admin_lock(data_dir):
        config = config_if_started(data_dir.absolute())
        if changes_keys and config is not None and (named := config.apiserver.encryption_provider_config):
            fail(
                f"the cluster config selects {named}; edit that file on all control-plane nodes, then run "
                "`kubus encryption rewrite`"
            )
        with exit_on_error(KeyFileError):
            run_with_key_client(data_dir, work)
