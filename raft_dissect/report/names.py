"""The names under which servers appear in all human-readable output."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_loopback, is_place, split
from raft_dissect.util.references import render
from raft_dissect.values.members import member_names

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from raft_dissect.cluster import Analysis, Identities
    from raft_dissect.cluster.facts import ClusterFacts, ServerFact, ServerName

_LONG_ID = 6
"""Ids with at least this many digits are not used as names."""
_SUFFIX = 4
"""The number of trailing digits used to abbreviate a long id."""
_MAX_LENGTH = 21
"""Maximum length of a host or address that is used as a name. Any IPv4 address with its port fits."""


class ServerNames:
    """Chooses a name for each server: the first of the following that exists and is unambiguous.

    1. the name from `--name` or `--members`
    2. the id, if it is short
    3. the host
    4. the address with its port
    5. `~` and the last digits of the id, preceded by the host if it is known

    A name depends only on the latest addresses, not on the order of calls, so all commands agree. Commands that print
    while they read must call `learn`, `learn_from` or `learn_identities` before they name a server.
    """

    def __init__(self, given: Mapping[str, str] | None = None, listed: Mapping[str, str] | None = None) -> None:
        """`given` maps ids, hosts and addresses to the user's names, and `listed` maps servers to a member list's."""
        self._given, self._listed = given or {}, listed or {}
        self._addresses: dict[ServerName, tuple[str, ...]] = {}
        self._occupants: Counter[str] = Counter()
        """For each address or host, the number of server ids that were last seen there."""
        self._suffixes: dict[str, int] = {}
        self._cache: dict[ServerName, str] = {}
        self._identity_changes = 0

    def learn(self, servers: Iterable[tuple[ServerName, Iterable[str]]]) -> ServerNames:
        """Record the addresses or hosts of servers, oldest first, and return `self`."""
        for name, addresses in servers:
            old, new = self._addresses.get(name, ()), tuple(filter(_is_address, addresses))
            if new and new != old:
                self._addresses[name] = new
                self._cache.clear()
                if isinstance(name, int):
                    self._occupants.subtract(_location(old))
                    self._occupants.update(_location(new))
        return self

    def learn_from(self, analyses: Iterable[Analysis]) -> ServerNames:
        """Record the servers that running analyses have found so far, and return `self`."""
        return self.learn(
            (server.name, _or_host(analysis.servers.addresses_of(server), server.sending_host))
            for analysis in analyses
            for server in analysis.servers.all()
            if self._addresses.get(server.name) != tuple(server.addresses)
        )

    def learn_identities(self, identities: Identities) -> None:
        """Like `learn_from`, for commands that run no analysis. Cheap enough to call for each message."""
        if identities.changes != self._identity_changes:
            self._identity_changes = identities.changes
            self.learn((id_, [address]) for id_, address in identities.addresses.items())

    def short(self, name: ServerName, host: str | None = None) -> str:
        """Return the name of a server. `host` is the source of its packets, and is used if no address is known."""
        if host is not None and name not in self._addresses:
            self.learn([(name, [host])])
        if name not in self._cache:
            self._cache[name] = self._given_name(name) or self._listed.get(str(name)) or self._default_name(name)
        return self._cache[name]

    def named(self, text: str) -> str:
        """Return a `Text` or a template (see `util/references.py`) with the names of the servers that it refers to."""
        return render(text, self.short)

    def known(self) -> dict[str, str]:
        """Map the id or host of each server whose address is known to its name."""
        return {str(server): self.short(server) for server in self._addresses}

    def _given_name(self, name: ServerName) -> str | None:
        if not self._given:
            return None
        addresses = self._addresses.get(name, ())[::-1]
        keys = [str(name), *addresses, *(split(address)[0] for address in addresses)]
        if isinstance(name, str) and self._occupants[name] == 1:  # the host of a server that is named by id
            keys += (str(id_) for id_, known in self._addresses.items() if name in _location(known))
        return next((self._given[key] for key in keys if key in self._given), None)

    def _default_name(self, name: ServerName) -> str:
        if isinstance(name, str) or len(str(name)) < _LONG_ID:
            return str(name)
        location = [text for text in _location(self._addresses.get(name, ())) if len(text) <= _MAX_LENGTH]
        # More servers usually follow on a loopback host, and the first one should not change its name then.
        unique = [text for text in location if self._occupants[text] == 1 and not _is_loopback_host(text)]
        return unique[0] if unique else "".join(location[:1]) + self._abbreviation(name)

    def _abbreviation(self, id_: int) -> str:
        digits, length = str(id_), _SUFFIX
        while self._suffixes.setdefault(digits[-length:], id_) != id_ and length < len(digits):
            length += 1
        return f"~{digits[-length:]}"


def names_in(clusters: Iterable[ClusterFacts], given: Mapping[str, str] | None = None) -> ServerNames:
    """Return the names of the servers in finished results; `given` is as for `ServerNames`."""
    clusters = list(clusters)
    listed: dict[str, str] = {}
    for facts in clusters:
        names = member_names([member for _, member in facts.listed])
        listed |= {str(server): names[member] for server, member in facts.listed if member in names}
    return ServerNames(given, listed).learn(
        (server.name, addresses_of(server)) for facts in clusters for server in facts.servers
    )


def addresses_of(server: ServerFact) -> list[str]:
    """Return the addresses to show for a server, excluding LXD's placeholder. Fall back to the server's host."""
    return _or_host(server.addresses, server.host)


def _or_host(addresses: Iterable[str], host: str | None) -> list[str]:
    return [*filter(_is_address, addresses)] or ([host] if host else [])


def _is_address(address: str) -> bool:
    return bool(address) and is_place(address)


def _is_loopback_host(text: str) -> bool:
    return text == split(text)[0] and (is_loopback(text) or text == "localhost")


def _location(addresses: tuple[str, ...]) -> list[str]:
    """Return the host of the latest address, and also the address itself if it includes a port."""
    return list(dict.fromkeys((split(addresses[-1])[0], addresses[-1]))) if addresses else []
