"""The Raft algorithm without I/O. The inputs are `step`, `tick`, `propose` and `read`, and the output is a `Ready`.

Time is a count of ticks and randomness is injected. The caller (the driver) does all I/O. "Paper" refers to Ongaro and
Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended version). "Thesis" refers to Ongaro's thesis,
which covers pre-vote (9.6), leadership transfer (3.10), read index (6.4) and single-server membership change (4.1).

Safety rests on these invariants. Each argument stands beside the code that keeps it.

    election safety        a term has at most one leader (`election`, `members`)
    log matching           logs that share an entry's index and term are equal up to it (`follower`)
    leader completeness    a leader has every entry that was committed in an earlier term (`election`, `leader`)
    durable commits        a committed entry is on the disks of a quorum (`leader`, `node`, `recovery`)
    state machine safety   all members apply the same entry at an index (`follower`, `entries`)
    linearizable reads     a read's index covers every entry that was committed before it began (`leader`)

None depends on clocks, or on messages that arrive once and in order. Timeouts decide only how soon the group proceeds.

Suggested reading order: `records` (messages), `entries` (the in-memory log), `members`, `progress` (the leader's view
of a follower), `node` (state and dispatch), `election`, `leader`, `follower`, `recovery` (after log loss).
"""
