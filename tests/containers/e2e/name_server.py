"""A fake upstream DNS server that knows a few names and prints each query.

`python name_server.py ADDRESS` serves UDP and TCP on port 53 of that address.
"""

import asyncio
import sys

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

SOA = "ns.test. admin.test. 1 2 3 4 60"
RECORDS = {
    ("www.example.org.", "A"): ["198.51.100.7"],
    ("db.corp.test.", "A"): ["198.51.100.8"],
    ("deep.db.corp.test.", "A"): ["198.51.100.9"],
    ("many.example.org.", "A"): [f"198.51.100.{number}" for number in range(1, 101)],
}


def answer(message: bytes, by_tcp: bool) -> bytes:
    query = dns.message.from_wire(message)
    question = query.question[0]
    name, kind = question.name.to_text().lower(), question.rdtype.name
    print(name, kind, "tcp" if by_tcp else "udp", flush=True)
    response = dns.message.make_response(query, recursion_available=True)
    if found := RECORDS.get((name, kind)):
        response.answer.append(dns.rrset.from_text(question.name, 300, "IN", kind, *found))
    else:
        if not any(known.endswith(f".{name}") or known == name for known, _ in RECORDS):
            response.set_rcode(dns.rcode.NXDOMAIN)
        response.authority.append(dns.rrset.from_text("test.", 60, "IN", "SOA", SOA))
    return response.to_wire(max_size=65_535 if by_tcp else 512, prefer_truncation=True)


class Udp(asyncio.DatagramProtocol):
    def connection_made(self, transport) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr) -> None:
        self._transport.sendto(answer(data, by_tcp=False), addr)


async def by_tcp(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    message = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
    response = answer(message, by_tcp=True)
    writer.write(len(response).to_bytes(2, "big") + response)
    writer.close()


async def main(address: str) -> None:
    await asyncio.get_running_loop().create_datagram_endpoint(Udp, local_addr=(address, 53))
    async with await asyncio.start_server(by_tcp, address, 53) as server:
        print("listening", flush=True)
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
