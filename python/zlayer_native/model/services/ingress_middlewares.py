"""The file in which an operator defines middlewares for the ingress."""

import re
from pathlib import Path
from typing import Any

lazy import yaml

from zlayer_native.errors import ConfigError
from zlayer_native.model.readers.text_files import read_text
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.services.ingress import OWN_MIDDLEWARES
from zlayer_native.model.services.route import MIDDLEWARE_WORD

#: Maximum bytes of the file. It becomes part of `files`, which is limited to 48 KiB in total.
_BYTES_MAX = 32 << 10
_EXAMPLE = "such as staff: {basicAuth: {usersFile: {secret: staff-users}}}"


def read_middlewares(path: Path) -> dict[str, Any]:
    """Return Traefik's definitions by name. They may also be nested in `http.middlewares`.

    Raises:
        ConfigError: the file can't be read, or has another form.
    """
    try:
        text = read_text(path, _BYTES_MAX)
        if any(isinstance(token, yaml.AliasToken) for token in yaml.scan(text)):
            raise ConfigError(f"{path}: aliases are not supported here: repeat the keys")
        document = yaml.safe_load(text)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    except (yaml.YAMLError, RecursionError) as error:  # Its text would quote the line.
        mark = getattr(error, "problem_mark", None)
        raise ConfigError(f"{path}{f':{mark.line + 1}' if mark else ''}: not valid YAML") from None
    match document:
        case {"http": {"middlewares": inner, **others}, **more} if not (others or more):
            document = inner
    if not isinstance(document, dict) or not document:
        raise ConfigError(f"{path}: expected middlewares by name, {_EXAMPLE}")
    for name, definition in document.items():
        if not (isinstance(name, str) and re.fullmatch(MIDDLEWARE_WORD, name)):
            raise ConfigError(f"{path}: {shown(name)} is not a name of letters, digits and -._")
        if name in OWN_MIDDLEWARES:
            raise ConfigError(f"{path}: the ingress itself uses the name {name}: choose another")
        if not isinstance(definition, dict) or len(definition) != 1:
            raise ConfigError(f"{path}: {name}: expected one type with its settings, {_EXAMPLE}")
        # Block-style YAML never produces `{{` itself, so it must come from a value.
        if "{{" in yaml.safe_dump(definition, default_flow_style=False):
            reason = (
                "Traefik would run '{{' as a template: remove it, or use {secret: NAME} for a file"
            )
            raise ConfigError(f"{path}: {name}: {reason}")
    return document
