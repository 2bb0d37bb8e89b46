"""Sandboxes in a private network on booted machines, and what they leave on those."""

from typing import Any

from tests.machines.machine import Machine
from tests.machines.operating import Operator

#: Answers with its name. At /cgi-bin/get?HOST it answers with what that host says to it.
_SERVER = """
mkdir -p /tmp/cgi-bin; cd /tmp
echo "$ZLAYER_SERVICE" > index.html
printf '#!/bin/sh\\necho\\nexec timeout 5 busybox wget -qO- "http://$QUERY_STRING/"' > cgi-bin/get
chmod +x cgi-bin/get
exec busybox httpd -f -p 80
"""
#: A shared thread of the kernel keeps the name of the last link that it has worked for.
_REMAINS = """
{ ip netns; ip link; nft list ruleset; ps -eo args; find /run/zlayer-network; } 2>/dev/null |
  grep -vF '[kworker/' | grep -E 'z(layer-|lwg-|layer-network/)[0-9a-f]{7}' || true
grep -l 1 /proc/sys/net/ipv4/conf/*/forwarding || true
"""


def start_server(operator: Operator, name: str, node: str, **keys: Any) -> None:
    """Puts a web server into the network `shop`, on port 80."""
    service = {"exec": ["sh", "-ec", _SERVER], "sandbox": True, "network": "shop"}
    place = {"node": operator.nodes()[node]["id"]}
    operator.put(f"/services/{name}", service | {"place": place} | keys)


def page(visitor: Machine, url: str) -> str:
    """Returns what a machine gets at a URL; nothing if it gets no answer."""
    return visitor.run(f"timeout 8 busybox wget -qO- '{url}'").stdout.strip()


def remains(machine: Machine) -> str:
    """Lists the namespaces, links, rules, files, processes and forwarding of private networks."""
    return machine.sh(_REMAINS)
