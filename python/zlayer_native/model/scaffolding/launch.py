"""How a project is started."""

from __future__ import annotations

from dataclasses import dataclass

#: The cluster replaces these in a command.
ADDRESS, PORT = "${REPLICA_ADDRESS}", "${PORT_HTTP}"


@dataclass(frozen=True)
class Launch:
    """A command that starts a project.

    Attributes:
        subject: what it starts, such as `the Flask app in app.py`.
        command: the program and its arguments.
        port: the HTTP port that it listens on: `auto`, a number, or None if it has none.
        reads_port_variable: whether it takes its port from `PORT`, as on Heroku.
        packages: the packages that it needs, which the project may not have declared.
        remarks: what the user should know about it.
    """

    subject: str
    command: tuple[str, ...]
    port: str | int | None = None
    reads_port_variable: bool = False
    packages: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
