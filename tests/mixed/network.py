"""Limits the rate of some ports on the loopback interface. Use it only in the network namespace of a run."""

from collections.abc import Iterable

from processes import output_of

# With larger packets, each would take a slow link for a long time.
SET_UP = "ip link set lo mtu 1500 up"
REMOVE_LIMIT = "tc qdisc delete dev lo root"


def limit(ports: Iterable[int], bytes_per_second: int) -> list[str]:
    """The commands for one link to all these ports, for UDP and TCP. Like a router, it queues 100 ms and drops the rest."""
    commands = ["tc qdisc add dev lo root handle 1: htb"]
    directions = {"dport": "1:1", "sport": "1:2"}
    for queue in directions.values():
        commands.append(f"tc class add dev lo parent 1: classid {queue} htb rate 1gbit quantum 1514")
        commands.append(f"tc qdisc add dev lo parent {queue} tbf rate {8 * bytes_per_second}bit burst 16k latency 100ms")
    for port in ports:
        for side, queue in directions.items():
            commands.append(f"tc filter add dev lo parent 1: protocol ip u32 match ip {side} {port} 0xffff flowid {queue}")
    return commands


def as_script(*commands: str) -> list[str]:
    return ["sh", "-ec", "\n".join(['PATH="$PATH:/usr/sbin:/sbin"', *commands])]


def run(*commands: str) -> None:
    output_of(as_script(*commands))
