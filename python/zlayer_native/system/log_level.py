"""Levels of the log: one for all records, and others for some modules.

    info
    info,zlayer_raft=debug,zlayer_native.enroll=off

Modules are loggers of Python or modules of the Rust core, with what is below them.
"""

import re
from dataclasses import dataclass, field

#: Valid default levels.
LEVELS = ("debug", "info", "warning", "error")
#: Valid levels for one module.
MODULE_LEVELS = ("trace", *LEVELS, "off")
EXPECTED = (
    f"one of {', '.join(LEVELS)}, optionally with levels per module"
    f" ({', '.join(MODULE_LEVELS)}), such as info,zlayer_raft=debug"
)

#: Maximum number of modules in a list.
_MODULES_MAX = 32
_MODULE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*(?:(?:\.|::)[A-Za-z0-9_]+)*")
_CORE_WORDS = {"warning": "warn"}


@dataclass(frozen=True)
class LogLevel:
    """A parsed level.

    Attributes:
        base: level of all records.
        modules: levels of modules, by name.
    """

    base: str = "info"
    modules: dict[str, str] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> LogLevel:
        """Parse a level in the format that this module's docstring describes.

        Raises:
            ValueError: the text is invalid; the message names the part.
        """
        base: str | None = None
        modules: dict[str, str] = {}
        for part in text.split(","):
            name, equals, level = part.strip().partition("=")
            if not equals:
                if name not in LEVELS:
                    raise ValueError(f"{name[:40]!r} is not a log level")
                if base is not None:
                    raise ValueError("more than one default level")
                base = name
            elif len(name) > 100 or _MODULE.fullmatch(name) is None:
                raise ValueError(f"{name[:40]!r} is not a module name")
            elif level not in MODULE_LEVELS:
                raise ValueError(f"{level[:40]!r} is not a log level")
            else:
                modules[name] = level
        if len(modules) > _MODULES_MAX:
            raise ValueError(
                f"levels can be set for at most {_MODULES_MAX} modules, got {len(modules)}"
            )
        return cls(base or "info", modules)

    def core_filter(self) -> str:
        """Return the filter of the Rust core's log; its libraries log warnings at most."""
        rules = ["warn", "openraft=off", f"zlayer_={_core_word(self.base)}"]
        rules += [
            f"{name.replace('.', '::')}={_core_word(level)}" for name, level in self.modules.items()
        ]
        return ",".join(rules)


def _core_word(level: str) -> str:
    return _CORE_WORDS.get(level, level)
