"""Healthy clusters with traffic that resembles a fault. No view may have a warning."""

from __future__ import annotations

import base64
import ssl
import subprocess
from collections import Counter
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from tests.drills.situation import Impact, Situation
from tests.drills.situations.certificates import self_signed
from tests.drills.visitors import Visitor

if TYPE_CHECKING:
    from tests.drills.truth import Fault

_CURL_REJECTED_CERTIFICATE = 60


class _Noise(Situation):
    """The noise comes from the hub, which is no member, and from the host of the member that is drawn as victim."""

    whom = ("follower", "follower", "leader")
    sizes = (3, 3, 4)
    watched = ("leader", "leader", "any")
    impact = Impact.NONE

    def node_options(self, host: int) -> list[str]:
        return ["-retry"]

    def confirm(self, fault: Fault) -> str:
        if any(
            answer.leader != self.leader for answer in self.cluster.answers(self.leader) if answer.time > fault.start
        ):
            raise OSError("the leader changed")
        for host in self.cluster.network.hosts:
            errors = [write.error for write in self.cluster.writes(host) if write.time > fault.start and write.error]
            if errors:
                raise OSError(f"writes failed: {errors}")
        return "the leader stayed, and no write failed"


class Probes(_Noise):
    """TCP and HTTPS health checks, and port scans."""

    name = "probes"
    needs_bridge = True
    products = ("go-tls", "go-tls", "lxd")

    def inflict(self) -> None:
        self._visitors = [Visitor(self.cluster, source) for source in (0, self.victim)]
        for visitor in self._visitors:
            resets, tcp_interval, https_interval = self.chance.random() < 0.5, *self.chance.sample((1, 2, 5), 2)
            for host in self.cluster.network.hosts:
                self.repeat(partial(visitor.check, host, resets=resets), tcp_interval)
                self.repeat(partial(visitor.get, host, "/"), https_interval)
                self.repeat(partial(visitor.scan, host), 20)

    def confirm(self, fault: Fault) -> str:
        return f"{super().confirm(fault)}; probes: {[dict(visitor.outcomes) for visitor in self._visitors]}"


class ApiClients(_Noise):
    """Trusted and untrusted API clients, and curl, which rejects the self-signed certificate."""

    name = "api-clients"
    needs_bridge = True
    products = ("lxd", "lxd", "incus")

    def prepare(self) -> None:
        folder = Path(self.cleanup.enter_context(TemporaryDirectory()))
        trusted, untrusted = (self_signed(folder / name, -1, 365) for name in ("trusted", "untrusted"))
        encoded = base64.b64encode(ssl.PEM_cert_to_DER_cert((trusted.parent / "crt").read_text())).decode()
        self.cluster.daemons.request(
            self.leader, "POST", "/1.0/certificates", {"type": "client", "name": "drill", "certificate": encoded}
        )
        sources = (0, self.victim)
        self._visitors = [Visitor(self.cluster, source, pair) for pair in (trusted, untrusted) for source in sources]
        self._curls: Counter[int] = Counter()

    def inflict(self) -> None:
        for visitor, interval in zip(self._visitors, (0.3, 1, 2, 2), strict=True):
            self.repeat(partial(self._browse, visitor), interval)
        for source in (0, self.victim):
            self.repeat(partial(self._curl, source), self.chance.uniform(1.5, 4))

    def _target(self) -> int:
        return self.chance.choice((self.leader, *self.cluster.network.hosts))

    def _browse(self, visitor: Visitor) -> None:
        visitor.get(self._target(), self.chance.choice(("/1.0/instances", "/1.0/profiles?recursion=1", "/1.0/images")))

    def _curl(self, source: int) -> None:
        try:
            self.run(source, "curl", "-q", "--noproxy", "*", f"https://{self.cluster.daemons.address(self._target())}/")
        except subprocess.CalledProcessError as error:
            self._curls[error.returncode] += 1

    def confirm(self, fault: Fault) -> str:
        outcomes = [dict(visitor.outcomes) for visitor in self._visitors]
        if "200" not in outcomes[0] or "403" not in outcomes[-1] or set(self._curls) != {_CURL_REJECTED_CERTIFICATE}:
            raise OSError(f"the clients did not get the expected responses: {outcomes}, curl: {self._curls}")
        return f"{super().confirm(fault)}; clients: {outcomes}; curl rejected {self._curls.total()} certificates"


class BriefLocks(_Noise):
    """Short write transactions, during which the other clients retry."""

    name = "brief-locks"
    reads_clients = True
    watched = ("leader",)

    def node_options(self, host: int) -> list[str]:
        return [*super().node_options(host), "-lease=1s"]

    def inflict(self) -> None:
        self.repeat(self._hold, self.chance.uniform(3, 7))

    def _hold(self) -> None:
        milliseconds = self.chance.randint(200, 900)
        self.cluster.servers[self.victim].do(f"hold {milliseconds} REPLACE INTO lease VALUES ('holder', 0)", 5)

    def confirm(self, fault: Fault) -> str:
        retries = sum(len(self.cluster.log(host, "retry")) for host in self.cluster.network.hosts)
        if not retries:
            raise OSError("no client found the database locked")
        return f"{super().confirm(fault)}; the clients retried {retries} times"
