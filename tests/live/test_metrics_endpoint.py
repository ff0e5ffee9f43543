"""The metrics endpoint: its address, its responses and its shutdown."""

from __future__ import annotations

import re
import socket
import subprocess
import sys
import threading
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING
from urllib.request import Request, urlopen

import pytest

from raft_dissect.cli import main
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import Address, MetricsError, MetricsView, parse_address
from tests.support.drive.scrapes import ANYWHERE, Scrape, snapshot
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture
def view() -> Iterator[MetricsView]:
    with MetricsView(ANYWHERE) as metrics:
        yield metrics


@pytest.mark.parametrize(
    ("text", "address"),
    [
        (":9290", Address("127.0.0.1", 9290)),
        ("127.0.0.1:9290", Address("127.0.0.1", 9290)),
        ("[::1]:9290", Address("::1", 9290)),
        ("0.0.0.0:80", Address("0.0.0.0", 80)),
        ("[::]:80", Address("::", 80)),
        ("[fe80::1%eth0]:80", Address("fe80::1%eth0", 80)),
        ("localhost:0", Address("localhost", 0)),
        ("metrics.example.org:9290", Address("metrics.example.org", 9290)),
    ],
)
def test_addresses_are_read(text: str, address: Address) -> None:
    assert parse_address(text) == address
    assert parse_address(str(address)) == address


@pytest.mark.parametrize(
    "text",
    [
        "",
        ":",
        "9290",
        "localhost",
        "127.0.0.1",
        "::1:9290",
        "[::1]",
        "[::1]9290",
        "[127.0.0.1]:1",
        "[name]:1",
        ":65536",
        ":-1",
        ":+1",
        ": 1",
        ":1 ",
        ":\u0661",
        ":1.5",
        "256.0.0.1:1",
        "1.2.3:1",
        "*:1",
        "a b:1",
        "-a:1",
        "http://a:1",
        "a:1/x",
    ],
)
def test_an_invalid_address_gets_a_one_line_error(text: str) -> None:
    with pytest.raises(ValueError, match=r"^[^\n]+$"):
        parse_address(text)


@pytest.mark.parametrize(
    ("host", "loopback"),
    [
        ("127.0.0.1", True),
        ("127.9.9.9", True),
        ("::1", True),
        ("localhost", True),
        ("0.0.0.0", False),
        ("::", False),
        ("192.0.2.1", False),
        ("example.org", False),
    ],
)
def test_loopback_addresses_are_recognised(host: str, loopback: bool) -> None:
    assert Address(host, 1).is_loopback is loopback


@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "localhost"])
def test_metrics_are_served_on_loopback(host: str) -> None:
    if ":" in host and not has_ipv6():
        pytest.skip("this machine has no IPv6 loopback address")
    with MetricsView(Address(host, 0)) as view:
        assert view.address.port
        assert Scrape(view).one("raft_dissect_capturing") == 1


def has_ipv6() -> bool:
    try:
        with socket.create_server(("::1", 0), family=socket.AF_INET6):
            return True
    except OSError:
        return False


def test_both_formats_give_the_same_series(view: MetricsView) -> None:
    Loop(Dissection(PCAPS / "s4-64k-canon-0.18.1.pcap"), [view]).run()
    plain, other = Scrape(view), Scrape(view, accept="application/openmetrics-text; version=1.0.0")
    assert plain.content_type.startswith("text/plain")
    assert other.content_type.startswith("application/openmetrics-text; version=1.0.0")
    ours = [
        {item: value for item, value in found.values.items() if item[0].startswith("raft_")} for found in (plain, other)
    ]
    assert ours[0] == ours[1]


def test_a_single_metric_can_be_requested(view: MetricsView) -> None:
    view.tick(snapshot(packets=5))
    assert Scrape(view, "?name[]=raft_dissect_packets_total").values == {("raft_dissect_packets_total", frozenset()): 5}


def test_head_requests_are_answered(view: MetricsView) -> None:
    with urlopen(Request(view.url, method="HEAD")) as answer:
        assert (answer.status, answer.read()) == (200, b"")


def test_a_port_in_use_is_reported(view: MetricsView) -> None:
    with pytest.raises(MetricsError) as error:
        MetricsView(view.address)
    assert str(error.value) == f"cannot serve metrics at {view.address}: Address already in use"


def test_a_foreign_address_is_reported() -> None:
    with pytest.raises(MetricsError, match=r"at 192\.0\.2\.1:9290: Cannot assign requested address"):
        MetricsView(Address("192.0.2.1", 9290))


def test_a_missing_package_is_reported_with_its_install_command() -> None:
    """An installation without the extra has no prometheus_client."""
    program = (
        "import sys; sys.modules['prometheus_client'] = None\n"
        "from raft_dissect.live.metrics import MetricsView, parse_address\n"
        "MetricsView(parse_address(':0'))"
    )
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    error = "raft_dissect.live.metrics.view.MetricsError"
    assert re.fullmatch(f"{error}: requires .* install .*'prometheus-client>=0.27'", run.stderr.splitlines()[-1])


@pytest.fixture
def long_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise the client timeout to a minute, so that it cannot explain an earlier close."""
    monkeypatch.setattr("raft_dissect.live.metrics.endpoint._SLOW_SECONDS", 60)


@pytest.mark.usefixtures("long_timeout")
def test_closing_the_endpoint_leaves_nothing_behind() -> None:
    """Even with a client that has connected and sends nothing."""
    threads = threading.active_count()
    view = MetricsView(ANYWHERE)
    with socket.create_connection(view.address) as silent:
        assert Scrape(view).values
        assert threading.active_count() > threads
        closing = threading.Thread(target=view.close)
        closing.start()
        closing.join(30)
        assert not closing.is_alive()
        assert silent.recv(1) == b""
    assert threading.active_count() == threads
    with pytest.raises(OSError, match="refused"):
        socket.create_connection(view.address)
    view.close()


def test_an_error_of_the_loop_ends_the_endpoint() -> None:
    threads = threading.active_count()
    with pytest.raises(KeyboardInterrupt), MetricsView(ANYWHERE):
        raise KeyboardInterrupt
    assert threading.active_count() == threads


def test_non_http_clients_and_disconnects_do_no_harm(view: MetricsView, capfd: pytest.CaptureFixture[str]) -> None:
    for sent in (b"\x16\x03\x01\x02\x00\x01", b"GET\r\n\r\n", b"DELETE / HTTP/1.1\r\n\r\n", b"GET / HTTP/1.1\r\n", b""):
        with socket.create_connection(view.address) as client:
            client.sendall(sent)
    assert Scrape(view).one("raft_dissect_capturing") == 1
    view.close()
    assert capfd.readouterr() == ("", "")


@pytest.mark.usefixtures("long_timeout")
def test_connections_beyond_the_limit_are_closed_at_once() -> None:
    with MetricsView(ANYWHERE) as view:
        clients = [socket.create_connection(view.address, timeout=30) for _ in range(33)]
        assert clients[-1].recv(1) == b""
        clients.pop().close()
        clients.pop().close()
        while True:  # the slot is free once the server has noticed the close
            with suppress(OSError):
                assert Scrape(view).one("raft_dissect_capturing") == 1
                break
        for client in clients:
            client.close()


def test_live_starts_no_thread_before_it_drops_privileges(monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux keeps capabilities per thread, so such a thread would keep CAP_NET_RAW."""
    before, started = set(threading.enumerate()), []

    def drop_privileges(*_: object, **__: object) -> None:
        started.append(set(threading.enumerate()) - before)
        raise KeyboardInterrupt

    monkeypatch.setattr("raft_dissect.commands.live.open_source", lambda *_, **__: nullcontext())
    monkeypatch.setattr("raft_dissect.capture.interfaces.privileges.drop_privileges", drop_privileges)
    assert main(["live", "-i", "lo", "--metrics", "127.0.0.1:0"]) == 130
    assert started == [set()]
