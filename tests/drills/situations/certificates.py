"""Certificates that the members reject: untrusted, expired or not yet valid, with TLS 1.3 or 1.2."""

from __future__ import annotations

import subprocess
import time
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.situation import Impact, Situation
from tests.support.paths import CERTIFICATE

if TYPE_CHECKING:
    from pathlib import Path

    from tests.drills.plan import Plan
    from tests.drills.scene import Scene
    from tests.drills.truth import Fault

_DAY = 86400
_AUTHORITY = """\
[ca]
default_ca = self
[self]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = policy
x509_extensions = extensions
[policy]
commonName = supplied
[extensions]
basicConstraints = critical, CA:TRUE
subjectAltName = DNS:raft
"""


def self_signed(folder: Path, first_day: int, last_day: int) -> Path:
    """Make a certificate with its key, valid between two days that count from now."""
    folder.mkdir()
    for name, text in (("config", _AUTHORITY), ("index", ""), ("serial", "01\n")):
        (folder / name).write_text(text)
    start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + n * _DAY)) for n in (first_day, last_day))
    for command in (
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=raft -keyout key -out csr",
        f"ca -batch -notext -config config -selfsign -keyfile key -in csr -out crt -startdate {start} -enddate {end}",
    ):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    (folder / "pair.pem").write_text((folder / "key").read_text() + (folder / "crt").read_text())
    return folder / "pair.pem"


class _BadCertificate(Situation):
    """The victims are restarted with another certificate, since established connections outlive any certificate."""

    naming = "handshakes_aborted"
    symptoms = "server_unresponsive failed_connections broken_connections unseen_voters"
    impact = Impact.SILENT
    is_on_link = True
    exits = True

    days = (-1, 3650)
    """The validity of the certificate, in days from now."""
    is_trusted = True
    error = "certificate has expired or is not yet valid"
    """What the members log. Only the side that accepts a connection logs its failure."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self._version = "1.2" if plan.seed % 2 == 0 else "1.3"
        self._affected: list[int] = []

    def before_start(self, host: int) -> None:
        if host == self.plan.join_order[0]:
            self._bad = self_signed(self.cluster.folder / "bad", *self.days)
            self._both = self.cluster.folder / "both.pem"
            self._both.write_text(CERTIFICATE.read_text() + self._bad.read_text())

    def node_options(self, host: int) -> list[str]:
        options = [f"-tls={self._version}"]
        if self.is_trusted:
            options.append(f"-trust={self._both}")
        if host in self._affected:
            options.append(f"-certificate={self._bad}")
        return options

    def inflict(self) -> None:
        self._affected = self.victims
        for victim in self.victims:
            self.cluster.kill(victim)
        clock.sleep(1)
        for victim in self.victims:
            self.cluster.launch(victim)

    def confirm(self, fault: Fault) -> str:
        return f"TLS {self._version}; {self.logged(self._witness(), self.error)}"

    def _witness(self) -> int:
        return next((host for host in self.cluster.servers if host not in self.victims), self.victim)

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        """A victim keeps dialling every member, so every interface has the handshakes."""
        return scene.sees_wire and scene.lasts(fault)


class Untrusted(_BadCertificate):
    name = "cert-untrusted"
    whom = ("follower", "follower", "leader")
    is_trusted = False
    error = "tls: bad certificate"


class Expired(_BadCertificate):
    name = "cert-expired"
    whom = ("follower", "follower", "leader")
    days = (-366, -1)


class NotYetValid(Expired):
    name = "cert-not-yet-valid"
    days = (1, 366)


class AllExpired(Expired):
    """No Raft message flows at all."""

    name = "certs-expired"
    whom = ("all",)
    names_victim = False
    error = Untrusted.error


class AllNotYetValid(AllExpired):
    name = "certs-not-yet-valid"
    days = NotYetValid.days
