"""Tests of certificate renewal and expiry warnings over simulated years."""

import asyncio
import datetime

import msgspec
import pytest
from cryptography import x509

from kubus.api.config import ClusterConfig, EtcdConfig, NodeConfig, StateConfig
from kubus.cluster.keys import expiry, key_checks, kubeconfig, pki
from kubus.cluster.keys.renewal import (
    RENEWAL_INTERVAL_S,
    RenewalError,
    renew,
    renew_after_machine_changes,
    renew_periodically,
)
from tests.sim.virtual_time import VirtualClock, run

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


def test_ca_expiry_warns_a_year_ahead_and_caps_leaf_lifetimes(data_dir):
    authorities = {"ca", "front-proxy-ca", "etcd/ca"}
    now = today() + (3650 - 300) * DAY
    renew(data_dir, now=now)
    assert {text.split()[2] for text in expiry.expiry_warnings(data_dir, now)} == authorities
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
