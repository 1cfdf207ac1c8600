"""A fake datastore connection for the transaction batcher."""

import asyncio

from kubus.actors.state import messages as m
from kubus.bus.errors import to_wire


class Carrier:
    """Responds to each transaction with the number of its message, or with the error that is set for its key."""

    def __init__(self):
        self.messages = []
        self.alone = []
        self.lost = None  # raised for a whole message
        self.errors = {}

    async def together(self, txns, message_id):
        self.messages.append([txn.success[0].key for txn in txns])
        if self.lost is not None:
            raise self.lost
        await asyncio.sleep(0)
        errors = [self.errors.get(txn.success[0].key) for txn in txns]
        reply = m.TxnReply(len(self.messages), m.TxnResult(True, []))
        outcomes = [m.TxnOutcome(None, to_wire(error)) if error else m.TxnOutcome(reply) for error in errors]
        return m.TxnsReply(outcomes, len(self.messages))

    def now(self, txns, message_id, on_reply):
        def forward_reply(answer):
            error = answer.exception()
            on_reply(None, error) if error is not None else on_reply(answer.result(), None)

        asyncio.ensure_future(self.together(txns, message_id)).add_done_callback(forward_reply)
        return True

    async def once_more(self, txn, message_id, may_have_happened, known_revision):
        self.alone.append((txn.success[0].key, message_id.partition(".")[2], may_have_happened, known_revision))
        if self.errors.get("alone"):
            raise self.errors["alone"]
        return m.TxnReply(100, m.TxnResult(True, []))
