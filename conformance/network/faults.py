"""The table of faults. `docs/failures.md` has the same rows."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from proxied_cluster import HOMES, Health, api_of
from proxies import Route

# What the network calls the processes of `liftbridge-admin` that publish and subscribe.
OUR_CLIENT = "our client"


@dataclass(frozen=True)
class Roles:
    """The servers at the beginning of a fault."""

    # Clients begin on this server, and it leads their streams.
    hit: str
    controller: str
    # The servers that are neither.
    others: list[str]

    @property
    def peers(self) -> list[str]:
        """All servers but the one that is hit."""
        return [name for name in [self.controller, *self.others] if name != self.hit]


def links(one: str, others: list[str]) -> list[Route]:
    return [route for other in others for route in (Route(one, other), Route(other, one))]


class Hit(Enum):
    LEADER = auto()
    CONTROLLER = auto()


class Break(Enum):
    BLOCK = auto()
    FLAP = auto()
    SWALLOW = auto()


class Names(Enum):
    """What the reasons of `cluster health` must name, in the words of the manual."""

    NOTHING = ""
    SERVER = "the server"
    LINK = "the link"
    LINKS = "the links"


@dataclass(frozen=True)
class Fault:
    name: str
    routes: Callable[[Roles], list[Route]]
    verdict: str
    names: Names
    hit: Hit = Hit.LEADER
    how: Break = Break.BLOCK
    server_count: int = 3
    # The fault lasts at least so long, so that the servers have done all that they do about it.
    seconds_min: int = 8
    standstill_seconds_max: int = 15

    def health_text(self) -> str:
        return f"`{self.verdict}`" + ("" if self.names is Names.NOTHING else f", names {self.names.value}")

    def is_told_by(self, health: Health, roles: Roles) -> bool:
        def is_named(*servers: str | None) -> bool:
            return any(all(f"`{server}`" in reason for server in servers) for reason in health.reasons)

        match self.names:
            case Names.NOTHING:
                are_named = True
            case Names.SERVER:
                are_named = is_named(roles.hit)
            case Names.LINK | Names.LINKS:
                are_named = all(is_named(*route) for route in self.routes(roles))
        return health.verdict == self.verdict and are_named


# The cluster only grows, so the rows with four servers come last.
FAULTS = [
    Fault("A leader is isolated", lambda it: links(it.hit, it.peers), "degraded", Names.SERVER),
    Fault(
        "A server gets no incoming connections",
        lambda it: [Route(peer, it.hit) for peer in it.peers],
        "degraded",
        Names.SERVER,
    ),
    Fault("The controller is isolated", lambda it: links(it.hit, it.peers), "degraded", Names.SERVER, Hit.CONTROLLER),
    Fault("A link between two servers is down", lambda it: links(it.hit, it.others), "degraded", Names.LINK),
    Fault(
        "A link of the controller is down",
        lambda it: links(it.hit, [it.controller]),
        "degraded",
        Names.LINK,
        seconds_min=12,
    ),
    Fault(
        "A server's connections swallow their bytes",
        lambda it: links(it.hit, it.peers),
        "healthy",
        Names.NOTHING,
        how=Break.SWALLOW,
    ),
    Fault(
        "The Rust client's connections swallow their bytes",
        # After earlier faults, it may use another server than its home.
        lambda _: [Route(OUR_CLIENT, api_of(home)) for home in HOMES],
        "healthy",
        Names.NOTHING,
        how=Break.SWALLOW,
        seconds_min=3,
    ),
    Fault(
        "A link of the controller comes and goes",
        lambda it: links(it.hit, [it.controller]),
        "degraded",
        Names.LINK,
        how=Break.FLAP,
        seconds_min=4,
    ),
    Fault(
        "A leader reaches only the controller, of four servers",
        lambda it: links(it.hit, it.others),
        "degraded",
        Names.LINKS,
        server_count=4,
    ),
]
