"""JetStream survives kills, but not a power loss. Usage: python nats_jetstream.py SEED kill-container|power-loss"""

import logging
import sys
from pathlib import Path

import nats

import kubus


async def connect(member):
    stream = (await nats.connect(member.host, allow_reconnect=False)).jetstream()
    await stream.add_stream(name="values")  # a power loss can take the whole stream
    return stream


async def read(stream):
    subscription = await stream.subscribe("values", ordered_consumer=True)
    count = (await stream.stream_info("values")).state.messages
    return [(await subscription.next_msg()).data for _ in range(count)]


logging.getLogger("nats").setLevel(logging.CRITICAL)  # the driver logs a traceback for each refused connection
workload = kubus.Workload(lambda stream, value: stream.publish("values", b"%d" % value), read, connect=connect)
faults: dict = {"faults": [sys.argv[2]], "fault_duration_s": 1}
with kubus.temporary_cluster(nodes="real") as cluster:
    cluster.run("sh", "build-image", "nats-server")
    cluster.apply("nats.yaml")
    cluster.wait()
    run = cluster.chaos(pods="app=nats", workload=workload, duration_s=15, seed=int(sys.argv[1]), **faults)
Path("report.html").write_text(run.html())
print(run.result)
sys.exit(0 if run else 1)
