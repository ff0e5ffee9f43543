"""An idle connection differs from one that loses its packets. The connection's last data is sent at 0 ms."""

import pytest

from raft_dissect.observed.life_signs import LifeSigns
from tests.support import captures
from tests.support.build.client_scripts import timed
from tests.support.build.packets import CLIENT, MILLISECOND, SERVER, START, Connection

_LINK = Connection()
_PROBE, _RESPONSE = _LINK.reply(-1, b"", received=40), _LINK.data(40, b"")
_CLIENT_PROBE, _SERVER_RESPONSE = _LINK.data(39, b""), _LINK.ack(40)


@pytest.mark.parametrize("has_handshake", [True, False])
@pytest.mark.parametrize(
    ("frames", "lost_ms"),
    [
        pytest.param([(3000, _PROBE)], [3000], id="no response"),
        pytest.param([(3000, _PROBE), (3300, _RESPONSE)], [], id="response"),
        pytest.param([(3000, _PROBE), (6000, _PROBE), (6001, _RESPONSE)], [3000], id="response to the second"),
        pytest.param([(3000, _CLIENT_PROBE), (3001, _SERVER_RESPONSE)], [], id="the client's keep-alive"),
        pytest.param([(3000, _PROBE), (3001, _LINK.data(80, b""))], [3001], id="response beyond lost data"),
        pytest.param([(3000, _LINK.data(0, b"x" * 40))], [3000], id="retransmission"),
        pytest.param([(3000, _LINK.data(40, b"x" * 40))], [], id="new data"),
        pytest.param([(9999, _PROBE), (10_001, _RESPONSE)], [], id="response after the examined period"),
    ],
)
def test_a_silence_is_an_interruption_if_packets_were_lost_in_it(frames, lost_ms, has_handshake):
    start = [*(_LINK.opening() if has_handshake else ()), _LINK.data(0, b"x" * 40), _LINK.ack(40)]
    engine = captures.run(timed(*((0, frame) for frame in start), *frames))
    route = engine.observations.routes[f"{SERVER.host}:{SERVER.port}"][CLIENT.host]
    lost = LifeSigns(route.timelines("interrupted"), START + 20_000 * MILLISECOND).starts(0, START * 2)
    assert [(place.time_ns - START) // MILLISECOND for place in lost] == lost_ms
