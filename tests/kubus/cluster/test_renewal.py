"""Tests of certificate renewal and expiry warnings over simulated years."""

import asyncio
import base64
import datetime
import shutil

import msgspec
import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from kubus.api.config import ClusterConfig, EtcdConfig, NodeConfig, StateConfig
from kubus.api.machine.data_dir_location import is_original
from kubus.cli.keys import certs
from kubus.cluster.keys import expiry, key_checks, kubeconfig, kubeconfig_merge, pki, user_kubeconfig
from kubus.cluster.keys.renewal import (
    RENEWAL_INTERVAL_S,
    RenewalError,
    renew,
    renew_after_machine_changes,
    renew_periodically,
)
from kubus.cluster.named_clusters import CLUSTERS_DIRECTORY
from tests.simulated.faults.virtual_time import VirtualClock, run

pytestmark = pytest.mark.processes

DAY = datetime.timedelta(days=1)
TIME_S = 550 * 24 * 3600


def today() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


@pytest.fixture
def data_dir(tmp_path):
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["state", "apiserver"])}, state=StateConfig(etcd=EtcdConfig()))
    (tmp_path / "cluster.json").write_bytes(msgspec.json.encode(config))
    pki.ensure_pki(tmp_path, config)
    kubeconfig.write(tmp_path, config)
    return tmp_path


def end_of(path) -> datetime.datetime:
    return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc


def ends(data_dir) -> dict[str, datetime.datetime]:
    return {each.name: each.end for each in expiry.read_expiries(data_dir)}


def test_certificates_of_a_running_cluster_never_expire(data_dir):
    """The simulation covers a year and a half."""
    least_left, first = [], today()
    config = msgspec.json.decode((data_dir / "cluster.json").read_bytes(), type=ClusterConfig)
    leaves = [path for path in (data_dir / "pki").rglob("*.crt") if not path.stem.endswith("ca")]

    async def live() -> None:
        clock = VirtualClock(asyncio.get_running_loop())
        begun = clock.wall()

        async def work() -> None:
            now = first + datetime.timedelta(seconds=clock.wall() - begun)
            pki.ensure_pki(data_dir, config, pki.RenewalOptions(now))
            least_left.append(min(end_of(path) for path in leaves) - now)

        async with asyncio.timeout(TIME_S):
            await renew_periodically(work, clock)

    with pytest.raises(TimeoutError):
        run(live())
    assert len(least_left) == pytest.approx(TIME_S / RENEWAL_INTERVAL_S, rel=0.05)
    assert min(least_left) > 120 * DAY


def test_after_thirteen_months_off_the_next_start_renews_everything(data_dir):
    now = today() + 395 * DAY
    assert len(expiry.expiry_warnings(data_dir, now)) == 9
    assert "the certificate admin expired on" in key_checks.run_credential_checks(data_dir, now)[0].why
    renew(data_dir, now=now)
    assert expiry.expiry_warnings(data_dir, now) == []
    assert ends(data_dir)["kubeconfig"] == ends(data_dir)["admin"] > now + 360 * DAY


def test_only_requested_certificates_are_renewed_and_keep_their_keys(data_dir):
    before, key = ends(data_dir), (data_dir / "pki" / "etcd" / "server.key").read_bytes()
    renew(data_dir, ["etcd/server"], now=today() + 10 * DAY)
    after = ends(data_dir)
    assert {name for name in before if before[name] != after[name]} == {"etcd/server"}
    assert (data_dir / "pki" / "etcd" / "server.key").read_bytes() == key


def verify(certificate: bytes, ca: bytes, now: datetime.datetime) -> None:
    policy = PolicyBuilder().store(Store(x509.load_pem_x509_certificates(ca))).time(now)
    policy.build_server_verifier(x509.DNSName("localhost")).verify(x509.load_pem_x509_certificate(certificate), [])


@pytest.mark.parametrize("years", [-57, 7, 11, 60])
def test_cas_are_renewed_for_the_same_key_and_stay_valid_today(data_dir, years):
    ca, served = data_dir / "pki" / "ca.crt", data_dir / "pki" / "apiserver.crt"
    old_ca, old_served, then = ca.read_bytes(), served.read_bytes(), today() + years * 365 * DAY
    renew(data_dir, now=then)
    new_ca = ca.read_bytes()
    assert new_ca != old_ca
    assert base64.b64encode(new_ca) in kubeconfig.path(data_dir).read_bytes()
    assert expiry.expiry_warnings(data_dir, then) == []
    verify(served.read_bytes(), new_ca, then)
    verify(old_served, new_ca, today())
    renew(data_dir)
    verify(served.read_bytes(), old_ca, today())
    assert ca.read_bytes() == new_ca


def test_a_renewed_ca_still_identifies_its_cluster(data_dir, tmp_path_factory):
    copy = shutil.copytree(data_dir, tmp_path_factory.mktemp("copy") / "data")
    renew(data_dir, now=today() + 3000 * DAY)
    assert is_original(data_dir, copy)
    old, new = (kubeconfig.path(each).read_text() for each in (copy, data_dir))
    assert not kubeconfig_merge.parse_kubeconfig(kubeconfig_merge.remove_cluster(old, new))["clusters"]
    for path in (copy / "pki").glob("ca.*"):
        path.unlink()
    pki.ensure_pki(copy, ClusterConfig(nodes={}))
    assert not is_original(data_dir, copy)
    assert kubeconfig_merge.refresh(old, user_kubeconfig.render_admin_kubeconfig(copy)) == old


def test_the_context_of_a_named_cluster_recovers_from_a_start_in_1970(data_dir, tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    named = shutil.copytree(data_dir, home / CLUSTERS_DIRECTORY / "a")
    renew(named, now=datetime.datetime.fromtimestamp(0, datetime.UTC))
    user_kubeconfig.merge_context(named, user_kubeconfig.render_admin_kubeconfig(named), home / "config", print)
    assert "admin: valid until" in CliRunner().invoke(certs.command, ["renew", "--due", f"--data-dir={named}"]).output
    assert base64.b64encode((named / "pki" / "admin-rsa.crt").read_bytes()) in (home / "config").read_bytes()


def test_a_users_ca_is_not_renewed_and_caps_leaf_lifetimes(data_dir):
    for name in ("ca.crt", "ca.key"):  # a CA with another name
        shutil.copy(data_dir / "pki" / "etcd" / name, data_dir / "pki")
    for days in (-1, 3651):
        with pytest.raises(pki.PkiError, match="clock shows .*ca.crt .* clients cannot connect"):
            renew(data_dir, now=today() + days * DAY)
    assert "set the clock" in expiry.expiry_warnings(data_dir, today() - DAY)[-1]
    now = today() + (3650 - 300) * DAY
    renew(data_dir, now=now)
    assert [text.split()[2] for text in expiry.expiry_warnings(data_dir, now)] == ["ca"]
    later = now + 250 * DAY
    renew(data_dir, now=later)
    assert end_of(data_dir / "pki" / "apiserver.crt") == ends(data_dir)["ca"]
    content = (data_dir / "pki" / "apiserver.crt").read_bytes()
    renew(data_dir, now=later + DAY)
    assert (data_dir / "pki" / "apiserver.crt").read_bytes() == content, "another one would end no later"


def test_worker_machine_cannot_renew_without_a_ca_key(data_dir):
    (data_dir / "pki" / "ca.key").unlink()
    with pytest.raises(RenewalError, match="no CA key"):
        renew(data_dir)


def test_certificates_are_renewed_within_seconds_of_a_suspend():
    async def scenario() -> list[float]:
        clock, renewed_at = VirtualClock(asyncio.get_running_loop()), []

        async def work() -> None:
            renewed_at.append(clock.monotonic())

        task = asyncio.create_task(renew_after_machine_changes(work, clock, follows_address=False))
        await asyncio.sleep(1001)
        suspended_at, clock.skew_s = clock.monotonic(), 8 * 3600
        await asyncio.sleep(1000)
        task.cancel()
        return [at - suspended_at for at in renewed_at]

    (delay_s,) = run(scenario())
    assert 0 <= delay_s <= 2


def test_daily_renewal_continues_after_the_clock_was_set_back():
    async def scenario() -> int:
        clock, renewals = VirtualClock(asyncio.get_running_loop()), asyncio.Queue()
        task = asyncio.create_task(renew_periodically(lambda: renewals.put(None), clock))
        await renewals.get()
        clock.skew_s = -TIME_S
        await asyncio.sleep(1.5 * RENEWAL_INTERVAL_S)
        task.cancel()
        return renewals.qsize()

    assert run(scenario()) == 2
