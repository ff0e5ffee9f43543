"""Draw a drill from a seed: the product, the faults, their victims and timing, and the surroundings."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from tests.drills.situations import SITUATIONS
from tests.drills.truth import Surroundings
from tests.support.rig import tuning, uplinks
from tests.support.rig.switch import PATHS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.support.rig.network import Addressing


PRODUCTS = ("go-tls", "go-clear", "lxd", "incus")
_PRODUCT_DECK = ("go-tls",) * 5 + ("go-clear",) * 2 + ("lxd",) * 2 + ("incus",)

_ONE = ("leader", "leader", "follower", "follower", "standby")
_ANY = (*_ONE, "followers", "leader-and-voter")
_VICTIMS = {
    "kill": _ANY,
    "unplug": _ANY,
    "hang": _ANY,
    "drop": _ONE,
    "reject": _ONE,
    "partition": _ANY,
    "mtu": ("follower", "follower", "standby"),  # a leader receives no large packets, so it would not be affected
    "loss": _ONE,
    "crashloop": _ONE,
    "stop": _ONE,
    "blackhole": _ONE,
}
SCENARIOS = ("none", *_VICTIMS, "rolling", "ending", "double")
SPLIT = "split"
"""A partition whose smaller side has a voter and one or two stand-bys. It is not part of the ordinary draw."""
ADDRESS_FAULTS = ("address-changed", "virtual-address", "duplicate-address")
"""The situations that work with every product and in all surroundings, and are part of the ordinary draw."""
_SCENARIO_DECK = (*SCENARIOS, "kill", *ADDRESS_FAULTS)
_ENDING = ("kill", "stop", "unplug", "hang", "drop", "partition", "blackhole")
_ROUTED = ("kill", "stop", "unplug", "hang", "drop", "reject", "crashloop", "rolling")
"""The faults that do not depend on source addresses or routes."""
_ROUTINGS = ("second-address", "second-address", "masquerade")
_COMBINED = ("kill", "unplug", "hang", "reject", "partition", "loss")
_PAIRS = (("leader", "follower"), ("follower", "other-follower"), ("follower", "standby"), ("leader", "standby"))

_SIZE_DECK = (1, 2, 3, 3, 3, 3, 4, 5, 6, 7)
_ADDRESSING_DECK = ("ipv4", "ipv4", "ipv6", "ipv6", "names-ipv4", "names-ipv6")
_ROUTER_DECKS: dict[str, tuple[Addressing, ...]] = {
    "ipv4": ("subnets-ipv4", "cloud-ipv4", "cloud-ipv4"),
    "ipv6": ("subnets-ipv6", "cloud-ipv6", "cloud-ipv6"),
}
_LATENCY_DECK = (None, None, None, 20, 50, 100, 300, 700, 2000)
_ARRIVAL_DECK = (3, 3, 15, 15, 15, 45, 130)
_PORT_DECK = (443, 2380, 12345, 28443, 61443)
"""None is in the clients' default range, where a restarted server could find its port taken."""
_MTU_DECK = (1280, 1420, 1450, 1500, 9000)
"""Those of Tailscale, WireGuard, VXLAN, Ethernet and jumbo frames."""
_WORKLOAD_DECK = ((2_000, 4.0), (12_000, 2.0), (60_000, 0.6), (400_000, 0.1))
"""The size of a write in bytes, and its pace. Kubernetes stores leases, pods and large custom resources."""
_PROCESS_FAULTS = ("kill", "stop", "restart", "crashloop", "hang", "overload")
_VOTERS = 3


@dataclass(frozen=True)
class Step:
    """A fault to inflict. Its victims are given by role, because the election decides who has which."""

    kind: str
    whom: str
    delay: float = 0.0
    """Seconds after the first fault."""
    seconds: float | None = None
    """Duration; None if it lasts to the end of the recording."""
    mutual: bool = False
    """Whether the peers of a `blackhole` victim have such a route too, so that no packet is sent at all."""
    together: bool = False
    """Whether the victims of a `partition` still reach each other, like the hosts of one site."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    seed: int
    product: str
    members: int
    loaded: bool
    scenario: str
    steps: tuple[Step, ...]
    watched: str
    """Where `live --process` runs: at the `leader`, a `victim` or `any` member."""
    checks_health: bool = False
    """Whether the live `health` runs at up to three members, instead of `live --process` at one."""
    settle_seconds: float
    """How long the cluster runs before the captures, which shifts the fault against its periodic role adjustment."""
    lead_seconds: float
    """How long the captures run before the first fault."""
    surroundings: Surroundings = Surroundings()  # noqa: RUF009 - it is frozen
    routing: str = ""
    """The situation without a fault that sets up the network, if it is an unusual one."""

    @property
    def roles(self) -> tuple[int, int]:
        """How many voters and stand-bys the product appoints by default. Further members are spares."""
        voters = _VOTERS if self.members >= _VOTERS else 1
        if not self.product.startswith("go-"):
            return voters, min(self.members - voters, 2)
        return voters, min(self.members - voters, 3) if voters > 1 else 0

    @property
    def join_order(self) -> list[int]:
        """Shuffled, so that an address does not reveal the role: the first member leads, and the next two vote."""
        return random.Random(f"order {self.seed}").sample(range(1, self.members + 1), self.members)

    @property
    def name(self) -> str:
        faults = "+".join(f"{step.kind}-{step.whom}" for step in self.steps) or "none"
        ending = "-ends" if self.scenario == "ending" else ""
        name, around = f"{self.seed:04}-{self.product}-{self.members}-{faults}{ending}", self.surroundings
        if around == Surroundings():
            return f"{name}-{self.routing}" if self.routing else name
        latency = f"-{around.latency_ms}ms" if around.latency_ms else ""
        return f"{name}-{around.addressing}{latency}{'-list' * around.has_member_list}-late{around.arrival_seconds}"


def draw(seed: int, *, product: str | None = None, scenario: str | None = None, has_incus: bool = True) -> Plan:
    """The plan of a seed, in the default surroundings. `product` and `scenario` override the draw.

    `healthy` draws no fault, CPU overload or noise, and `situation` one of the situations that are faults.
    `routed` draws an ordinary fault for go-dqlite with second addresses or behind NAT.
    Raises ValueError if a situation does not exist for the product.
    """
    if scenario == "routed":
        if not (product := product or "go-tls").startswith("go-"):
            raise ValueError(f"no unusual routing exists for {product}")
        return replace(draw(seed, product=product, scenario=_deal(_ROUTED, seed)), routing=_deal(_ROUTINGS, seed))
    if scenario == "situation":
        if not (names := _situations(product, are_faults=True)):
            raise ValueError(f"no situation exists for {product}")
        scenario = _deal(names, seed)
    elif scenario == "healthy":
        scenario = _deal(("none", "none", "overload", *_situations(product, are_faults=False)), seed)
    scenario = scenario or _deal(_SCENARIO_DECK, seed)
    drawn = _deal([name for name in _PRODUCT_DECK if has_incus or name != "incus"], seed)
    if scenario in SITUATIONS:
        return _draw_situation(seed, scenario, product or (drawn if scenario in ADDRESS_FAULTS else None), has_incus)
    chance = random.Random(f"plan {seed}")
    steps = _steps(scenario, seed, chance)
    needs_standby = any(step.whom.endswith(("standby", "site")) for step in steps)
    return Plan(
        seed=seed,
        product=product or drawn,
        members=chance.choice((4, 5) if needs_standby else (3, 3, 3, 4, 5)),
        loaded=chance.random() < 0.5,
        scenario=scenario,
        steps=steps,
        watched=chance.choice(("leader", "leader", "victim", "any")),
        settle_seconds=chance.uniform(0, 12),
        lead_seconds=chance.uniform(10, 13),
    )


def vary(plan: Plan) -> Plan:
    """Draw the size of the cluster and the surroundings, each from a deck of its own and regardless of the fault.

    Unusual routing, and other situations than the address faults, depend on the default surroundings and keep them.
    """
    if plan.routing or (plan.scenario in SITUATIONS and plan.scenario not in ADDRESS_FAULTS):
        return plan
    surroundings = Surroundings(
        # Without TLS dqlite itself binds the address, which 1.11 can only for IPv4. LXD has no latency setting.
        addressing="ipv4" if plan.product == "go-clear" else _deal(_ADDRESSING_DECK, plan.seed),
        latency_ms=_deal(_LATENCY_DECK, plan.seed) if plan.product.startswith("go-") else None,
        has_member_list=_deal((False, True), plan.seed),
        arrival_seconds=_deal(_ARRIVAL_DECK, plan.seed),
    )
    members = max(_deal(_SIZE_DECK, plan.seed), _fewest_members(plan))
    return replace(
        plan,
        members=members,
        steps=tuple(replace(step, whom=_existing_role(step, members, plan)) for step in plan.steps),
        watched=_deal(("leader", "victim", "any"), plan.seed),
        lead_seconds=plan.lead_seconds + 2 * surroundings.heartbeat_seconds,
        surroundings=surroundings,
    )


def in_subnets(plan: Plan) -> Plan:
    """Put each member into a subnet of its own. Situations need one link, so those plans stay as they are."""
    if plan.routing or plan.scenario in SITUATIONS:
        return plan
    addressing = _deal(_ROUTER_DECKS[plan.surroundings.addressing[-4:]], plan.seed)
    return replace(plan, surroundings=replace(plan.surroundings, addressing=addressing))


def tuned(plan: Plan) -> Plan:
    """Give the hosts unusual kernel settings, regardless of the fault."""
    return replace(plan, surroundings=replace(plan.surroundings, tuning=tuning.drawn(plan.seed)))


def far_apart(plan: Plan) -> Plan:
    """Give the network latency, reordering or slight loss. Plans that need a bridge or a router keep it."""
    needs_bridge = plan.scenario in SITUATIONS and SITUATIONS[plan.scenario].needs_bridge
    if plan.routing or needs_bridge or plan.surroundings.addressing.startswith(("subnets", "cloud")):
        return plan
    return replace(plan, surroundings=replace(plan.surroundings, paths=_deal(tuple(PATHS), plan.seed)))


def customized(plan: Plan) -> Plan:
    """Draw an unusual port and MTU, and give most clusters stateful firewalls. Faults of the MTU need a usual one."""
    needs_usual_mtu = any("mtu" in step.kind for step in plan.steps)
    surroundings = replace(
        plan.surroundings,
        port=_deal(_PORT_DECK, plan.seed),
        mtu=plan.surroundings.mtu if needs_usual_mtu else _deal(_MTU_DECK, plan.seed),
        is_stateful=_deal((False, True, True), plan.seed),
    )
    return replace(plan, surroundings=surroundings)


def busy(plan: Plan) -> Plan:
    """Make the writes larger or more frequent. Situations, except the address faults, bring their own workload."""
    if plan.scenario in SITUATIONS and plan.scenario not in ADDRESS_FAULTS:
        return plan
    size, pace = _deal(_WORKLOAD_DECK, plan.seed)
    return replace(plan, loaded=True, surroundings=replace(plan.surroundings, write_bytes=size, write_pace=pace))


def stacked(plan: Plan) -> Plan:
    """Move the addresses to a bridge or another device above the network card. An overlay needs a plain link."""
    around = plan.surroundings
    needs_hub = plan.routing or plan.scenario in SITUATIONS or around.addressing.startswith(("subnets", "cloud"))
    kinds = ("bridge", *uplinks.ON_LINK, *(() if needs_hub or around.paths else uplinks.OVERLAYS))
    return replace(plan, surroundings=replace(around, device=_deal(kinds, plan.seed)))


VARIATIONS = {
    "subnets": (in_subnets, "put a router between the members"),
    "tuned": (tuned, "give the hosts unusual kernel settings"),
    "far": (far_apart, "give the network latency, reordering or slight loss"),
    "custom": (customized, "use unusual ports and MTUs, and stateful firewalls"),
    "busy": (busy, "make the writes larger or more frequent"),
    "stacked": (stacked, "put the addresses on bridges, macvlans, VXLAN or a VPN; tcpdump captures `any`"),
}
"""The options that change the surroundings, with their help. They apply in this order."""


def _fewest_members(plan: Plan) -> int:
    """The size of the smallest cluster that can have the faults of a plan."""
    if plan.scenario == SPLIT:
        return _VOTERS + 1
    if plan.scenario == "double" or plan.scenario in ADDRESS_FAULTS:
        return _VOTERS
    return 1 if all(step.kind in _PROCESS_FAULTS for step in plan.steps) else 2


def _existing_role(step: Step, members: int, plan: Plan) -> str:
    """Replace a victim's role by the nearest one that a small cluster has."""
    if step.whom == "all" or members > _VOTERS:
        return step.whom
    if members == _VOTERS:
        substitute = "other-follower" if plan.steps[0].whom == "follower" else "follower"
        return substitute if step.whom == "standby" else step.whom
    # The only voter needs no network to lead, so network faults go to the other member.
    is_at_leader = members == 1 or (step.whom.startswith("leader") and step.kind in _PROCESS_FAULTS)
    return "leader" if is_at_leader else "non-voter"


def _situations(product: str | None, *, are_faults: bool) -> list[str]:
    possible = [situation for situation in SITUATIONS.values() if product in (None, *situation.products)]
    return [situation.name for situation in possible if bool(situation.naming) == are_faults]


def _draw_situation(seed: int, name: str, product: str | None, has_incus: bool) -> Plan:
    situation, chance = SITUATIONS[name], random.Random(f"{name} {seed}")
    if product not in (None, *situation.products):
        raise ValueError(f"{name} does not exist for {product}")
    drawn, whom = chance.choice(situation.products), chance.choice(situation.whom)
    return replace(
        draw(seed, scenario="none"),
        product=product or (drawn if has_incus or drawn != "incus" else "lxd"),
        members=max(chance.choice(situation.sizes), 4 if whom == "standby" else 3),
        scenario=name,
        steps=(Step(name, whom, seconds=situation.seconds),),
        watched=chance.choice(situation.watched),
    )


def _deal[Card](deck: Sequence[Card], seed: int) -> Card:
    """Draw without replacement, so that any run of consecutive seeds has the proportions of the deck."""
    round_, position = divmod(seed - 1, len(deck))
    return random.Random(f"{deck} {round_}").sample(deck, len(deck))[position]


def _steps(scenario: str, seed: int, chance: random.Random) -> tuple[Step, ...]:
    mutual = chance.random() < 0.5
    match scenario:
        case "none":
            return ()
        case "overload":
            return (Step("overload", "all", seconds=chance.uniform(20, 30)),)
        case "rolling":
            return (Step("restart", "all", seconds=chance.uniform(2.5, 5)),)
        case "ending":
            kind = chance.choice(_ENDING)
            return (Step(kind, chance.choice(_ONE), seconds=chance.uniform(12, 24), mutual=mutual),)
        case "split":
            seconds = chance.uniform(18, 30) if chance.random() < 0.3 else None
            return (Step("partition", chance.choice(("leader-site", "follower-site")), seconds=seconds, together=True),)
        case "double":
            kinds, whom = chance.sample(_COMBINED, 2), chance.choice(_PAIRS)
            return Step(kinds[0], whom[0]), Step(kinds[1], whom[1], delay=chance.uniform(0, 2))
    whom = random.Random(f"victim {seed}").choice(_VICTIMS[scenario])
    return (Step(scenario, whom, mutual=mutual),)
