"""The bugs of the store. Those with a link imitate the mistake or the symptom in a public report.

To add one, subclass `Store` or `Pair` with `@bug`, and override a method. The witness notices by itself what a restart
has lost or duplicated. For any other harm, call `self.witness.strike` when it happens.
"""

import collections
import contextlib
import functools
import itertools
import sys
import threading
import time
from pathlib import Path

from tests.containers.faults.buggy_store.elected import ELECTION_BUGS, Elected
from tests.containers.faults.buggy_store.store import DATA, RECORD_BYTES, Store, decode, encode, serve, values_of
from tests.containers.faults.buggy_store.subtle_bugs import SUBTLE_BUGS

LOADING_S = 5.0  # of the servers that answer too early
BUGS: dict[str, type[Store]] = {}


def bug(server: type[Store]) -> type[Store]:
    BUGS[server.__name__] = server
    return server


class Pair(Store):
    replicas = 2


class PairOfRegisters(Pair):
    model = "register"


class StoreOnDisk(Store):
    faults = ("power-loss", "disk-fill")


CORRECT = {server.__name__: server for server in (Store, Pair, PairOfRegisters, StoreOnDisk, Elected)}


@bug
class UnmountedVolume(Store):
    """https://github.com/helm/charts/issues/9895"""

    log_path = Path("/log")


@bug
class RegistersBesideTheVolume(UnmountedVolume):
    """https://github.com/helm/charts/issues/1054. New writes soon cover the loss."""

    model = "register"


@bug
class SavedOnlyAtShutdown(Store):
    """https://github.com/nowledge-co/community/issues/361"""

    def persist(self, record):
        pass

    def stop(self):
        self.log_path.write_bytes(b"".join(map(encode, self.records)))


@bug
class RecoveryAbandonsLog(Store):
    """After a recovery, it appends to a log that it never reads. Only a second restart shows that."""

    def recover(self):
        if records := super().recover():
            self.log = (DATA / "log.new").open("ab", buffering=0)
        return records


@bug
class ShutdownRepairsAbandonedLog(RecoveryAbandonsLog):
    """It abandons its log only after a crash, and a graceful shutdown saves its memory. That hides the loss."""

    marker = DATA / "running"

    def recover(self):
        records = super().recover() if self.marker.exists() else Store.recover(self)
        self.marker.touch()
        return records

    def stop(self):
        self.log_path.write_bytes(b"".join(map(encode, self.records)))
        self.marker.unlink()


@bug
class CompactionDeletesFirst(Store):
    """It deletes its log shortly before it writes the compacted one. A random crash rarely falls in between."""

    waive = ("power-loss",)  # its new log is not synced, which a power loss would show sooner
    period_records, gap_s = 400, 2.0  # a busy machine also needs only a part of these to write and to kill

    def write(self, record):
        super().write(record)
        if len(self.records) % self.period_records == 0:
            self.rewrite_log()

    def rewrite_log(self):
        self.log_path.unlink()
        time.sleep(self.gap_s)
        self.log = self.log_path.open("ab", buffering=0)
        self.log.write(b"".join(map(encode, self.records)))


@bug
class ShutdownDeletesFirst(CompactionDeletesFirst):
    """It compacts in that way only when it stops, so neither a crash nor a graceful restart alone does harm."""

    write, stop = Store.write, CompactionDeletesFirst.rewrite_log


@bug
class ShutdownCutsLog(Store):
    """A graceful shutdown drops the last acknowledged record, which a crash keeps."""

    def stop(self):
        acknowledged = set(self.witness.acknowledged())  # losing only a write that is still in flight would be correct
        indexes = [index for index, record in enumerate(self.records) if record in acknowledged]
        self.log.truncate(max(indexes, default=0) * RECORD_BYTES)


@bug
class UnwrittenBuffer(Store):
    """https://github.com/etcd-io/etcd/pull/12751"""

    buffer, buffer_bytes = b"", 16 * RECORD_BYTES

    def persist(self, record):
        self.buffer += encode(record)
        if len(self.buffer) >= self.buffer_bytes:
            self.buffer = self.buffer[self.log.write(self.buffer[: self.buffer_bytes]) :]

    def stop(self):
        self.log.write(self.buffer)


@bug
class TornRecordPreventsStart(UnwrittenBuffer):
    """https://github.com/facebook/rocksdb/issues/1351"""

    buffer_bytes = RECORD_BYTES + 1

    def recover(self):
        if self.log_path.stat().st_size % RECORD_BYTES:
            self.witness.strike("it refuses to start")
            sys.exit("the last record of the log is incomplete")
        return super().recover()


@bug
class TornRecordStaysInLog(Store):
    """It syncs each record, and skips an incomplete one, but then appends behind it. Only a torn write shows that."""

    def recover(self):
        lines = self.log_path.read_bytes().splitlines(keepends=True)
        return decode(b"".join(line for line in lines if len(line) == RECORD_BYTES and line.endswith(b"\n")))


@bug
class StaleLockFile(Store):
    """https://github.com/prometheus/prometheus/issues/2689"""

    def start(self):
        if (DATA / "lock").exists():
            self.witness.strike("it refuses to start")
            sys.exit("another process has locked the data")
        (DATA / "lock").touch()
        super().start()

    def stop(self):
        (DATA / "lock").unlink()


@bug
class OnlyCheckpointIsLoaded(Store):
    """https://github.com/lance-format/lance/pull/6532"""

    def recover(self):
        self.log.truncate(len(super().recover()) // 50 * 50 * RECORD_BYTES)
        return super().recover()


@bug
class ReplaySkipsSegment(Store):
    """https://github.com/influxdata/influxdb/issues/522"""

    def recover(self):
        records = super().recover()
        return records[:8] + records[16:]


@bug
class ReplayBeginsOneEarly(Store):
    """https://github.com/GreptimeTeam/greptimedb/pull/3038"""

    def recover(self):
        records = super().recover()
        return records[:8] + records[7:]


@bug
class SequenceRestarts(Store):
    """https://github.com/influxdata/influxdb/issues/78"""

    sequence = 0

    def write(self, record):
        if self.sequence < len(self.records):
            self.witness.strike("a write replaced an earlier one")
        with self.log_path.open("r+b") as log:
            log.seek(self.sequence * RECORD_BYTES)
            log.write(encode(record))
        self.records[self.sequence : self.sequence + 1] = [record]
        self.sequence += 1


@bug
class EmptyWhileLoading(Store):
    """https://github.com/RedisLabs/redisraft/issues/18"""

    def read(self, key):
        if self.witness.is_restart and self.records and time.monotonic() < self.started_s + LOADING_S:
            self.witness.strike("a read was empty")
            return []
        return super().read(key)


@bug
class ReadsDuringReplay(Store):
    """https://github.com/etcd-io/etcd/issues/3879"""

    model = "register"

    def read(self, key):
        progress = (time.monotonic() - self.started_s) / LOADING_S
        if not self.witness.is_restart or progress >= 1:
            return super().read(key)
        values = values_of(self.records[: int(progress * len(self.records))], key)
        self.witness.check_freshness(key, "".join(values))
        return values


@bug
class DeferredSync(Store):
    """https://github.com/nats-io/nats-server/issues/7564"""

    def sync(self):
        if time.monotonic() > self.started_s + 120:
            self.started_s = time.monotonic()
            super().sync()


@bug
class RenameWithoutSync(Store):
    """https://github.com/plur-ai/plur/issues/796. This one syncs the directory, but not the file."""

    def persist(self, record):
        (DATA / "new").write_bytes(self.log_path.read_bytes() + encode(record))
        (DATA / "new").rename(self.log_path)
        self.sync_directory()


@bug
class FullDiskIsIgnored(Store):
    """https://github.com/mentos-team/MentOS/issues/303"""

    faults = ("disk-fill",)

    def write(self, record):
        try:
            super().write(record)
        except OSError:
            self.witness.strike("a failed write was acknowledged")


class DamagedByFailure(Pair):
    """Its first failed call of the primary changes it for the rest of its life."""

    is_damaged = False

    def forward(self, *request):
        if self.is_damaged:
            return self.forward_damaged(*request)
        try:
            return super().forward(*request)
        except OSError:
            self.is_damaged = True
            raise

    def strike_if_primary_works(self):
        if self.can_reach_primary():
            self.witness.strike("a request failed although the primary works")


@bug
class BrokenConnectionStaysInPool(DamagedByFailure):
    """https://github.com/go-pg/pg/issues/1092"""

    pool = itertools.cycle(["broken", "working", "working"])

    def forward_damaged(self, *request):
        if next(self.pool) == "broken":
            self.strike_if_primary_works()
            raise BrokenPipeError("broken pipe")
        return Store.forward(self, *request)


@bug
class ExhaustedPoolHangs(DamagedByFailure):
    """https://github.com/eclipse-vertx/vertx-sql-client/issues/180"""

    def forward_damaged(self, *request):
        self.strike_if_primary_works()
        threading.Event().wait()


@bug
class CircuitBreakerStaysOpen(DamagedByFailure):
    """https://github.com/zentinelproxy/zentinel/issues/261"""

    def forward_damaged(self, *request):
        self.strike_if_primary_works()
        raise OSError("the circuit is open")


@bug
class CrossedResponses(DamagedByFailure):
    """https://github.com/RedisLabs/redisraft/issues/26"""

    model = "register"
    unclaimed = collections.deque(maxlen=2)

    def forward_damaged(self, action, key, value):
        response = Store.forward(self, action, key, value)
        if action == "read" and response:
            self.unclaimed.append((key, response))
            other_key, response = self.unclaimed[0]
            if other_key != key:
                self.witness.strike("a read returned the value of another key")
        return response


@bug
class AddressIsResolvedOnce(DamagedByFailure):
    """https://github.com/WaterdogPE/WaterdogPE/pull/376"""

    @functools.cached_property
    def address(self):
        return super().primary_host()

    def primary_host(self):
        return self.address

    def forward_damaged(self, *request):
        if super().primary_host() != self.address:
            self.strike_if_primary_works()
        return Store.forward(self, *request)


@bug
class WriteIsRetried(Pair):
    """https://github.com/apex/up/pull/334"""

    def forward(self, *request):
        with contextlib.suppress(OSError):
            return super().forward(*request)
        return super().forward(*request)

    def write(self, record):
        super().write(record)
        if self.records.count(record) > 1:
            self.witness.strike("a write was applied twice")


@bug
class SplitBrain(Pair):
    """https://github.com/fly-apps/postgres-flex/issues/55"""

    def forward(self, action, key, value):
        if action == "write" and not self.can_reach_primary():
            self.witness.strike("a write was acknowledged without the primary")
            return "OK"
        return super().forward(action, key, value)


@bug
class StaleReadsInPartition(PairOfRegisters):
    """https://github.com/aerospike/aerospike-server/issues/30"""

    retry_s = 0.0

    def forward(self, action, key, value):
        if action == "read" and time.monotonic() < self.retry_s:
            cached = "".join(self.read(key))
            self.witness.check_freshness(key, cached)
            return cached
        try:
            response = super().forward(action, key, value)
        except OSError:
            self.retry_s = time.monotonic() + 2
            raise
        self.records.append((key, value or response))
        return response


class MirroredMemory(Pair):
    """Each member keeps the data in memory, and recovers from the other. It never promised to survive more."""

    waive = ("power-loss",)
    patience_s = 5.0  # after which the primary takes the mirror for dead

    def start(self):
        super().start()
        if not self.is_primary:
            self.records = [("", value) for value in self.forward("read", "", "").split()]

    def recover(self):
        while time.monotonic() < self.started_s + self.patience_s:
            with contextlib.suppress(OSError):
                return [("", value) for value in self.call("store-1.members", "/dump").split()]
            time.sleep(0.5)
        return []

    def persist(self, record):
        self.call("store-1.members", f"/mirror//{record[1]}")

    def respond(self, action, key, value):
        if action == "mirror":
            self.records.append((key, value))
            return ""
        return "\n".join(self.read(key)) if action == "dump" else super().respond(action, key, value)


SERVERS = CORRECT | BUGS | SUBTLE_BUGS | ELECTION_BUGS | {"MirroredMemory": MirroredMemory}

if __name__ == "__main__":
    serve(SERVERS[sys.argv[1]](int(sys.argv[2])))
