"""Random types, and random changes of them. The registry decides which changes make a version."""

from copy import copy, deepcopy
from itertools import count
from random import Random

from .languages import Language
from .model import CONTAINERS, Field, Type

# They are few, so that a removed field often comes back with another type.
NAMES = ["id", "ID", "at", "v", "amount"]
DEPTH_MAX = 4


class Author:
    """Invents the types of one history."""

    def __init__(self, random: Random, language: Language) -> None:
        self.random = random
        self.language = language
        self.numbers = count(1)

    def first(self) -> Type:
        while not self._is_allowed(root := self._new_of("record", 0)):
            pass
        return root

    def change(self, root: Type) -> Type:
        """A copy with one change, at any depth."""
        while True:
            changed = deepcopy(root)
            self._change(*self.random.choice(list(changed.walk())))
            if changed != root and self._is_allowed(changed):
                return changed

    def _is_allowed(self, root: Type) -> bool:
        return all(self.language.allows(it) for it, _ in root.walk())

    def _change(self, target: Type, depth: int) -> None:
        random = self.random
        if target.kind == "union":
            target.parts.insert(random.randint(0, len(target.parts)), self._new(depth + 1))
        elif depth > 0 and random.random() < 0.2:
            other = self._new_of(target.kind, depth + 1) if random.random() < 0.5 else self._new(depth + 1)
            branches = random.sample([copy(target), other], 2)
            vars(target).update(vars(Type("union", next(self.numbers), parts=branches)))
        elif target.kind == "record":
            name = random.choice(NAMES)
            if name not in target.fields:
                target.fields[name] = Field(self._new(depth + 1), next(self.numbers), is_optional=True)
            elif len(target.fields) > 1:
                del target.fields[name]
        elif target.kind not in CONTAINERS:
            family = random.choice([it for it in self.language.families if target.kind in it])
            new = self._new_of(random.choice(family), depth)
            target.kind, target.precision, target.scale = new.kind, new.precision, new.scale

    def _new(self, depth: int) -> Type:
        is_container = depth < DEPTH_MAX and self.random.random() < 0.45
        kinds = ["record", *CONTAINERS] if is_container else self.random.choice(self.language.families)
        return self._new_of(self.random.choice(kinds), depth)

    def _new_of(self, kind: str, depth: int) -> Type:
        random, new = self.random, Type(kind, next(self.numbers))
        if kind == "record":
            for name in random.sample(NAMES, random.randint(1, 3) if depth else 4):
                new.fields[name] = Field(self._new(depth + 1), next(self.numbers), random.random() < 0.5)
        elif kind == "decimal":
            new.precision = random.choice([4, 10, 12, 20, 38])
            new.scale = random.choice([0, 2, 2, 4, new.precision])
        elif kind in CONTAINERS:
            new.parts = [self._new(depth + 1) for _ in range(2 if kind == "union" else 1)]
        return new
