"""Frozen dataclasses that cost little at the import.

Importing `dataclasses` and compiling the methods of each class would take longer than all the rest
of a short program. These classes compile only __init__(), at its first call. The attributes by
which `dataclasses` knows its classes are those of a real dataclass with the same fields, which is
made when a program first asks for them. So fields(), replace(), asdict() and subclasses work.
"""

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Any

__all__ = ["dataclass", "field"]


class _Deferred:
    """An attribute of a class, which replaces itself with its value at its first use."""

    def __init__(self, owner: type, name: str, make: Callable[[str], object]) -> None:
        self._owner = owner
        self._name = name
        self._make = make

    def __get__(self, instance: object, of: type | None = None) -> object:
        value = self._make(self._name)
        setattr(self._owner, self._name, value)
        bind = getattr(value, "__get__", None)
        return bind(instance, of) if bind else value


class _Field:
    """A field with options, as dataclasses.field()."""

    def __init__(self, *, default: object, repr: bool) -> None:
        self.default = default
        self.repr = repr


class _Record:
    """The fields of a class, from which its methods are made."""

    def __init__(self, cls: type, kw_only: bool) -> None:
        self.cls = cls
        self.kw_only = kw_only
        self.types: dict[str, Any] = cls.__annotations__
        given = {name: vars(cls)[name] for name in self.types if name in vars(cls)}
        self.options = {
            name: value if isinstance(value, _Field) else _Field(default=value, repr=True)
            for name, value in given.items()
        }

    def values(self, instance: object) -> tuple[object, ...]:
        return tuple([getattr(instance, name) for name in self.types])

    def compile_init(self, _: str) -> object:
        names: dict[str, Any] = {name: option.default for name, option in self.options.items()}
        names.update(_set=object.__setattr__, __name__=self.cls.__module__)
        parameters = [f"{name}={name}" if name in self.options else name for name in self.types]
        body = "".join(f"\n _set(self, {name!r}, {name})" for name in self.types)
        exec(f"def __init__(self, {'*, ' * self.kw_only}{', '.join(parameters)}):{body}", names)
        init = names["__init__"]
        init.__qualname__ = f"{self.cls.__qualname__}.__init__"
        init.__annotations__ = {**self.types, "return": None}
        return init

    @cache
    def real_dataclass(self) -> type:
        import dataclasses

        body: dict[str, object] = {
            name: dataclasses.field(default=option.default, repr=option.repr)
            for name, option in self.options.items()
        }
        body.update(__annotations__=self.types, __module__=self.cls.__module__)
        make = dataclasses.dataclass(frozen=True, kw_only=self.kw_only)
        return make(type(self.cls.__name__, (), body))

    def methods(self) -> list[Callable[..., object]]:
        def __repr__(instance: object) -> str:
            shown = [n for n in self.types if n not in self.options or self.options[n].repr]
            fields = ", ".join(f"{name}={getattr(instance, name)!r}" for name in shown)
            return f"{type(instance).__qualname__}({fields})"

        def __eq__(instance: object, other: object) -> object:
            if other.__class__ is not instance.__class__:
                return NotImplemented
            return self.values(instance) == self.values(other)

        def __hash__(instance: object) -> int:
            return hash(self.values(instance))

        def __setattr__(instance: Any, name: str, value: object) -> None:
            self.thawed(instance, name, "assign to").__setattr__(name, value)

        def __delattr__(instance: Any, name: str) -> None:
            self.thawed(instance, name, "delete").__delattr__(name)

        def __replace__(instance: Any, /, **changes: object) -> object:
            import dataclasses

            return dataclasses.replace(instance, **changes)

        return [__repr__, __eq__, __hash__, __setattr__, __delattr__, __replace__]

    def thawed(self, instance: Any, name: str, verb: str) -> Any:
        """Returns the object that may change an attribute. Only those of a subclass can change."""
        if type(instance) is self.cls or name in self.types:
            import dataclasses

            raise dataclasses.FrozenInstanceError(f"cannot {verb} field {name!r}")
        base: Any = self.cls
        return super(base, instance)

    def complete(self) -> type:
        """Adds the methods and attributes of a dataclass to the class, and returns it."""
        cls = self.cls
        added: dict[str, object] = {name: option.default for name, option in self.options.items()}
        added.update({method.__name__: method for method in self.methods()})
        added["__match_args__"] = () if self.kw_only else tuple(self.types)
        added["__init__"] = _Deferred(cls, "__init__", self.compile_init)
        for name in "__dataclass_fields__", "__dataclass_params__":
            added[name] = _Deferred(cls, name, lambda name: getattr(self.real_dataclass(), name))
        for name, value in added.items():
            setattr(cls, name, value)
        return cls


if TYPE_CHECKING:
    from dataclasses import dataclass, field
else:
    field = _Field

    def dataclass(*, frozen: bool, kw_only: bool = False) -> Callable[[type], type]:
        """Like dataclasses.dataclass(), for a frozen class without a base."""
        assert frozen
        return lambda cls: _Record(cls, kw_only).complete()
