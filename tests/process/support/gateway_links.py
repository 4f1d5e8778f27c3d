"""Breaks the link between one gateway and one member, while all other links stay healthy."""
from typing import Literal

from harness import Node
from proxy import ProxiedCluster
from support.gateways import Gateway, GatewayCluster

LinkFault = Literal['silent', 'to-member', 'to-gateway', 'reset']


class ProxiedGatewayCluster(GatewayCluster, ProxiedCluster):
    """A cluster whose gateways reach the members, and their seeds, through `proxy`. `proxy.heal()` repairs all links."""

    def start_gateway(self, binary: str | None = None, **env: str) -> Gateway:
        seeds = ','.join(f'127.0.0.1:{port}' for port in self.proxy.ports.values())
        gateway: Gateway = super().start_gateway(binary, **{'CLUSTER_NODES': seeds, **env})
        self.proxy.admit(gateway)
        return gateway

    def break_link(self, gateway: Node, member: Node, fault: LinkFault = 'silent') -> None:
        """Stops the bytes of both directions or of one, or resets the connection. New connections fail in the same way."""
        if fault != 'to-gateway':
            self.proxy.set(gateway.name, member.name, hold=fault != 'reset', refuse=fault == 'reset')
        if fault != 'to-member':
            self.proxy.set(member.name, gateway.name, hold=fault != 'reset', refuse=fault == 'reset')
