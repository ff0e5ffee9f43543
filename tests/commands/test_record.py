"""The `record` command: its options, `list`, `dump` and `unit`."""

from __future__ import annotations

import json
import shutil
import stat
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.values import Member, MemberList
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, outages, record
from tests.support.paths import TEST_DATA
from tests.support.rig.networks import needs_root

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("recorder")
    record(outages(25, (2, 10, 25)), folder)
    return folder


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ("unit --keep 0", "not a duration"),
        ("unit --max-size 1M", "at least 8M"),
        ("unit --max-incidents 0", "not a positive integer"),
        ("unit --on-incident '", "no closing quotation"),
        ("unit --on-incident true --user root", "never runs as root"),
        ("unit --tls-keys keys", "--process"),
        ("unit --for 5", "do not apply to a service"),
        ("unit --process 1", "do not apply to a service"),
        ("unit --members /dev/stdin", "must be a regular file"),
        ("list --anonymize", "--anonymize requires `record dump`"),
        ("dump --output ring.pcap", "must end in .pcapng"),
    ],
)
def test_wrong_options_are_refused(arguments: str, complaint: str) -> None:
    done = run("record", *arguments.split())
    assert (done.code, done.out) == (2, "")
    assert complaint in done.err


def test_an_unsupported_option_is_not_offered_by_help_or_completion() -> None:
    assert "--tls-keys" not in run("record", "--help").out
    offered = [line for line in run("completion", "fish").lines if "tls-keys" in line]
    assert offered
    assert not any("record" in line for line in offered)


@pytest.mark.parametrize("action", ["list", "dump"])
def test_a_directory_without_a_recording_is_an_error(action: str, tmp_path: Path) -> None:
    done = run("record", action, "--dir", str(tmp_path))
    assert (done.code, "nothing was recorded here" in done.err) == (3, True)


def test_list_shows_the_ring_and_each_incident_with_its_first_finding(recorded: Path) -> None:
    (bundle,) = (recorded / "incidents").iterdir()
    ring, heading, path, finding = run("record", "list", "--dir", str(recorded)).lines
    assert ring.startswith("Ring: 24.5 s from 2023-11-14T22:13:20Z to 2023-11-14T22:13:44Z")
    assert (heading, path.strip()) == ("Incidents: 1", str(bundle))
    assert "Server 2" in finding
    listed = json.loads(run("record", "list", "--json", "--dir", str(recorded)).out)
    assert listed["incidents"] == [{"path": str(bundle), "manifest": manifests(recorded)[0]}]


def test_list_survives_a_damaged_manifest(recorded: Path, tmp_path: Path) -> None:
    shutil.copytree(recorded, tmp_path, dirs_exist_ok=True)
    next(tmp_path.glob("incidents/*/manifest.json")).write_text('{"trigger": 1, "findings": [], "opened": 2}')
    assert "unreadable manifest" in run("record", "list", "--dir", str(tmp_path)).out


@pytest.mark.parametrize("name", ["public.pcapng", "public.pcapng.gz"])
def test_an_anonymized_dump_has_the_finding_and_no_address(name: str, recorded: Path, tmp_path: Path) -> None:
    out = tmp_path / name
    arguments = "record", "dump", "--dir", str(recorded), "--anonymize", "--output", str(out)
    assert run(*arguments).code == 0
    assert stat.S_IMODE(out.stat().st_mode) == 0o600
    assert analyze(out).findings[0].kind == manifests(recorded)[0]["first_finding"]["kind"]
    assert "10.0.0.2" not in run("report", "--json", str(out)).out
    assert "already exists" in run(*arguments).err


@needs_root
@pytest.mark.parametrize("options", [(), ("--anonymize",)])
def test_a_dump_belongs_to_the_user_who_ran_sudo(
    options: tuple[str, ...], recorded: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUDO_UID", "1234")
    monkeypatch.setenv("SUDO_GID", "5678")
    assert run("record", "dump", "--dir", str(recorded), *options, "--output", f"{tmp_path}/a.pcapng").code == 0
    status = (tmp_path / "a.pcapng").stat()
    assert (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)) == (1234, 5678, 0o600)


def test_the_log_and_the_list_use_the_names_of_the_servers(tmp_path: Path) -> None:
    log = record(outages(25, (2, 10, 25)), tmp_path, names={"2": "beta"})
    assert "Server beta" in log[0]
    assert "Server beta" in run("record", "list", "--dir", str(tmp_path)).out


def test_the_unit_records_with_the_given_options() -> None:
    options = "--dir", "/srv/100% $raft", "--port", "1,2", "--keep", "1h", "--content", "--metrics", ":9100"
    unit = run("record", "unit", *options, "--on-incident", "/bin/mail -s 'a \"b\"'").out
    (start,) = (line for line in unit.splitlines() if line.startswith("ExecStart="))
    assert ' record --dir "/srv/100%% $$raft" --user raft-dissect --port=1,2 ' in start
    assert ' "--on-incident=/bin/mail -s \'a \\"b\\"\'" --content' in start
    assert all(word in start for word in ("--keep=3600s", "--metrics=127.0.0.1:9100"))
    assert 'ReadWritePaths="-/srv/100%% $raft"' in unit


def test_a_bundle_is_read_with_its_names_and_members(tmp_path: Path) -> None:
    members = MemberList(tuple(Member(f"10.0.0.{id_}:9001", "voter", id_) for id_ in (1, 2, 3)))
    record(outages(25, (2, 10, 25)), tmp_path, names={"2": "beta"}, members=members, ports=[9001])
    (bundle,) = (tmp_path / "incidents").iterdir()
    assert "2/3 voters" in run("health", str(bundle)).out
    assert "Server beta" in run("report", str(bundle)).out
    assert "Server gamma" in run("report", "--name", "2=gamma", f"{bundle}/").out
    assert run("messages", str(bundle)).code == run("audit", str(bundle)).code == 0
    assert "it is a directory" in run("report", str(tmp_path)).err


def test_the_api_traffic_of_lxd_does_not_make_a_report_incomplete(tmp_path: Path) -> None:
    """The capture has the process and the packets of a member. LXD serves its API on the Raft port."""
    capture = TEST_DATA / "drills" / "1660-lxd-5-unplug-leader" / "at2.process+wire.whole.pcapng.gz"
    text = run("report", "--port", "8443", "--html", f"{tmp_path}/report.html", str(capture)).out
    assert (text.count("were left out"), "incomplete" in text) == (1, False)
    assert "not_raft" not in text + (tmp_path / "report.html").read_text()
