"""A balancer's view of the streams of an API server, over a simulated bus."""

import asyncio

from structlog.testing import CapturingLogger

from kubus.actors.apiserver.http.open_streams import OpenStreams
from kubus.actors.balancer.streams import StreamPortsWatch
from kubus.api.messages import StreamPortsRequest
from kubus.bus import Client, Server
from kubus.simulation.world.network import SimulatedNetwork
from tests.simulated.faults import virtual_time
from tests.support.polling import until

HOST, ENDPOINT = "10.0.0.4", "inproc://m1"


def test_a_balancer_follows_its_own_streams_once_the_server_can_report_them():
    async def main():
        network, streams, log = SimulatedNetwork(seed=1), OpenStreams(), CapturingLogger()
        server = Server("apiserver@m1", ENDPOINT, transport=network.transport("m1"))
        client = Client("balancer@w1", network.transport("w1"))
        watch = StreamPortsWatch(client, ENDPOINT, HOST, log)
        server.start()
        watching = asyncio.create_task(watch.run())
        with streams.track(HOST, 1), streams.track("10.0.0.5", 2):
            await until(lambda: log.calls, "a server that is starting refuses")
            server.register(StreamPortsRequest, streams.handle_request)
            await until(lambda: watch.ports == {1}, interval_s=0.1)
            with streams.track(f"::ffff:{HOST}", 3):
                await until(lambda: watch.ports == {1, 3})
            await until(lambda: watch.ports == {1}, "a kept-alive connection is ordinary again")
        watching.cancel()
        client.close()
        server.close()

    virtual_time.run(main())
