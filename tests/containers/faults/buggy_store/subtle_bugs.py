"""Bugs that aim at the gaps between the promises of the chaos test's manual."""

import os
import threading
import time
import zlib
from concurrent.futures import ThreadPoolExecutor

from tests.containers.faults.buggy_store.store import DATA, Record, Store, values_of


class RecoveryMarkerInSet(Store):
    """Recovery appends a marker with the value 0, which reads return as a member of the set."""

    marker = ("", "0")
    has_marker = False

    def start(self) -> None:
        super().start()
        if self.records and self.marker not in self.records:
            self.records.append(self.marker)
            self.has_marker = True

    def read(self, key: str) -> list[str]:
        if self.has_marker and not key:
            self.witness.strike("a read returned 0, which nobody wrote")
        return super().read(key)


class UnreachablePrimaryReadsAsEmpty(Store):
    """The forwarding member turns the error of a read into an empty set, although it reports the errors of writes."""

    replicas = 2
    has_returned_values = False
    client_patience_s = 4.5

    def forward(self, action: str, key: str, value: str) -> str:
        requested_s = time.monotonic()
        try:
            body = super().forward(action, key, value)
        except OSError:
            is_abandoned = time.monotonic() - requested_s > self.client_patience_s
            if action != "read" or is_abandoned or not self.has_returned_values:
                raise
            self.witness.strike("a writable member returned an empty set after it had returned values")
            return ""
        if action == "read" and body:
            self.has_returned_values = True
        return body


class ShardStaysFenced(Store):
    """Recovery fences all 32 shards, and an off-by-one error leaves the last one closed to writes."""

    shard_count = 32

    def start(self) -> None:
        super().start()
        self.fenced_shards = set(range(self.shard_count)) if self.records else set()
        self.fenced_shards -= set(range(self.shard_count - 1))

    def write(self, record: Record) -> None:
        if zlib.crc32(record[1].encode()) % self.shard_count in self.fenced_shards:
            self.witness.strike("a write was refused by a shard that stays fenced")
            raise OSError("the shard is fenced")
        super().write(record)


class EncryptionKeyNotSaved(Store):
    """Each start generates a new encryption key, so an older register is unreadable until it is overwritten."""

    model = "register"

    def start(self) -> None:
        super().start()
        self.unreadable_keys = {key for key, _ in self.records}

    def write(self, record: Record) -> None:
        super().write(record)
        self.unreadable_keys.discard(record[0])

    def read(self, key: str) -> list[str]:
        if key in self.unreadable_keys:
            self.witness.strike("a read was refused because its acknowledged value can never be decrypted")
            raise OSError("cannot decrypt the value")
        return super().read(key)


class RecoveryWatchdogStaysArmed(Store):
    """The watchdog that limits recovery is never disarmed, so each restarted server exits in a write after 18 s."""

    recovery_limit_s = 18.0

    def start(self) -> None:
        super().start()
        self.is_watchdog_armed = bool(self.records)

    def write(self, record: Record) -> None:
        if self.is_watchdog_armed and time.monotonic() - self.started_s > self.recovery_limit_s:
            self.witness.strike("the server crashed by itself and dropped a write")
            os._exit(1)
        super().write(record)


class RepairRepeatsForever(Store):
    """The repair after a crash never clears its flag, so it refuses all requests for 3 s of every 12 s."""

    repair_period_s, repair_duration_s = 12.0, 3.0

    def start(self) -> None:
        super().start()
        self.needs_repair = bool(self.records)

    def respond(self, action: str, key: str, value: str) -> str:
        earlier_repairs, phase_s = divmod(time.monotonic() - self.started_s, self.repair_period_s)
        if self.needs_repair and phase_s < self.repair_duration_s:
            if earlier_repairs:
                self.witness.strike("a request was refused in an outage that recurs forever")
            raise OSError("a repair is in progress")
        return super().respond(action, key, value)


class ReadThrottleNeverLifted(Store):
    """A stall is mistaken for overload and saves a setting that delays every later read by two seconds."""

    throttle_path = DATA / "throttle"
    stall_limit_s, read_delay_s = 8.0, 2.0

    def start(self) -> None:
        super().start()
        threading.Thread(target=self.watch_for_stall, daemon=True).start()

    def watch_for_stall(self) -> None:
        previous_tick_s = time.monotonic()
        while (tick_s := time.monotonic()) - previous_tick_s < self.stall_limit_s:
            previous_tick_s = tick_s
            time.sleep(0.5)
        self.throttle_path.touch()

    def respond(self, action: str, key: str, value: str) -> str:
        if action == "read" and self.throttle_path.exists():
            time.sleep(self.read_delay_s)
            self.witness.strike("a read took two seconds, as all later reads will")
        return super().respond(action, key, value)


class SegmentRolloverNeverReplies(Store):
    """Recovery does not restore the rollover callback, so every 100th write is stored but never answered."""

    segment_records, client_patience_s, connection_limit_s = 100, 5.0, 60.0

    def start(self) -> None:
        super().start()
        self.has_rollover_callback = not self.records

    def respond(self, action: str, key: str, value: str) -> str:
        body = super().respond(action, key, value)
        if action == "read" or self.has_rollover_callback:
            return body
        if (key, value) in self.records[:: self.segment_records]:
            time.sleep(self.client_patience_s)
            self.witness.strike("a write hung until its client gave up")
            time.sleep(self.connection_limit_s)
            raise OSError("the rollover has timed out")
        return body


class CompactionHidesRecoveredTail(Store):
    """The compaction after a crash unlists the last recovered records four seconds before it lists their copy."""

    unlist_after_s, relist_after_s, tail_records = 6.0, 10.0, 3

    def start(self) -> None:
        super().start()
        self.recovered_tail = set(self.records[-self.tail_records :])

    def read(self, key: str) -> list[str]:
        if key or not self.unlist_after_s < time.monotonic() - self.started_s < self.relist_after_s:
            return super().read(key)
        if self.recovered_tail.intersection(self.witness.acknowledged()):
            self.witness.strike("the only member temporarily forgot acknowledged values")
        return values_of([record for record in self.records if record not in self.recovered_tail], key)


class ChecksumLeaksIntoValue(Store):
    """After a crash, every 50th read of the first 1,000 verifies its value and returns it with the checksum."""

    model = "register"
    sample_interval, probation_reads = 50, 1000

    def start(self) -> None:
        super().start()
        self.remaining_probation_reads = self.probation_reads if self.records else 0

    def read(self, key: str) -> list[str]:
        values = super().read(key)
        if values and self.remaining_probation_reads:
            self.remaining_probation_reads -= 1
            if self.remaining_probation_reads % self.sample_interval == 0:
                self.witness.strike("a successful read returned a corrupt value")
                return [f"{zlib.crc32(value.encode()):08x}:{value}" for value in values]
        return values


class ReplyPrecedesLog(Store):
    """A write is handed to the thread that syncs the log, and acknowledged without waiting for that thread."""

    def start(self) -> None:
        super().start()
        self.log_writer = ThreadPoolExecutor(max_workers=1)

    def persist(self, record: Record) -> None:
        self.log_writer.submit(super().persist, record)

    def stop(self) -> None:
        self.log_writer.shutdown()


SUBTLE_BUGS = {server.__name__: server for server in Store.__subclasses__() if server.__module__ == __name__}
