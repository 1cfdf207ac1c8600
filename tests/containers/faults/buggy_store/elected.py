"""A store of three members that elect their leader with Raft, and its bugs. It has no snapshots."""

import base64
import functools
import json
import os
import random
import socket
import threading
import time

from tests.containers.faults.buggy_store.store import DATA, RECORD_BYTES, Store, encode, values_of

MEMBERS = ("store-0", "store-1", "store-2")
HEARTBEAT_S, ELECTION_RANGE_S, COMMIT_LIMIT_S = 0.2, (1.5, 3.0), 2.0
MAX_BATCH = 500
NO_OP = "none"  # the key of the entry with which a leader commits those of earlier terms


@functools.lru_cache(maxsize=len(MEMBERS))
def resolve(member: str, second: int) -> str:
    return socket.gethostbyname(f"{member}.members")


class Elected(Store):
    replicas = 3
    ballot_path = DATA / "ballot"

    def start(self):
        self.name, self.changed = socket.gethostname(), threading.Condition(self.lock)
        self.log = self.log_path.open("ab", buffering=0)
        self.sync_directory()
        self.entries = [(int(term), *rest.split("/")) for term, rest in self.recover()]  # a term, a key and a value
        self.term, self.vote = self.load_ballot()
        self.leader, self.commit, self.votes = "", 0, set()
        self.peers = [member for member in MEMBERS if member != self.name]
        self.postpone_election()
        for peer in self.peers:
            threading.Thread(target=self.talk_to, args=[peer], daemon=True).start()
        threading.Thread(target=self.campaign, daemon=True).start()

    def load_ballot(self):
        return json.loads(self.ballot_path.read_text()) if self.ballot_path.exists() else (0, "")

    def save_ballot(self, term, vote):
        self.term, self.vote = term, vote
        with (DATA / "ballot.new").open("w") as file:
            json.dump([term, vote], file)
            file.flush()
            os.fsync(file.fileno())
        (DATA / "ballot.new").rename(self.ballot_path)
        self.sync_directory()

    def append(self, entries):
        if entries:
            self.log.write(b"".join(encode((str(term), f"{key}/{value}")) for term, key, value in entries))
            self.sync()
            self.entries += map(tuple, entries)

    def last(self, count=None):
        count = len(self.entries) if count is None else count
        return [self.entries[count - 1][0] if count else 0, count]

    def postpone_election(self):
        self.election_s = time.monotonic() + random.uniform(*ELECTION_RANGE_S)

    def notice_term(self, term):
        if term > self.term:
            self.save_ballot(term, "")
            self.leader, self.votes = "", set()
            self.postpone_election()

    def campaign(self):
        while True:
            time.sleep(HEARTBEAT_S / 2)
            with self.changed:
                if self.leader != self.name and time.monotonic() > self.election_s:
                    self.notice_term(self.term + 1)
                    self.save_ballot(self.term, self.name)
                    self.votes = {self.name}
                    self.changed.notify_all()

    def talk_to(self, peer):
        while True:
            with self.changed:
                self.changed.wait_for(lambda: self.leader == self.name and self.is_behind(peer), HEARTBEAT_S)
                sent_s, message = time.monotonic(), {"term": self.term, "sender": self.name}
                if self.leader == self.name:
                    start = self.next[peer]
                    message |= {"after": self.last(start), "entries": self.entries[start : start + MAX_BATCH]}
                elif self.votes:
                    message["last"] = self.last()
                else:
                    continue
            try:
                path = f"/raft//{base64.urlsafe_b64encode(json.dumps(message).encode()).decode()}"
                reply = json.loads(self.call(resolve(peer, int(time.monotonic())), path))
            except OSError:
                time.sleep(HEARTBEAT_S)
                continue
            with self.changed:
                self.notice_term(reply["term"])
                if self.term == message["term"]:
                    self.handle_reply(peer, message, reply, sent_s)
                self.changed.notify_all()

    def is_behind(self, peer):
        return self.next[peer] < len(self.entries) or self.confirmed_s[peer] < self.asked_s

    def handle_reply(self, peer, message, reply, sent_s):
        if "entries" in message:
            self.confirmed_s[peer], self.next[peer] = sent_s, reply["next"]
            if reply["ok"] and self.last(reply["next"])[0] == self.term:
                self.commit = max(self.commit, reply["next"])
        elif reply["ok"] and self.votes:
            self.leader, self.votes, self.asked_s = self.name, set(), 0.0
            self.next, self.confirmed_s = dict.fromkeys(self.peers, len(self.entries)), dict.fromkeys(self.peers, 0.0)
            self.append([(self.term, NO_OP, "")])

    def handle_request(self, message):
        self.notice_term(message["term"])
        if message["term"] < self.term:
            return {"ok": False}
        if "last" in message:
            if is_granted := self.vote in ("", message["sender"]) and message["last"] >= self.last():
                self.save_ballot(self.term, message["sender"])
                self.postpone_election()
            return {"ok": is_granted}
        self.leader, self.votes, start = message["sender"], set(), message["after"][1]
        self.postpone_election()
        if start > len(self.entries) or self.last(start) != message["after"]:
            return {"ok": False, "next": max(0, min(start - MAX_BATCH // 10, len(self.entries)))}
        entries = message["entries"]
        while entries and start < len(self.entries) and self.entries[start][0] == entries[0][0]:
            start, entries = start + 1, entries[1:]
        if entries and start < len(self.entries):
            if set(self.witness.acknowledged()).intersection(entry[1:] for entry in self.entries[start:]):
                self.witness.strike("a member discarded an acknowledged write")
            del self.entries[start:]
            self.log.truncate(start * RECORD_BYTES)
        self.append(entries)
        return {"ok": True, "next": start + len(entries)}

    def wait_as_leader(self, condition):
        term = self.term
        self.changed.notify_all()
        if not self.changed.wait_for(lambda: self.term != term or condition(), COMMIT_LIMIT_S) or self.term != term:
            raise OSError("there is no quorum")

    def confirm_leadership(self):
        asked_s = self.asked_s = time.monotonic()
        self.wait_as_leader(
            lambda: max(self.confirmed_s.values()) >= asked_s and self.last(self.commit)[0] == self.term
        )

    def respond(self, action, key, value):
        with self.changed:
            if action == "raft":
                reply = self.handle_request(json.loads(base64.urlsafe_b64decode(value)))
                return json.dumps(reply | {"term": self.term})
            if (leader := self.leader) == self.name and action == "read":
                self.confirm_leadership()
                return "\n".join(values_of([entry[1:] for entry in self.entries[: self.commit]], key))
            if leader == self.name:
                self.append([(self.term, key, value)])
                count = len(self.entries)
                self.wait_as_leader(lambda: self.commit >= count)
                return "OK"
        if not leader:
            raise OSError("there is no leader")
        return self.call(resolve(leader, int(time.monotonic())), f"/{action}/{key}/{value}")


class DeposedLeaderAnswersReads(Elected):
    """A leader that has once had a quorum answers reads without asking again."""

    def confirm_leadership(self):
        if self.last(self.commit)[0] != self.term:
            super().confirm_leadership()
        elif time.monotonic() > max(self.confirmed_s.values()) + 2 * ELECTION_RANGE_S[1]:
            self.witness.strike("a leader without a quorum answered a read")


class BallotNotSaved(Elected):
    """It forgets its term and its vote, and so obeys a former leader after a restart."""

    def load_ballot(self):
        return 0, ""


class VoteNotSaved(Elected):
    """It forgets only its vote, and so can vote twice in one term."""

    def load_ballot(self):
        return super().load_ballot()[0], ""


ELECTION_BUGS = {server.__name__: server for server in Elected.__subclasses__()}
