"""The key `settings_from`, with which a document repeats the settings of an earlier one."""

import copy
from typing import Any

from zlayer_native.model.reporting.origins import Origin
from zlayer_native.model.reporting.origins import Path as KeyPath
from zlayer_native.model.reporting.problems import ConfigProblem, is_null, shown

KEY = "settings_from"
#: The keys that say what code there is and what it finds, as opposed to how it is run.
SHARED_KEYS = (
    *("artifact", "requirements", "extra_requirements", "python_version", "build"),
    *("image", "image_secret", "sandbox", "user", "network"),
    *("vars", "env", "env_file", "env_from_secret", "files", "allow_plaintext", "volumes"),
    *("keep", "keep_with"),
)
#: Maximum characters that the documents of one file may repeat.
_CHARACTERS_MAX = 16 << 20


class SharedSettings:
    """The settings of the documents that have been read from one file."""

    def __init__(self) -> None:
        self._earlier: dict[str, tuple[dict[str, Any], dict[KeyPath, Origin]]] = {}
        self._characters = 0

    def fill(self, data: dict[str, Any], places: dict[KeyPath, Origin]) -> ConfigProblem | None:
        """Replace a document's `settings_from` by the settings that the document does not set."""
        if not is_null(name := data.pop(KEY, None)):
            if not isinstance(name, str) or name not in self._earlier:
                expected = "the name of a service or job further up in this file"
                return ConfigProblem((KEY,), f"got {shown(name)}", expected, origin=places[(KEY,)])
            settings, their_places = self._earlier[name]
            self._characters += len(repr(settings))
            if self._characters > _CHARACTERS_MAX:
                message = f"the file repeats more than {_CHARACTERS_MAX >> 20} MiB of settings"
                return ConfigProblem((KEY,), message, "several files", origin=places[(KEY,)])
            if data.get("keep") == []:
                settings = {key: settings[key] for key in settings if key != "keep_with"}
            _merge(data, copy.deepcopy(settings))
            for path, place in their_places.items():
                if path and path[0] in settings:
                    places.setdefault(path, place)
        if isinstance(own_name := data.get("name"), str):
            # A copy, because the caller fills in the document's variables.
            own = copy.deepcopy({key: data[key] for key in SHARED_KEYS if key in data})
            if own.get("keep") and is_null(own.get("keep_with")):
                own["keep_with"] = own_name
            self._earlier[own_name] = _without_ports(own), places
        return None


def _merge(data: dict[str, Any], settings: dict[str, Any]) -> None:
    for key, value in settings.items():
        own = data.setdefault(key, value)
        if key != "artifact" and isinstance(own, dict) and isinstance(value, dict):
            data[key] = value | own


def _without_ports(settings: dict[str, Any]) -> dict[str, Any]:
    """Leave out variables such as `PORT: ${PORT_HTTP}`, since ports are not shared."""
    if isinstance(env := settings.get("env"), dict):
        settings["env"] = {name: text for name, text in env.items() if "${PORT_" not in str(text)}
    return settings
