"""A constructed capture with a secret in every field, option, padding and payload that can hold one."""

from __future__ import annotations

import sqlite3
import struct
from contextlib import closing
from ipaddress import ip_address
from itertools import accumulate, chain
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.capture.host_records import encode_facts
from raft_dissect.values.host import HostFacts, NodeRecord, Probe, ServerProcess
from raft_dissect.values.members import Member
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import Value, encode_request, encode_response
from raft_dissect.wire.dqlite import Command, Database, encode_command, encode_snapshot
from tests.support.build import canary_sql
from tests.support.build.capture_files import block, option
from tests.support.build.clients import DONE, Dialogue
from tests.support.build.databases import FRAMES, PAGE, pages_of
from tests.support.build.packets import (
    ACK,
    ETHERNET,
    NULL,
    RAW,
    RST,
    SLL,
    SLL2,
    START,
    Address,
    Connection,
    ipv4,
    ipv6,
    tcp,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.build.canaries import Canaries

IPV4, IPV6, ARP = b"\x08\x00", b"\x86\xdd", b"\x08\x06"


def pcapng(secret: Canaries) -> bytes:
    """The whole file, with secrets in its own options and blocks too."""

    def texts(where: str, *codes: int) -> bytes:
        return b"".join(option(code, secret.text(f"{where} option {code}", "name").encode()) for code in codes)

    writes = canary_sql.writes(secret)
    layers = (layer(secret) for layer in (_network, _icmp, _tunnels, _transport, _other_protocols))
    server = Address(secret.ipv4("server"), 9001)
    raft, clients = (Connection(Address(secret.ipv4(host), 40000), server) for host in ("peer server", "client"))
    ethernet = chain(*layers, _raft(secret, writes, raft), _clients(secret, writes, clients))
    frames = [*_links(secret), *((ETHERNET, frame) for frame in ethernet)]
    links = list(dict.fromkeys(link for link, _ in frames))
    out = block(0x0A0D0D0A, struct.pack("<IHHq", 0x1A2B3C4D, 1, 0, -1) + texts("section", 1, 2, 3, 4))
    for link in links:
        address = option(4, _packed(secret.ipv4("interface address")) + bytes(4)) + option(6, secret.mac("interface"))
        out += block(1, struct.pack("<HHI", link, 0, 0) + texts("interface", 1, 2, 3, 12) + address)
    out += block(1, struct.pack("<HHI", ETHERNET, 0, 0) + option(2, b"raft_dissect process events"))
    for event in _process_events(secret):
        out += block(5, struct.pack("<III", len(links), *divmod(START // 1000, 1 << 32)) + option(1, event.encode()))
    record = _packed(secret.ipv4("name resolution")) + secret.name("resolved name").encode() + b"\0"
    out += block(4, option(1, record) + bytes(4))
    out += block(0xBAD, struct.pack("<I", 32473) + secret.blob("custom block"))
    keys = f"CLIENT_RANDOM {secret.blob('key log random', 32).hex()} {secret.blob('key log', 48).hex()}\n".encode()
    out += block(10, struct.pack("<II", 0x544C534B, len(keys)) + keys)
    comment = texts("packet", 1)
    for number, (link, frame) in enumerate(frames):
        head = struct.pack("<IIIII", links.index(link), *divmod(START // 1000 + number, 1 << 32), *[len(frame)] * 2)
        out += block(6, head + frame + bytes(-len(frame) % 4) + comment)
    return out + block(5, struct.pack("<III", 0, *divmod(START // 1000, 1 << 32)) + texts("statistics", 1))


def _process_events(secret: Canaries) -> Iterator[str]:
    yield f"started hosts={secret.ipv4('process')},{secret.ipv6('process')} command={secret.name('unknown field')}"
    yield f"connect_failed peer=[{secret.ipv6('peer')}]:9001 error=refused"
    yield f"connect_failed peer={secret.ipv4('peer')}:9001 error={secret.name('unknown error')}"
    yield f"exited hosts=fe80::1%{secret.name('zone')}"
    yield secret.name("unknown event")
    yield f"inspected {encode_facts(_host_facts(secret)).decode()}"


def _host_facts(secret: Canaries) -> HostFacts:
    def address(place: str) -> str:
        return f"{secret.ipv4(place)}:9001"

    def member() -> Member:
        named = f"{secret.name('host of a member')}:9001"
        return Member(named, "voter", name=secret.name("member name"), resolved=(address("resolved member"),))

    lists = {key: (address(key),) for key in ("other_listeners", "peers", "callers")}
    return HostFacts(
        members=(member(),),
        own=member(),
        process=ServerProcess(START, **lists),
        configured_address=address("configured"),
        unusable_file=secret.name("unusable file"),
        blocking_file=secret.name("blocking file"),
        records=(NodeRecord(address("node record"), 1, 1),),
        probes=(Probe(address("probed"), "refused"),),
    )


def _packed(address: str) -> bytes:
    return ip_address(address).packed


def _frame(secret: Canaries, ethertype: bytes, payload: bytes) -> bytes:
    return secret.mac("destination") + secret.mac("source") + ethertype + payload


def _v4(secret: Canaries, protocol: int, payload: bytes, options: bytes = b"", fragment: int = 0) -> bytes:
    return ipv4(secret.ipv4("source"), secret.ipv4("destination"), payload, protocol, options, fragment)


def _v6(secret: Canaries, protocol: int, payload: bytes) -> bytes:
    return ipv6(secret.ipv6("source"), secret.ipv6("destination"), payload, protocol)


def _udp(port: int, payload: bytes) -> bytes:
    return struct.pack(">HHHH", 50000, port, 8 + len(payload), 0) + payload


def _tcp(payload: bytes = b"", options: bytes = b"", flags: int = ACK) -> bytes:
    return tcp(Address("", 50000), Address("", 9001), 1, 1, flags, payload, options)


def _links(secret: Canaries) -> Iterator[tuple[int, bytes]]:
    def inner() -> bytes:
        return _v4(secret, 17, _udp(53, secret.blob("UDP payload")))

    yield ETHERNET, _frame(secret, IPV4, inner() + secret.blob("Ethernet trailer"))
    yield ETHERNET, _frame(secret, b"\x88\xcc", secret.blob("LLDP"))
    yield ETHERNET, _frame(secret, b"\x81\x00", b"\0\7" + IPV4 + inner())
    yield ETHERNET, _frame(secret, b"\x88\x47", b"\0\7\0\0" + b"\0\0\1\0" + inner())
    pseudowire = b"\x45" + secret.blob("MAC addresses in a pseudowire", 11) + IPV4 + inner()
    yield ETHERNET, _frame(secret, b"\x88\x47", b"\0\0\1\0" + pseudowire)
    yield ETHERNET, _frame(secret, b"\x88\x64", b"\x11\0\0\7\0\0\0\x21" + inner())
    yield ETHERNET, b"\x33\x33" + secret.blob("multicast MAC", 4) + secret.mac("source") + IPV4 + inner()
    yield SLL, struct.pack(">HHH8s", 0, 1, 6, secret.mac("cooked")) + IPV4 + inner()
    yield SLL, struct.pack(">HHH8s", 0, 778, 4, bytes(4) + secret.blob("cooked padding", 4)) + IPV4 + inner()
    yield SLL2, IPV4 + struct.pack(">HIHBB8s", 0, 2, 32, 0, 20, secret.blob("InfiniBand address", 8)) + inner()
    yield NULL, secret.blob("address family", 4) + inner()
    yield RAW, b"\x05" + secret.blob("not IP", 40)
    yield 147, secret.blob("unknown link type", 40)


def _network(secret: Canaries) -> Iterator[bytes]:
    ends = b"".join(secret.mac("ARP") + _packed(secret.ipv4("ARP")) for _ in range(2))
    yield _frame(secret, ARP, b"\0\1\x08\0\6\4\0\1" + ends + secret.blob("ARP padding"))
    yield _frame(secret, ARP, b"\0\x20\x08\0\x14\4\0\1" + secret.blob("ARP over InfiniBand", 48))
    for first in (240, 252, 239, 127, 169):
        yield _frame(secret, IPV4, ipv4(secret.ipv4(f"{first}/8", first), secret.ipv4(f"{first}/8", first), _tcp()))
    for prefix in ("ff3e", "fe80", "fd"):
        yield _frame(secret, IPV6, ipv6("::1", secret.ipv6(f"{prefix}::", prefix), _tcp()))
    for prefix in ("::ffff:", "64:ff9b::", "::"):
        yield _frame(secret, IPV6, ipv6("::1", prefix + secret.ipv4(f"IPv4 in {prefix}"), _tcp()))
    yield _frame(secret, IPV4, _v4(secret, 6, _tcp(), b"\x07\x07\x08" + _packed(secret.ipv4("record route")) + b"\0"))
    yield _frame(secret, IPV6, _v6(secret, 43, b"\x06\x02\x04\0\0\0\0\0" + _packed(secret.ipv6("route")) + _tcp()))
    yield _frame(secret, IPV6, _v6(secret, 60, b"\x06\x01" + secret.blob("destination options", 14) + _tcp()))
    yield _frame(secret, IPV4, b"\x05" + secret.blob("not IPv4", 40))
    yield _frame(secret, IPV6, b"\x05" + secret.blob("not IPv6", 60))
    yield _frame(secret, IPV4, _v4(secret, 50, secret.blob("ESP")))
    yield _frame(secret, IPV4, _v4(secret, 6, _tcp() + secret.blob("first fragment", 12), fragment=0x2000))
    yield _frame(secret, IPV4, _v4(secret, 6, secret.blob("later fragment", 32), fragment=100))


def _icmp(secret: Canaries) -> Iterator[bytes]:
    def both(type_: int, word: bytes, body: bytes) -> Iterator[bytes]:
        yield _frame(secret, IPV4, _v4(secret, 1, bytes([type_, 1, 0, 0]) + word + body))
        yield _frame(secret, IPV6, _v6(secret, 58, bytes([type_, 1, 0, 0]) + word + body))

    yield from both(8, secret.blob("echo id", 4), secret.blob("echo data"))
    yield from both(5, _packed(secret.ipv4("gateway of a redirect")), _v4(secret, 6, _tcp()))
    yield from both(3, secret.blob("unused word", 4), _v4(secret, 6, _tcp(secret.blob("quoted payload"))))
    yield from both(3, bytes(4), _v4(secret, 50, secret.blob("quoted ESP", 8)))
    yield from both(3, bytes(4), _v4(secret, 6, secret.blob("quoted fragment", 8), fragment=100))
    yield from both(3, bytes(4), b"\x05" + secret.blob("no quoted header", 60))
    yield from both(1, bytes(4), _v6(secret, 44, secret.blob("quoted extension", 8)))
    yield from both(134, bytes(4), bytes(8) + b"\x19\x03" + bytes(6) + _packed(secret.ipv6("advertised DNS server")))
    target = _packed(secret.ipv6("solicited"))
    options = b"\x01\x01" + secret.mac("neighbour option") + b"\x0e\x01" + secret.blob("nonce", 6)
    yield from both(135, bytes(4), target + options)


def _tunnels(secret: Canaries) -> Iterator[bytes]:
    def inner() -> bytes:
        return _frame(secret, IPV4, _v4(secret, 6, _tcp(secret.blob("tunnelled payload"))))

    for port in (4789, 8472, 6081, 2152):
        for first in (b"\x08", b"\x02", b"\x3f"):
            yield _frame(secret, IPV4, _v4(secret, 17, _udp(port, first + secret.text(f"UDP {port}").encode() * 22)))
    yield _frame(secret, IPV4, _v4(secret, 17, _udp(4789, b"\x08" + secret.blob("VXLAN header", 7) + inner())))
    geneve = b"\x03\0\x65\x58" + secret.blob("Geneve VNI", 4) + secret.blob("Geneve option", 12)
    yield _frame(secret, IPV4, _v4(secret, 17, _udp(6081, geneve + inner())))
    yield _frame(secret, IPV4, _v4(secret, 47, b"\xb0\0\x65\x58" + secret.blob("GRE checksum and key", 12) + inner()))
    yield _frame(secret, IPV4, _v4(secret, 47, b"\x30\x01\x88\x0b" + secret.blob("PPTP", 30)))
    yield _frame(secret, IPV4, _v4(secret, 41, _v6(secret, 6, _tcp())))


def _transport(secret: Canaries) -> Iterator[bytes]:
    for options in (
        b"\x1e\x08\x30\x01" + _packed(secret.ipv4("MPTCP ADD_ADDR")),
        b"\x13\x12" + secret.blob("MD5 signature") + bytes(2),
        b"\x22\x0a" + secret.blob("Fast Open cookie", 8) + bytes(2),
        b"\x08\x0c" + secret.blob("timestamps of a wrong length", 10),
        b"\0" + secret.blob("after the end of options", 11),
    ):
        yield _frame(secret, IPV4, _v4(secret, 6, _tcp(options=options)))
    yield _frame(secret, IPV4, _v4(secret, 6, _tcp(secret.blob("payload of a reset"), flags=RST)))
    yield _frame(secret, IPV4, _v4(secret, 6, _tcp()) + secret.blob("Ethernet trailer after TCP"))


def _connection(secret: Canaries) -> Connection:
    return Connection(Address(secret.ipv4("client"), 40000), Address(secret.ipv4("server"), 9001))


def _other_protocols(secret: Canaries) -> Iterator[bytes]:
    request = f"GET /{secret.text('URL')} HTTP/1.1\r\nCookie: {secret.text('cookie')}\r\n\r\n{secret.text('body')}"
    response = f"HTTP/1.1 403 {secret.text('reason')}\r\nServer: {secret.text('header')}\r\n\r\n{secret.text('page')}"
    yield from (
        Dialogue(opened=False, connection=_connection(secret)).send(request.encode()).answer(response.encode()).frames
    )
    hello = b"\x01\0\0\x30" + secret.blob("TLS random", 34) + secret.text("server name").encode()
    records = b"\x16\x03\x01\0\x34" + hello + b"\x17\x03\x03\0\x28" + secret.blob("TLS record", 40)
    yield from _connection(secret).whole(records, sizes=(30, 29))
    yield from _connection(secret).whole(secret.blob("unknown protocol", 64))
    yield from _connection(secret).whole(wire.encode_handshake("raft", 1, f"{secret.name('handshake')}:9001"))
    # A capture that begins inside a response, at a row that looks like the start of a client's connection.
    row = struct.pack("<3Q", 1, secret.integer("integer at the start of a capture", 27), 1)
    yield _connection(secret).data(0, row)
    # Likewise, one that begins at parameters that look like a handshake: two integers and a blob.
    yield _connection(secret).data(0, struct.pack("<3Q8s", 1, secret.integer("integer like a server id"), 8, b"blob"))
    # If the blob even looks like an address, the engine accepts the handshake.
    yield _connection(secret).data(0, struct.pack("<3Q8s", 1, secret.integer("accepted id", secrecy="name"), 8, b"a:1"))


def _database(secret: Canaries, writes: list[canary_sql.Statement]) -> tuple[list[dict[int, bytes]], bytes]:
    """The pages that each statement changes in a real SQLite file, and the final file."""
    changes, before = [], dict[int, bytes]()
    with TemporaryDirectory() as folder, closing(sqlite3.connect(Path(folder, "db"), isolation_level=None)) as db:
        db.executescript(f"PRAGMA page_size = {PAGE}; PRAGMA synchronous = OFF; PRAGMA secure_delete = OFF")
        application = (f"PRAGMA application_id = {secret.integer('application id', 31)}", ())
        for sql, parameters in (application, *writes):
            db.execute(sql, parameters)
            image = Path(folder, "db").read_bytes()
            changes.append({number: page for number, page in pages_of(image).items() if before.get(number) != page})
            before = pages_of(image)
    return changes, image


def _frames_command(name: str, pages: dict[int, bytes]) -> bytes:
    return encode_command(Command(FRAMES, name, 0, 0, 1, PAGE, tuple(pages), tuple(pages.values())))


def _commands(secret: Canaries, writes: list[canary_sql.Statement]) -> tuple[list[bytes], bytes]:
    """The data of entries, and a snapshot."""
    name = secret.name("database name")
    changes, image = _database(secret, writes)
    interior = b"\x05\0\0\0\1\1\xf0\0" + secret.blob("right child of a false page", 4) + b"\1\xf0"
    false_pages = {900: secret.blob("page of no b-tree", PAGE), 901: interior.ljust(PAGE, b"\1")}
    false_pages[904] = secret.blob("like the link of an overflow page", 4).ljust(PAGE, b"\0")
    stale = bytearray(_frames_command(name, {902: bytes(PAGE)}))
    stale[2:8], stale[24:32] = secret.blob("command padding", 6), secret.blob("transaction id", 8)
    commands = [
        *(_frames_command(name, pages) for pages in (*changes, false_pages) if pages),
        _frames_command(name, {1: b"\x0d" + secret.blob("false first page", PAGE - 1)}),
        bytes(stale),
        _frames_command(name, {903: bytes(PAGE)}) + secret.blob("after a command"),
        encode_command(Command(4, name)),
        secret.blob("command of another application", 40),
    ]
    return commands, encode_snapshot([Database(name, image, secret.blob("WAL", 64))])


def _message(type_: int, header: bytes, payload: bytes = b"", reserved: bytes = bytes(5), version: int = 0) -> bytes:
    return struct.pack("<BxB5sQ", type_, version, reserved, len(header)) + header + payload


def _raft(secret: Canaries, writes: list[canary_sql.Statement], connection: Connection) -> Iterator[bytes]:
    addresses = [
        f"{connection.client.host}:9001",
        f"[{secret.ipv6('advertised')}]:9001",
        f"{secret.name('host name')}.{secret.name('domain')}:9001",
        f"@{secret.punctuation('abstract socket', 'name')}",
        f"db:{secret.integer('not a port', secrecy='name')}",
    ]
    servers = [wire.ConfigurationServer(id_, address, 1) for id_, address in enumerate(addresses, 1)]
    configuration = wire.encode_configuration(servers) + secret.blob("configuration padding", 8)
    commands, snapshot = _commands(secret, writes)
    entries = [
        (table.CHANGE, configuration),
        (table.BARRIER, secret.blob("barrier", 8)),
        (table.CHANGE, secret.blob("change that is no configuration", 24)),
        *((table.COMMAND, command) for command in commands),
    ]
    sent = [wire.encode_handshake("raft", 1, "db:90001")[:-7] + secret.blob("handshake padding", 7)]
    for index, (type_, data) in enumerate(entries):
        header = struct.pack("<6QB3sI", 2, index, 2, index, 1, 2, type_, b"\1\2\3", len(data))
        sent.append(_message(table.APPEND_ENTRIES, header + secret.blob("trailer", 8), data))
    sent.append(_message(table.APPEND_ENTRIES, struct.pack("<5Q", 2, 1, 2, 1, 0) + secret.blob("heartbeat trailer", 8)))
    sent.append(_message(table.APPEND_ENTRIES, struct.pack("<5Q", 2, 1, 2, 1, 0) + secret.blob("long trailer", 24)))
    head = struct.pack("<5Q", 2, 50, 2, 1, len(configuration)) + configuration + struct.pack("<Q", len(snapshot))
    sent.append(_message(table.INSTALL_SNAPSHOT, head + secret.blob("snapshot trailer", 8), snapshot))
    result = struct.pack("<3Q", 2, 0, 1)
    sent.append(_message(table.APPEND_ENTRIES_RESULT, result + bytes(4) + secret.blob("reserved field", 4), version=2))
    sent.append(_message(table.APPEND_ENTRIES_RESULT, result + bytes(8) + secret.blob("field of a later release")))
    sent.append(_message(table.APPEND_ENTRIES_RESULT, result + b"\0" + secret.blob("unknown features", 7, "name")))
    sent.append(_message(table.REQUEST_VOTE, struct.pack("<4Q", 2, 1, 1, 1) + b"\0" + secret.blob("unknown flags", 7)))
    sent.append(_message(table.TIMEOUT_NOW, secret.blob("no message", 24, "name"), reserved=secret.blob("preamble", 5)))
    sent.append(_message(7, secret.blob("reserved message", 32), secret.blob("its payload")))
    yield from connection.opening()
    for data, offset in zip(sent, accumulate(map(len, sent), initial=0), strict=False):
        yield from connection.segments(data, (secret.random.randint(700, 1448),), offset)


def _value(value: float | str | bytes) -> Value:
    return Value({int: 1, float: 2, str: 3, bytes: 4}[type(value)], value)


def _clients(secret: Canaries, writes: list[canary_sql.Statement], connection: Connection) -> Iterator[bytes]:
    dialogue = Dialogue(connection=connection)

    def exchange(request: str, asked: dict[str, object], response: str, **answered: object) -> None:
        dialogue.send(encode_request(request, asked)).answer(encode_response(response, answered))

    exchange("CLIENT", {"id": secret.integer("client id")}, "WELCOME", heartbeat_timeout=15000)
    exchange("OPEN", {"filename": secret.name("opened"), "flags": 0, "vfs": secret.name("VFS")}, "DB", database=0)
    member = {"id": 1, "address": f"{secret.ipv4('member')}:9001", "role": 0}
    exchange("CLUSTER", {"format": 1}, "SERVERS", servers=(member,))
    exchange("LEADER", {}, "SERVER", id=1, address=f"{secret.name('leader')}:9001")
    exchange("ADD", {"id": 4, "address": f"bü{secret.name('added')}:9001"}, "EMPTY")
    exchange("DUMP", {"filename": "db"}, "FILES", files=({"filename": "db", "content": secret.blob("dump")},))
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as db:
        for sql, parameters in (*writes, *canary_sql.queries(secret), *canary_sql.failures(secret)):
            asked = {"database": 0, "sql": sql, "parameters": tuple(map(_value, parameters))}
            try:
                cursor = db.execute(sql, parameters)
            except sqlite3.Error as error:
                exchange("EXEC_SQL", asked, "FAILURE", code=1, message=str(error))
                continue
            if cursor.description is None:
                exchange("EXEC_SQL", asked, "RESULT", last_insert_id=cursor.lastrowid, rows_affected=1)
                continue
            rows = tuple(tuple(_value(value or 0) for value in row) for row in cursor)
            columns = tuple(column[0] for column in cursor.description)
            exchange("QUERY_SQL", asked, "ROWS", columns=columns, rows=rows, end=DONE)
    large = (_value(secret.text("parameter too large for the fast path").ljust(1 << 16)),)
    exchange("EXEC", {"database": 0, "statement": 0, "parameters": large}, "EMPTY")
    exchange("INTERRUPT", {"database": secret.integer("implausible database id", secrecy="name")}, "EMPTY")
    stale = b"\1\5" + secret.blob("padding of the parameter types", 6, "name") + bytes(8)
    for suffix in (b"", stale, b"\1\x63" + bytes(6) + secret.blob("parameter of an unknown type", 8)):
        body = bytes(8) + b"SELECT 1\0" + secret.blob("padding of a text", 7) + suffix
        dialogue.send(struct.pack("<IBBH", len(body) // 8, 8, 0, 0) + body)
        dialogue.answer(struct.pack("<IBBH", 1, 8, 0, 0) + secret.blob("unused word of a response", 8))
    # Before dqlite 1.6, the leader's address has no id before it.
    for start in ("", "é"):
        legacy = f"{start}{secret.text('legacy leader', 'name', 8 - len(start.encode()))}.example:1".encode()
        dialogue.send(encode_request("LEADER", {})).answer(struct.pack("<IBBH24s", 3, 1, 0, 0, legacy))
    yield from dialogue.frames
