"""Finds the clocks, locks and thread-locals that the application has stored before a run, and swaps them for the run.

A patch of `time.monotonic` reaches neither `from time import monotonic` nor a default argument, and one of
`threading.Lock` does not reach a lock that exists. The search follows attributes and containers, and runs no code
of the application.
"""

import _thread
import collections
import contextlib
import datetime
import functools
import operator
import queue
import sys
from collections.abc import Callable, Iterable, Iterator
from types import BuiltinMethodType, CellType, FunctionType, GetSetDescriptorType, MemberDescriptorType, ModuleType
from typing import Any, NamedTuple

from . import clocks, locks, threads
from .patching import TOOLS

# The parts of the standard library whose imported names matter: for timeouts, and for `SystemRandom` and `secrets`.
SIMULATED_STDLIB = ("queue", "random", "sched", "threading")
# The parts whose objects can hold the application's locks, clocks or objects.
SEARCHED_STDLIB = ("argparse", "collections", "concurrent", "functools", "queue", "sched", "threading", "types")
SKIPPED_NAMES = ("__builtins__", "__annotations__")

_LOCKS: dict[type, type[locks.Lock]] = {_thread.LockType: locks.Lock, _thread.RLock: locks.RLock}
_SimpleQueue = queue.SimpleQueue
_STATEFUL = {*_LOCKS, threads.RealLocal, _SimpleQueue}
_ATOMS = {str, bytes, int, float, bool, type(None), ModuleType}


class Reference(NamedTuple):
    """A place that held `original` when it was found."""

    read: Callable[[Any, Any], object]
    write: Callable[[Any, Any, Any], object]
    owner: object
    key: object
    original: object


#: The stand-in of each function or class that is patched, by the id of the original.
Replacements = dict[int, object]


def find(replacements: Replacements, roots: Iterable[object]) -> list[Reference]:
    """Searches all modules of the application, and the roots."""
    search = _Search(replacements)
    for name, module in list(sys.modules.items()):
        package = name.partition(".")[0]
        if type(module) is not ModuleType:
            continue
        if package == "sched" or not (package.startswith(TOOLS) or package in sys.stdlib_module_names):
            search.pending.append(vars(module))
        elif package in SIMULATED_STDLIB:
            names = [(key, value) for key, value in vars(module).items() if id(value) in replacements]
            search.found += [Reference(dict.get, dict.__setitem__, vars(module), *entry) for entry in names]
    search.pending += roots
    search.run()
    return search.found


def _parts(value: Any) -> Iterable[object]:
    """Returns what an immutable value consists of. To swap a part, the whole value is swapped."""
    kind = type(value)
    if kind is tuple:
        return value  # type: ignore[no-any-return]
    if kind is frozendict:
        return list(value.values())
    if kind is staticmethod:
        return [value.__func__]
    if kind is functools.partial:
        return [value.func, value.args]
    return [value.__self__] if kind is BuiltinMethodType and type(value.__self__) in _STATEFUL else []


def _is_date_constructor(value: Any) -> bool:
    is_named = type(value) is BuiltinMethodType and value.__name__ in clocks.CONSTRUCTOR_NAMES
    return is_named and isinstance(value.__self__, type) and issubclass(value.__self__, datetime.date)


def _is_searched(module: object) -> bool:
    package = module.partition(".")[0] if type(module) is str else ""
    return package in SEARCHED_STDLIB or not (package.startswith(TOOLS) or package in sys.stdlib_module_names)


def _read_class(cls: type, name: str) -> object:
    return vars(cls).get(name)


def _read_slot(instance: object, slot: MemberDescriptorType) -> object:
    return slot.__get__(instance)


def _write_slot(instance: object, slot: MemberDescriptorType, value: object) -> None:
    slot.__set__(instance, value)


class _Search:
    def __init__(self, replacements: Replacements) -> None:
        self.found: list[Reference] = []
        self.pending: list[object] = []
        self._replacements = replacements
        # Keeping the objects keeps their ids unique.
        self._seen: dict[int, object] = {}
        self._layouts: dict[int, list[Any]] = {}

    def run(self) -> None:
        while self.pending:
            value = self.pending.pop()
            if id(value) not in self._seen:
                self._seen[id(value)] = value
                self._enter(value)

    def _is_real(self, value: object) -> bool:
        # Only a class whose metaclass is `type` is sure to be hashable.
        if type(type(value)) is not type:
            return False
        if id(value) in self._replacements or type(value) in _STATEFUL or _is_date_constructor(value):
            return True
        return any(map(self._is_real, _parts(value)))

    def _check(self, read: Any, write: Any, owner: object, entries: Iterable[tuple[Any, object]]) -> None:
        for key, value in list(entries):
            if type(type(value)) is type and type(value) in _ATOMS or type(key) is str and key in SKIPPED_NAMES:
                continue
            if self._is_real(value):
                self.found.append(Reference(read, write, owner, key, value))
            self.pending.append(value)

    def _enter(self, value: Any) -> None:
        kind = type(value)
        if issubclass(kind, dict):
            self._check(dict.get, dict.__setitem__, value, dict.items(value))
        elif kind is list:
            self._check(operator.getitem, operator.setitem, value, enumerate(value))
        elif kind is tuple or kind is set or kind is frozenset:
            self.pending += value
        elif kind is frozendict:
            self.pending += value.values()
        elif kind is staticmethod or kind is classmethod:
            self.pending.append(value.__func__)
        elif kind is FunctionType:
            # A replacement's closure holds the original.
            if not str(value.__globals__.get("__name__")).startswith(TOOLS):
                self._check(getattr, setattr, value, [("__defaults__", value.__defaults__)])
                self.pending += [value.__kwdefaults__, value.__closure__, value.__dict__]
        elif kind is CellType:
            with contextlib.suppress(ValueError):
                self._check(getattr, setattr, value, [("cell_contents", value.cell_contents)])
        elif issubclass(kind, type):
            if _is_searched(vars(value).get("__module__")):
                self._check(_read_class, type.__setattr__, value, vars(value).items())
            return
        for field in self._layout(kind):
            with contextlib.suppress(AttributeError):
                if type(field) is GetSetDescriptorType or field.__name__ == "__dict__":
                    self.pending.append(field.__get__(value))
                else:
                    self._check(_read_slot, _write_slot, value, [(field, field.__get__(value))])

    def _layout(self, kind: type) -> list[Any]:
        """Returns the descriptors of an instance's `__dict__` and slots, which bypass any proxy's own attributes."""
        if id(kind) not in self._layouts:
            fields = self._layouts[id(kind)] = []
            if kind is collections.defaultdict:
                fields.append(vars(kind)["default_factory"])
            elif kind.__name__ == "SimpleNamespace" or _is_searched(vars(kind).get("__module__", "builtins")):
                self.pending.append(kind)
                for base in kind.__mro__:
                    for name, field in vars(base).items():
                        is_slot = type(field) is MemberDescriptorType and "__slots__" in vars(base)
                        is_dict = name == "__dict__" and type(field) in (GetSetDescriptorType, MemberDescriptorType)
                        fields += [field] if is_slot or is_dict else []
        return self._layouts[id(kind)]


class _Swap:
    """Makes one stand-in for each original, so that its holders still share it."""

    def __init__(self, replacements: Replacements, undo: contextlib.ExitStack) -> None:
        self._made = dict(replacements)
        self._undo = undo

    def stand_in(self, value: Any) -> Any:
        if id(value) not in self._made:
            self._made[id(value)] = self._make(value)
        return self._made[id(value)]

    def _make(self, value: Any) -> object:
        kind = type(value)
        if type(kind) is type and kind in _LOCKS:
            lock = _LOCKS[kind](value)
            self._undo.callback(lock.abandon)
            return lock
        if kind is threads.RealLocal:
            local = threads.Local()
            vars(local).update(vars(value))
            return local
        if kind is _SimpleQueue:
            copy = threads.SimpleQueue()
            for item in [value.get() for _ in range(value.qsize())]:
                value.put(item)
                copy.put(item)
            return copy
        if kind is tuple:
            return tuple(map(self.stand_in, value))
        if kind is frozendict:
            return frozendict({key: self.stand_in(part) for key, part in value.items()})
        if kind is staticmethod:
            return staticmethod(self.stand_in(value.__func__))
        if kind is functools.partial:
            return functools.partial(self.stand_in(value.func), *self.stand_in(value.args), **value.keywords)
        if _is_date_constructor(value) or _parts(value):
            return getattr(self.stand_in(value.__self__), value.__name__, value)
        return value


def _exchange(reference: Reference, old: object, new: object) -> None:
    """Leaves a place alone if the application has put something else there."""
    with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError):
        if reference.read(reference.owner, reference.key) is old:
            reference.write(reference.owner, reference.key, new)


@contextlib.contextmanager
def swapped(references: list[Reference], replacements: Replacements) -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        swap = _Swap(replacements, undo)
        for reference in references:
            stand_in = swap.stand_in(reference.original)
            _exchange(reference, reference.original, stand_in)
            undo.callback(_exchange, reference, stand_in, reference.original)
        yield
