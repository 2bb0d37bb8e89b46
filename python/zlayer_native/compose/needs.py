"""Derives `needs`, which sets the start order and, on the host's network, which names resolve.

In Compose every service can resolve all others. So besides `depends_on`, a service needs those that
its variables, commands and mounted files name as hosts: in a private network only the data stores.
"""

import re
from collections.abc import Mapping, Sequence

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.ports import Ports

#: Names of variables whose values are hosts.
_HOST_VARIABLE = re.compile(
    r"(?i)(?!.*(allowed|trusted|virtual)).*"
    r"(hosts?|hostname|servers?|addr|address|urls?|uri|endpoint|brokers?|nodes|upstream)"
)
_BEFORE_HOST = re.compile(r"(?i)(://|@|tcp\(|(\s-h|host|hostname|server)(=|: |\s+))$")
_PORT = re.compile(r":([1-9]\d{1,4})(?![\w.@-])")
_ALIAS_REPLACED = "an alias is replaced by its service's own name"


def carry_over(drafts: Sequence[Draft], ports: Ports) -> None:
    """Set `needs` of all services, and declare the ports that others connect to."""
    by_name = {draft.name: draft for draft in drafts}
    hosts = {alias: draft for draft in drafts for alias in _take_aliases(draft)} | by_name
    for draft in drafts:
        for name, alias in draft.take_links():
            if alias and name in by_name:
                hosts.setdefault(alias, by_name[name])
                draft.note("links", f"{alias} is left out; a service is known by its own name only")
        _take_dependencies(draft, by_name)
    for draft in drafts:
        # Skip data stores: their variables may name other hosts only because all services share one
        # `env_file`.
        if draft.store_port is None or draft.is_job:
            _Mentions(draft, hosts, ports).follow()
    needed = {name for draft in drafts for name in draft.document["needs"]}
    for draft in drafts:
        if draft.name in needed and draft.document.get("replicas", 1) > 1:
            advice = "reach it by a `route`, or by discovery"
            draft.note("deploy.replicas", f"with several replicas its name is not known: {advice}")
        if draft.name not in needed and draft.store_port and len(drafts) > 1 and not draft.is_job:
            advice = "add it to the `needs` of those that connect to it"
            draft.note("depends_on", f"no service needs it, so none knows its name: {advice}")


def carry_over_in_networks(drafts: Sequence[Draft], ports: Ports) -> None:
    """Do as `carry_over` for services whose private networks and aliases are set."""
    by_name = {draft.name: draft for draft in drafts}
    for draft in drafts:
        _take_dependencies(draft, by_name)
    for draft in drafts:
        peers = (other for other in drafts if other.networks & draft.networks)
        hosts = {alias: peer for peer in peers for alias in peer.document.get("aliases", ())}
        if draft.networks and (draft.store_port is None or draft.is_job):
            _Mentions(draft, hosts | by_name, ports).follow()


def _take_aliases(draft: Draft) -> list[str]:
    """Return the other names that Docker's networks know a service by."""
    networks: schema.Attachments = draft.peek("networks") or {}
    aliases = [
        alias for network in networks.values() for alias in (network or {}).get("aliases", ())
    ]
    if networks in ({}, {"default": None}):
        draft.take("networks")
    if draft.peek("container_name") == draft.name:
        draft.take("container_name")
    return [*aliases, *filter(None, map(draft.peek, ("container_name", "hostname")))]


def _take_dependencies(draft: Draft, by_name: Mapping[str, Draft]) -> None:
    """Set `needs` from `depends_on`."""
    needs = draft.document["needs"] = []
    dependencies: dict[str, schema.Dependency] = draft.take("depends_on") or {}
    for name, dependency in dependencies.items():
        if (needed := by_name.get(name)) is None:
            continue  # The dependency is optional, and its profile is not enabled.
        needs.append(name)
        if dependency.get("restart"):
            draft.note("depends_on.restart", "it restarts only when the address of a need changes")
        if dependency.get("required") is False:
            draft.note("depends_on.required", "it does not start while one of its needs fails")
        if dependency.get("condition") == "service_healthy" and not needed.document.get("health"):
            advice = "give it `health`, such as its image's HEALTHCHECK"
            draft.note("depends_on", f"{name} has no health check to wait for: {advice}")


class _Mentions:
    """Finds the host names of other services in one service's variables, commands and files."""

    def __init__(self, draft: Draft, hosts: Mapping[str, Draft], ports: Ports) -> None:
        self._draft = draft
        self._hosts = hosts
        self._ports = ports
        names = "|".join(map(re.escape, sorted(hosts, key=len, reverse=True)))
        self._name = re.compile(
            rf"(?:(?<=://)|(?<![\w./$-]))({names})(?![\w.@=-]|:[^\d$]|:[^\s/@]*@)"
        )

    def follow(self) -> None:
        """Add the mentioned hosts to `needs`. On the host's network, replace aliases with names."""
        document = self._draft.document
        for key, value in self._draft.block("env").items():
            is_host = bool(_HOST_VARIABLE.fullmatch(key))
            document["env"][key] = self._follow_hosts_in(value, key, is_host=is_host)
            if document["env"][key] != value:
                self._draft.note("environment", f"in {key}, {_ALIAS_REPLACED}")
        for key, words in self._draft.commands().items():
            for at, word in enumerate(words):
                is_host = at > 0 and words[at - 1] in ("-h", "--host")
                words[at] = self._follow_hosts_in(word, "its command", is_host=is_host)
                if words[at] != word:
                    self._draft.note(key, _ALIAS_REPLACED)
        for path, text in self._draft.settings.items():
            without_comments = re.sub(r"(?m)^\s*#.*", "", text)
            if self._follow_hosts_in(without_comments, path) != without_comments:
                advice = "write the service's own name there"
                self._draft.note("volumes", f"{path} names a service by an alias: {advice}")

    def _follow_hosts_in(self, text: str, place: str, *, is_host: bool = False) -> str:
        def replaced(match: re.Match[str]) -> str:
            before = text[: match.start()][-20:]
            port = _PORT.match(text, match.end())
            is_listed = is_host and "://" not in text
            target = self._hosts[match[0]]
            if target.is_job or not (port or is_listed or _BEFORE_HOST.search(before)):
                return match[0]
            if self._draft.networks and not self._draft.networks & target.networks:
                return match[0]
            self._draft.hosts.add(target.name)
            if port and int(port[1]) < 1 << 16:
                self._ports.add(target, int(port[1]))
            if not self._draft.networks:
                self._add_need(target, place)
                return target.name
            is_other_store = target.store_port and target is not self._draft
            if is_other_store and not self._depends_on(target, self._draft):
                self._add_need(target, place)
            return match[0]

        return self._name.sub(replaced, text)

    def _add_need(self, target: Draft, place: str) -> None:
        draft = self._draft
        if target is draft:
            advice = "write ${REPLICA_ADDRESS} or localhost"
            draft.note("hostname", f"{place} has its own name, which it can't resolve: {advice}")
        elif self._depends_on(target, draft):
            reason = f"which it can't resolve, because {target.name} needs it"
            advice = "write a node's address, or a route's host"
            draft.note("depends_on", f"{place} names {target.name}, {reason}: {advice}")
        elif target.name not in draft.document["needs"]:
            draft.document["needs"].append(target.name)

    def _depends_on(self, source: Draft, other: Draft) -> bool:
        """Whether `source` needs `other`, directly or not."""
        seen: set[str] = set()
        todo = [source.name]
        while todo:
            new = {*self._hosts[todo.pop()].document["needs"]} - seen
            seen |= new
            todo += new
        return other.name in seen
