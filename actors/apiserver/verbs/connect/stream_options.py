"""The SPDY protocol names and the standard streams that a client can request for exec, attach and port forwarding."""

from dataclasses import dataclass

from kubus.actors.apiserver.verbs.connect.channels import Channel

SPDY_TUNNEL_PROTOCOL = "SPDY/3.1+portforward.k8s.io"  # the WebSocket protocol that carries SPDY frames
PORT_FORWARD = "portforward.k8s.io"
SPDY_COMMAND_PROTOCOLS = ("v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io")
_PROTOCOLS_WITHOUT_RESIZE = ("v2.channel.k8s.io", "channel.k8s.io")
STREAM_PROTOCOL = "x-stream-protocol-version"


@dataclass(frozen=True, slots=True)
class StdioOptions:
    """The streams that a client requests in PodExecOptions or PodAttachOptions."""

    stdin: bool
    stdout: bool
    stderr: bool
    tty: bool

    @property
    def first_output_channel(self) -> Channel:
        return Channel.STDOUT if self.stdout else Channel.STDERR if self.stderr else Channel.ERROR

    def spdy_streams(self, protocol: str = SPDY_COMMAND_PROTOCOLS[0]) -> frozenset[str]:
        resize = self.tty and protocol not in _PROTOCOLS_WITHOUT_RESIZE
        wanted = {"stdin": self.stdin, "stdout": self.stdout, "stderr": self.stderr, "resize": resize}
        return frozenset({"error", *(name for name, is_wanted in wanted.items() if is_wanted)})
