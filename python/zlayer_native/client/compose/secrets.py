"""Replaces the passwords of a Compose project by secrets."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from zlayer_native.client.compose import passwords, schema
from zlayer_native.client.compose.draft import Draft
from zlayer_native.client.compose.passwords import SEPARATOR, Span
from zlayer_native.client.compose.reading import STAND_IN, Project
from zlayer_native.client.compose.secret_names import Claim, SecretNames

_REFERENCE = re.compile(r"\$\{([A-Za-z_]\w*)\}", re.ASCII)
_VARIABLE = re.compile(r"[A-Za-z_]\w{0,127}", re.ASCII)


@dataclass(frozen=True, repr=False)
class Secret:
    """A secret that the output names.

    Attributes:
        origin: where Compose has its value, for people.
        value: None if this machine does not have it.
    """

    name: str
    origin: str
    value: bytes | None


class Secrets:
    """The passwords of a project. Equal ones become one secret.

    Attributes:
        used: the secrets that documents name, by name.
    """

    def __init__(self, project: Project, names: SecretNames) -> None:
        self.used: dict[str, Secret] = {}
        self._project = project
        self._names = names
        self._by_text: dict[str, Secret] = {}
        self._public = "\n".join(_public_texts(project.model))
        #: Patterns that find the known passwords where nothing else marks them as passwords.
        self._repeats: list[re.Pattern[str]] = [STAND_IN]
        #: The patterns of `_repeats` for passwords that are ordinary words, such as `secret`.
        self._word_repeats: set[re.Pattern[str]] = set()
        self._learn_variables()
        services = project.model["services"]
        for name, service in services.items():
            for key, value in _environment(service).items():
                if self._is_whole_password(name, key, value):
                    self._learn(value, Claim(name, key, is_key=True), f"{key} of {name}")
        for name, service in services.items():
            texts = {**_environment(service), **_commands(service)}
            for key, text in texts.items():
                for span in _merge_spans([*passwords.password_spans(text)]):
                    origin = f"the password in {key} of {name}"
                    self._learn(text[slice(*span)], Claim(name, f"{name}-{key}"), origin)

    def of_file(self, draft: Draft, label: str, origin: str, content: bytes | None) -> str:
        """Return the name of a secret that holds a whole file."""
        known = (*self.used.values(), *self._by_text.values())
        same = (item for item in known if (item.origin, item.value) == (origin, content))
        claim = Claim(draft.name, label)
        secret = next(same, None) or Secret(self._names.new(claim), origin, content)
        return self._use(secret)

    def set_apart(self, database: Draft, others: Sequence[Draft]) -> None:
        """Give a database its own copy of each secret that it shares with other services.

        A database reads its password only on initialisation, so a new value must not restart it.
        """
        shared = {name for other in others for name in _used_by(other)}

        def own(name: str) -> str:
            if name not in shared:
                return name
            origin = f"the same as {name}, for making the database {database.name}"
            return self.of_file(database, f"{name}-initial", origin, self.used[name].value)

        variables = database.block("env_from_secret")
        variables |= {key: own(name) for key, name in variables.items()}
        for file in database.block("files").values():
            if "secret" in file:
                file["secret"] = own(file["secret"])

    def are_in(self, text: str, *, is_code: bool = False) -> bool:
        """Whether the text of a file has a password. In source code, only a literal counts."""
        spans = passwords.literal_spans(text) if is_code else passwords.password_spans(text)
        repeats = (
            repeat for repeat in self._repeats if not (is_code and repeat in self._word_repeats)
        )
        return any(spans) or any(repeat.search(text) for repeat in repeats)

    def real(self, text: str) -> bytes | None:
        """Replace the placeholders in a text with their passwords; None if one is not set."""
        project = self._project
        values = {
            item: project.variables[project.stand_ins[item]] for item in STAND_IN.findall(text)
        }
        if None in values.values():
            return None
        return STAND_IN.sub(lambda item: values[item[0]] or "", text).encode()

    def set_environment(self, draft: Draft, variables: Mapping[str, str]) -> None:
        """Set `env` and `env_from_secret`."""
        rest = {}
        for key, value in variables.items():
            is_whole = self._is_whole_password(draft.name, key, value)
            spans = [(0, len(value))] if is_whole else self._spans(value)
            if spans == [(0, len(value))] and _VARIABLE.fullmatch(key):
                secret = self._learn(value, Claim(draft.name, key), f"{key} of {draft.name}")
                draft.block("env_from_secret")[key] = self._use(secret)
            else:
                rest[key] = spans
        for key, spans in rest.items():
            # In an `env` value, the worker replaces `${NAME}` only for secrets and for the variable
            # itself, and not for the other declared variables.
            known = {key, *draft.block("env_from_secret")}
            draft.block("env")[key] = self._replace_passwords(
                draft, key, variables[key], spans, known
            )

    def command(self, draft: Draft, key: str, words: Sequence[str]) -> list[str]:
        """Return a command with variables in place of passwords. Call `set_environment` first."""
        text = "".join(SEPARATOR + word for word in words)
        known = {*draft.block("env"), *draft.block("env_from_secret")}
        return self._replace_passwords(draft, key, text, self._spans(text), known).split(SEPARATOR)[
            1:
        ]

    def _learn_variables(self) -> None:
        variables = self._project.variables
        for stand_in, name in self._project.stand_ins.items():
            secret = self._learn_variable(name, stand_in)
            if (value := variables[name]) and value not in self._by_text:
                self._remember(value, secret)
        for name, value in variables.items():
            if value and value not in self._public and _looks_secret(name, value):
                self._learn_variable(name, value)

    def _learn_variable(self, name: str, text: str) -> Secret:
        services = self._project.model["services"]
        users = (user for user in services if json.dumps(text)[1:-1] in json.dumps(services[user]))
        claim = Claim(min(users, default="env"), name, is_variable=True)
        return self._learn(text, claim, f"the variable {name}")

    def _is_whole_password(self, service: str, key: str, value: str) -> bool:
        """Whether all of a variable's value is a password."""
        if not value:
            return False
        if passwords.is_password(key, value):
            return True
        if passwords.is_plain_name(key) or value in self._public:
            return False
        written = self._project.written.get("services", {}).get(service, {})
        inline = written.get("environment") or {}
        if isinstance(inline, list):
            inline = dict(item.partition("=")[::2] for item in inline if "=" in item)
        is_from_file = inline.get(key) is None
        return _looks_secret(key, value) if is_from_file else passwords.is_random(value)

    def _learn(self, text: str, claim: Claim, origin: str) -> Secret:
        if text in self._by_text:
            self._names.share(self._by_text[text].name, claim)
        else:
            self._remember(text, Secret(self._names.new(claim), origin, self.real(text)))
        return self._by_text[text]

    def _remember(self, text: str, secret: Secret) -> None:
        self._by_text[text] = secret
        if text in self._public or len(text) < 4:
            # Do not search for a text such as `postgres`: where it is a name, it must not change
            # with the secret.
            return
        pattern = re.escape(text)
        if len(text) < 8 or re.fullmatch(r"[a-z_-]+|\d+", text):
            pattern = rf"(?<![\w./-]){pattern}(?![\w./=-]|://)"
            self._word_repeats.add(re.compile(pattern))
        self._repeats.append(re.compile(pattern))

    def _use(self, secret: Secret) -> str:
        self.used[secret.name] = secret
        return secret.name

    def _spans(self, text: str) -> list[Span]:
        repeats = (match.span() for pattern in self._repeats for match in pattern.finditer(text))
        random = (
            (start, end)
            for start, end in passwords.random_spans(text)
            if text[start:end] not in self._public and not STAND_IN.search(text, start, end)
        )
        return _merge_spans([*passwords.password_spans(text), *repeats, *random])

    def _replace_passwords(
        self, draft: Draft, key: str, text: str, spans: Sequence[Span], known: set[str]
    ) -> str:
        def escaped(part: str) -> str:
            """Escape each `${NAME}` that the worker would replace, so that the program gets it."""
            return _REFERENCE.sub(lambda match: ("$" if match[1] in known else "") + match[0], part)

        parts = []
        done = 0
        for start, end in spans:
            # A `$` before the variable would escape it.
            before = text[done:start].rstrip("$")
            origin = f"the password in {key} of {draft.name}"
            claim = Claim(draft.name, f"{draft.name}-{key}")
            secret = self._learn(text[done + len(before) : end], claim, origin)
            parts += [escaped(before), f"${{{self._variable(draft, secret)}}}"]
            done = end
        return "".join([*parts, escaped(text[done:])])

    def _variable(self, draft: Draft, secret: Secret) -> str:
        """Return the name of the variable that gives a service this secret; add one if needed."""
        variables = draft.block("env_from_secret")
        short_name = secret.name.removeprefix(f"{self._project.model['name']}-".replace("_", "-"))
        added = f"SECRET_{short_name.upper().replace('-', '_')}"
        key = next((key for key, name in variables.items() if name == secret.name), added)
        variables[key] = self._use(secret)
        return key


def _used_by(draft: Draft) -> Iterator[str]:
    """Yield the secrets that a service's document names."""
    yield from draft.block("env_from_secret").values()
    yield from (file["secret"] for file in draft.block("files").values() if "secret" in file)


def _looks_secret(name: str, value: str) -> bool:
    if passwords.is_plain_name(name) or STAND_IN.search(value):
        return False
    return passwords.may_be_password(name, value) or passwords.is_random(value)


def _environment(service: schema.Service) -> dict[str, str]:
    return {
        key: value for key, value in (service.get("environment") or {}).items() if value is not None
    }


def _commands(service: schema.Service) -> dict[str, str]:
    test = (service.get("healthcheck") or {}).get("test") or []
    command = [*(service.get("entrypoint") or []), *(service.get("command") or [])]
    commands = {"command": command, "healthcheck": test[1:]}
    return {key: "".join(SEPARATOR + word for word in words) for key, words in commands.items()}


def _public_texts(model: schema.Model) -> Iterator[str]:
    """Yield the names that the output has to show, whether or not a password equals one."""
    yield model["name"]
    for name, service in model["services"].items():
        yield name
        yield service.get("user", "")
        yield service.get("working_dir", "")
        yield service.get("container_name", "")
        yield from service.get("image", "").split("/")
        for key, value in _environment(service).items():
            if re.search(r"(?i)(users?|name|db|database|host)$", key) and re.fullmatch(
                r"[\w.,-]+", value
            ):
                yield value


def _merge_spans(spans: list[Span]) -> list[Span]:
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start < merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged
