"""Recognises passwords by their variable's name, their position in a command, or their form."""

import itertools
import re
from collections.abc import Callable, Container, Iterator, Sequence

#: The start and the end of a part of a text.
type Span = tuple[int, int]

#: Joins the words of a command, so that an option and its value are searched together.
SEPARATOR = "\0"

#: Tokens whose issuer gives them a prefix: a cluster's own, and those of well-known services.
ISSUED_TOKEN = re.compile(
    r"zla[ts]_[\w.-]{32,}|zlt1[\w+/-]{64,}|gh[opsu]_[A-Za-z0-9]{36}|github_pat_\w{60,}"
    r"|glpat-[\w-]{20,}|xox[bp]-\d{8}[\w-]{20,}|sk_live_\w{24,}|sk-(?:ant|proj)-[\w-]{40,}"
    r"|pypi-AgE[\w-]{50,}"
)
#: Words in a variable's name that always indicate a password, and words that usually do.
_CERTAIN = re.compile(
    r"\w*(passw(or)?ds?|passphrase|secrets?|token|(api|access|secret|private|master|auth)key)\d*"
    r"|(db|pg|root|admin|user|smtp|require)?(pass|pwd?)\d*|masterauth"
)
_LIKELY = re.compile(r"keys?|salt|pepper|credentials?|creds|psk")
_LIKELY_LAST = re.compile(r"auth|cookie|pin|license")
#: Final words which show that a name is not a password's, as in `PASSWORD_FILE` and `TOKEN_TTL`.
_PLAIN_LAST = re.compile(
    r"file|path|dir|url|uri|endpoint|ttl|timeout|lifetime|expir\w+|length|size|enabled?|required"
    r"|type|algorithm|method|mode|policy|header|prefix|stdin|\w*name|\w*user|email|db|database"
    r"|\w*host|domain|port|region|bucket|image|tag|version|encoding|charset|lang|locale|tz|zone"
)
_KEY_NAMES = frozenset(
    f"{kind}key" for kind in ("api", "access", "secret", "private", "master", "signing")
)
#: Words which show that a key or token is no secret, as in `PUBLIC_KEY` and `EOS_TOKEN`.
_PUBLIC_WORDS = frozenset({"public", "publishable", "id", "bos", "eos", "pad", "unk"})
#: First words of switches, as in `--skip-password`.
_SWITCHES = frozenset({"no", "skip", "disable", "enable", "ask"})
_NO_PASSWORD = re.compile(
    r"(?i:true|false|yes|no|on|off|none|null)|[01]|"
    r"(?:\.{0,2}|~)/(?:[a-z0-9_./-]*|[\w./-]*[/.][a-z][a-z0-9_.-]{2,})|[A-Za-z]:\\[\w\\. -]+"
)
# A false alarm blocks a deployment, so a refusal also spares the following names and values.
#: Names, with `_` between their words, of things that only resemble a password or describe one.
_HARMLESS_NAME = re.compile(
    r"(\w+_)?((cache|idempotency|partition|routing|sort|site|gpg)_key|initial_cluster_token"
    r"|(first|second|single|two|multi|render)_pass"
    r"|(key|secret|token|password)_(env|var|param|location|source|format|alg))"
)
#: Words which show that a number is a quantity, as in `MAX_TOKEN` and `PRICE_PER_TOKEN`.
_QUANTITY_WORDS = frozenset({"max", "min", "per"})
_HARMLESS_VALUE = re.compile(
    r"""
    (?i:y|n|auto|always|never|enabled|disabled) | '' | "" | - | stdin
    | (%(\(\w+\))?s | \{\w*\})(\\n)?                               # a placeholder in a template
    | <[/|]?\w+\|?> | \[[A-Z]+\]                                   # a tokenizer's special token
    | (arn|env|fd|file|op|vault):\S+ | projects/\S+/secrets/\S+    # where a secret is stored
    | id=\w+,(src|source|env)=\S+
    | [\w./-]+\.(conf|crt|csv|ini|json|key|p12|pem|pt|toml|txt|ya?ml)  # a file
    | \d{2,5}:\d{2,5}                                              # a published port
    """,
    re.VERBOSE,
)

_GAP = r"[ \t\0]+"
#: The rest of one command of a script.
_LATER = r"\b[^;|&\n]{0,500}?[ \t\0]"
_NAME = r"(?<![\w.-])(?P<name>[\w.-]{1,100})"
_SETTING = re.compile(rf"""{_NAME}["']?(?: = |=|: +|:(?=["']))""")
_OPTION = re.compile(rf"(?<![\w.-])(?P<name>--?[\w.-]{{1,100}}){_GAP}")
#: Patterns that precede a password in the commands of well-known programs.
_BEFORE_PASSWORD = [
    re.compile(one)
    for one in (
        rf"\b(?:mysql|mariadb)[\w-]*{_LATER}-p(?![\s\0])",
        rf"\b(?:redis|valkey|keydb)-cli{_LATER}-a{_GAP}",
        rf"\b(?:mongo\w*|sshpass|rabbitmqadmin|cypher-shell|login)(?![.:-]){_LATER}-p{_GAP}",
        rf"\b(?:sqlcmd|mosquitto_[ps]ub){_LATER}-P[ \t\0]*",
        rf"\bldap\w+{_LATER}-w{_GAP}",
        rf"""\bcurl{_LATER}(?:-[a-zA-Z]*u|--user)[= \t\0]*["']?[^\s\0:]+:""",
        rf"\bmc{_GAP}(?:alias{_GAP}set|config{_GAP}host{_GAP}add){_GAP}(?:[^\s\0]+{_GAP}){{3}}",
        rf"\b(?:requirepass|masterauth){_GAP}",
        r"(?i)\bauthorization: *(?:bearer|basic|token) +",
        r"(?i)\b(?:identified by|password) +(?=')",
    )
]
#: Patterns whose first group is a password.
_WITH_PASSWORD = [
    re.compile(one, re.DOTALL)
    for one in (
        f"({ISSUED_TOKEN.pattern})",
        r"""://[^/:\s\0]*:(?!\d+[/,;?])((?:(?!://)[^\s\0"]){1,500})@""",
        # As in `user:password@host:port`, but not in a list such as `1@a:9093,2@b:9093`.
        r"(?<![\w/:.-])(?!(?:mailto|npm|sips?):)\w+:(?!//|\d+,)([^\s\0]{1,500}?)(?<!thin:)@"
        r"(?!sha256:)(?=(?:tcp|unix)?\(|[\w.-]+[:/])",
        r"(-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|$))",
        r"""(\$(?:2[abxy]|apr1|[156]|argon2\w+)\$[^\s\0"']{8,})""",
    )
]
_QUOTED = re.compile(r"""'([^'\0]*)'|\\?"((?:[^"\\\0]|\\[^"\0])*)\\?"|([^\s\0"';&|]+)""")
#: Code that gets a password from elsewhere.
_CODE = re.compile(r"`|\$[{(]|\$[A-Z_][A-Z0-9_]*\b|\$\d\b|[a-z_.]{4,}[(\[]$")
_TOKEN = re.compile(r"[\w+-]{16,}=*", re.ASCII)
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)


def _words(name: str) -> list[str]:
    return re.findall(r"[a-z0-9]+", re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()) or [""]


def is_plain_name(name: str) -> bool:
    """Whether a name says that its value is something other than a password, as `DB_USER` does."""
    return bool(_PLAIN_LAST.fullmatch(_words(name)[-1]))


def is_password(name: str, value: str) -> bool:
    """Whether the name says that this value is a password, a key or a token."""
    words = _words(name)
    if is_plain_name(name) or words[0] in _SWITCHES or name in ("PWD", "OLDPWD"):
        return False
    if _NO_PASSWORD.fullmatch(value):
        return False
    if _CERTAIN.fullmatch(words[-1]):
        return words[-2:] != ["proxy", "pass"]
    if "://" in value or re.fullmatch(r"\d{1,5}[smhd]?", value):
        return False
    if words[1:] and _LIKELY.fullmatch(words[0]) and not _CERTAIN.search("".join(words)):
        # The first word of a name such as `key_buffer` only qualifies the rest.
        return words[1].isdigit() or may_be_password(name, value) or is_random(value)
    is_likely = any(_CERTAIN.fullmatch(word) or _LIKELY.fullmatch(word) for word in words)
    return is_likely or bool(_LIKELY_LAST.fullmatch(words[-1]))


def has_password(name: str, value: str) -> bool:
    """Whether a variable almost certainly has a password in it, and not just a reference to one."""
    if _is_literal(value) and _is_certain_password(name, value):
        return True
    return any(_literals(value, _is_certain_password))


def command_has_password(words: Sequence[str], scripts: Container[int]) -> bool:
    """Like `has_password`, for a command. `scripts` are the indexes of the words that are code."""
    arguments = (word for index, word in enumerate(words) if index not in scripts)
    if any(_literals("".join(SEPARATOR + word for word in arguments), _is_certain_password)):
        return True
    # Code assigns expressions to names such as `token`, so only a password's position counts there.
    found = _literals("\n".join(words), lambda *_: False)
    return any(not re.fullmatch(r"\$\w+", value) for value in found)


def _literals(text: str, is_named: Callable[[str, str], bool]) -> Iterator[str]:
    return filter(_is_literal, (text[start:end] for start, end in password_spans(text, is_named)))


def _is_literal(value: str) -> bool:
    """Whether a value in a password's position is the password itself."""
    return "${" not in value and not _HARMLESS_VALUE.fullmatch(value)


def _is_certain_password(name: str, value: str) -> bool:
    """Like `is_password`, but a name such as `SORT_KEY` also needs a value that looks like one."""
    words = _words(name)
    if not value or not is_password(name, value) or not _PUBLIC_WORDS.isdisjoint(words):
        return False
    if words[-1] in ("token", "pass") and re.fullmatch(r"\d{1,5}", value):  # As in `-pass 2`.
        return False
    if not _QUANTITY_WORDS.isdisjoint(words) and re.fullmatch(r"[\d.e-]+[kKM]?", value):
        return False
    if _HARMLESS_NAME.fullmatch("_".join(words)):
        return False
    pairs = map("".join, itertools.pairwise(words))
    is_named = _CERTAIN.fullmatch(words[-1]) or any(pair in _KEY_NAMES for pair in pairs)
    return bool(is_named) or is_random(value)


def may_be_password(name: str, value: str) -> bool:
    """Whether a value from an environment file, where passwords are usually kept, may be one.

    It may be one if it is one word with both letters and digits, or with unusual signs.
    """
    if is_plain_name(name) or len(value) < 6 or re.search(r"\s|://", value):
        return False
    if _NO_PASSWORD.fullmatch(value) or re.fullmatch(r"[\d.]+[A-Za-z]{0,3}|[\[{-].*", value):
        return False
    if re.search(r"[A-Za-z]", value) and re.search(r"[!#$%^&?~]", value):
        return True
    return not re.search(r"\.[a-z]+$|:\d+$", value) and any(
        not item.isalpha() and not item.isdigit() for item in re.findall(r"[A-Za-z0-9]{6,}", value)
    )


def is_random(value: str) -> bool:
    """Whether a whole value is a generated key, such as one in base64."""
    is_one_word = re.fullmatch(r"[\w+/=.:-]+", value) and "://" not in value
    return bool(is_one_word) and not _NO_PASSWORD.fullmatch(value) and any(random_spans(value))


def random_spans(text: str) -> Iterator[Span]:
    """Yield the parts of a text that look generated, such as the token in a webhook's URL."""
    for match in _TOKEN.finditer(text):
        runs = re.findall(r"[A-Za-z0-9]{16,}", match[0])
        changes = (re.findall(r"\d(?=[A-Za-z])|[a-z](?=[A-Z]{2}|[A-Z]\d)", run) for run in runs)
        if _UUID.search(match[0]) or any(len(change) >= 3 for change in changes):
            yield match.span()


def password_spans(text: str, is_named: Callable[[str, str], bool] = is_password) -> Iterator[Span]:
    """Yield the spans of a text that are in a password's position, as in a URL or a command.

    `is_named` decides whether the value of a setting or an option is a password.
    """
    spans = [match.span(1) for pattern in _WITH_PASSWORD for match in pattern.finditer(text)]
    for pattern in _BEFORE_PASSWORD:
        spans += (_value_after(match) for match in pattern.finditer(text))
    for match in _SETTING.finditer(text):
        span = _value_after(match)
        # In a file of settings, `key` alone is seldom a password.
        is_bare = match["name"].lower() in ("key", "keys", "auth", "cookie")
        is_query = text[: match.start()].endswith(("?", "&"))
        if (is_query or not is_bare) and is_named(match["name"], text[slice(*span)]):
            spans.append(span)
    for match in _OPTION.finditer(text):
        span = _value_after(match)
        value, last = text[slice(*span)], _words(match["name"])[-1]
        is_switch = value.startswith("-") or not (_CERTAIN.fullmatch(last) or last == "key")
        if not is_switch and is_named(match["name"], value):
            spans.append(span)
    for start, end in spans:
        if start < end and not _is_code(text[start:end], text):
            yield start, end


def literal_spans(code: str) -> Iterator[Span]:
    """Yield the `password_spans` of source code that are quoted words, parts of URLs, or keys."""
    for start, end in password_spans(code):
        value, around = code[start:end], code[start - 1 : start] + code[end : end + 1]
        is_word = around in ("''", '""', ":@") and not re.search(r"[\s{}<>]|^%", value)
        if is_word or value.startswith("-----BEGIN"):
            yield start, end


def merge_spans(spans: list[Span]) -> list[Span]:
    """Return the spans in order, with overlapping ones joined."""
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start < merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def _value_after(match: re.Match[str]) -> Span:
    """Return the value that follows: the rest of a command's word, or a word of a script."""
    text = match.string
    start = match.end()
    word_start = text.rfind(SEPARATOR, 0, start) + 1
    if word_start and re.fullmatch(r"(-[\w.-]+=?|[\w.@-]+:)?", text[word_start:start]):
        return start, (text + SEPARATOR).index(SEPARATOR, start)
    value = _QUOTED.match(text, start)
    return value.span(value.lastindex or 0) if value else (start, start)


def _is_code(value: str, script: str) -> bool:
    variable = re.fullmatch(r"\$(\w+)", value)
    return bool(_CODE.match(value) or (variable and f"{variable[1]}=" in script))
