"""Which end of a connection is the server, if the capture lacks the SYN and clients use low ports too."""

import pytest

from raft_dissect.streams.engine import Engine
from raft_dissect.values.members import Member, MemberList
from tests.support import captures
from tests.support.build.packets import Address, Connection, capture


def link(client_port, server_port):
    return Connection(Address("10.0.0.1", client_port), Address("10.0.0.2", server_port))


def listeners(*frames, ports=None):
    return set(captures.run(capture(frames), ports).observations.routes)


@pytest.mark.parametrize(
    ("client", "server"),
    [
        pytest.param(40000, 5432, id="the default range"),
        pytest.param(2662, 8443, id="LXD"),
        pytest.param(18000, 19001, id="MicroK8s"),
        pytest.param(8443, 443, id="a privileged port"),
        pytest.param(6000, 5000, id="no evidence"),
    ],
)
def test_the_first_packet_may_come_from_either_end(client, server):
    connection = link(client, server)
    assert listeners(connection.data(0, b"x")) == listeners(connection.ack(0)) == {f"10.0.0.2:{server}"}


def test_the_first_payload_is_a_request_if_the_ports_show_nothing():
    assert listeners(link(2662, 12345).data(0, b"x")) == {"10.0.0.2:12345"}


def test_a_selected_port_is_the_servers():
    assert listeners(link(2662, 40000).ack(0), ports=[40000]) == {"10.0.0.2:40000"}


def test_a_listed_port_is_the_servers():
    engine = Engine()
    engine.observations.supplied_members = MemberList((Member("node2.example:12345", "voter"),))
    engine.feed(*capture([link(2662, 12345).ack(0)]))
    assert set(engine.observations.routes) == {"10.0.0.2:12345"}


@pytest.mark.parametrize("earlier", [link(3000, 12345).syn(), link(20000, 12345).data(0, b"x")], ids=["SYN", "data"])
def test_a_port_that_an_earlier_connection_used_is_the_servers(earlier):
    assert listeners(earlier, link(2662, 12345).ack(0)) == {"10.0.0.2:12345"}


def test_an_ephemeral_port_that_linux_reuses_for_another_destination_is_not_the_servers():
    frames = link(40000, 5432).data(0, b"x"), link(40000, 6443).data(0, b"x")
    assert listeners(*frames) == {"10.0.0.2:5432", "10.0.0.2:6443"}
