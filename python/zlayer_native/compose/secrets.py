"""Replaces the passwords of a Compose project by secrets."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.reading import STAND_IN, Project
from zlayer_native.compose.secret_names import Claim, SecretNames
from zlayer_native.model.scalars import passwords
from zlayer_native.model.scalars.passwords import SEPARATOR, Span
from zlayer_native.model.workload.plaintext import secrets_in

_REFERENCE = re.compile(r"\$\{([A-Za-z_]\w*)\}", re.ASCII)
_VARIABLE = re.compile(r"[A-Za-z_]\w{0,127}", re.ASCII)
#: The beginnings of the variables that the images and scripts of databases usually read.
_DATABASE_VARIABLE = re.compile(r"POSTGRES|PG|TIMESCALE|MYSQL|MARIADB|MONGO|DB_|DATABASE_|PASSWORD")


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
                for span in passwords.merge_spans(self._password_spans(text)):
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
        """Keep a new value of a secret that other services use too from restarting a database.

        A database reads its passwords only on initialisation, so it gets its own copies of them.
        It does not get the unrelated secrets that it had only because of a shared `env_file`.
        """
        shared = {name for other in others for name in _used_by(other)}
        variables, env = database.block("env_from_secret"), database.block("env")
        files = [file for file in database.block("files").values() if "secret" in file]
        read = _read_by_database(database)
        copied = {variables[key] for key in read & variables.keys()} | {
            file["secret"] for file in files
        }

        def own(name: str) -> str:
            if name not in shared & copied:
                return name
            origin = f"the same as {name}, for making the database {database.name}"
            return self.of_file(database, f"{name}-initial", origin, self.used[name].value)

        # The scripts of the user's own image, or in a path of the host, may read any variable.
        has_unknown_scripts = self._project.model["services"][database.name].get("build") or any(
            volume["at"].startswith("/docker-entrypoint")
            for volume in database.block("volumes").values()
        )
        declared = self._inline_variables(database.name).keys()
        for key, name in [*variables.items()]:
            places = {key, *(other for other in env if f"${{{key}}}" in env[other])}
            if name in shared - copied and not has_unknown_scripts and places.isdisjoint(declared):
                del variables[key]
                for place in places:
                    env.pop(place, None)
                text = "secrets that it does not read are left out; `environment` can name them"
                database.note("env_file", text)
            else:
                variables[key] = own(name)
        for file in files:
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
        if not value or self._is_partly_unset(value):
            return False
        if passwords.is_password(key, value):
            return True
        if passwords.is_plain_name(key) or value in self._public:
            return False
        is_from_file = self._inline_variables(service).get(key) is None
        return _looks_secret(key, value) if is_from_file else passwords.is_random(value)

    def _inline_variables(self, service: str) -> Mapping[str, object]:
        """Return a service's `environment` as it is written. A bare name has the value None."""
        written = self._project.written.get("services", {}).get(service, {})
        inline = written.get("environment") or {}
        if not isinstance(inline, list):
            return inline
        entries = (item.partition("=") for item in inline)
        return {key: value if sign else None for key, sign, value in entries}

    def _is_partly_unset(self, text: str) -> bool:
        """Whether a text has more than an unset password. One secret would lose the rest."""
        return self.real(text) is None and not STAND_IN.fullmatch(text)

    def _password_spans(self, text: str) -> list[Span]:
        spans = passwords.password_spans(text)
        return [span for span in spans if not self._is_partly_unset(text[slice(*span)])]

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
        return passwords.merge_spans([*self._password_spans(text), *repeats, *random])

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


def allow_on_command_line(draft: Draft) -> None:
    """Set `allow_plaintext` for the passwords that the Compose file itself passes as arguments."""
    document = draft.document
    words = [*document.get("exec", ()), *document.get("args", ())]
    words += document.get("health", {}).get("exec") or ()
    names = secrets_in(words, draft.block("env"), draft.block("env_from_secret"))
    document["allow_plaintext"] = names


def _used_by(draft: Draft) -> Iterator[str]:
    """Yield the secrets that a service's document names."""
    yield from draft.block("env_from_secret").values()
    yield from (file["secret"] for file in draft.block("files").values() if "secret" in file)


def _read_by_database(database: Draft) -> set[str]:
    """Return the variables that a database's image, commands or mounted files read."""
    env = database.block("env")
    own = {*filter(_DATABASE_VARIABLE.match, [*env, *database.block("env_from_secret")])}
    words = [word for command in database.commands().values() for word in command]
    read = own | {*re.findall(r"\w+", " ".join([*words, *database.settings.values()]))}
    return read.union(*(_REFERENCE.findall(env[key]) for key in read & env.keys()))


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
