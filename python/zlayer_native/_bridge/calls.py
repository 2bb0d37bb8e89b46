"""Protocols for code that proposes commands or sends admin requests."""

from typing import Protocol, overload

from zlayer_native.model.generated.overloads import AdminOverloads
lazy from zlayer_native.model.generated import commands


class Proposes(Protocol):
    """Commits commands. A command without its own overload has the outcome `Done`."""

    @overload
    async def propose(
        self, command: commands.Redeem | commands.RedeemServer
    ) -> commands.Redeemed: ...
    @overload
    async def propose(
        self, command: commands.RenewCertificate
    ) -> commands.Done | commands.IdentityCopied: ...
    @overload
    async def propose(
        self, command: commands.Put | commands.Delete | commands.Transact | commands.ChangeService
    ) -> commands.Written: ...
    @overload
    async def propose(self, command: commands.AcquireLock) -> commands.Locked | commands.Queued: ...
    @overload
    async def propose(self, command: commands.ReleaseLocks) -> commands.Released: ...
    @overload
    async def propose(self, command: commands.Transition) -> commands.Transitioned: ...
    @overload
    async def propose(self, command: commands.Command) -> commands.Outcome: ...
    async def propose(self, command: commands.Command) -> commands.Outcome:
        """Commit a command and return its outcome; durable when this returns.

        Raises:
            Refused: a subclass by refusal code; nothing was changed.
            NoLeader: no server leads.
            OutcomeUnknown: the command may have been committed, or may still be.
            Overloaded: too many commands are waiting; try again later.
            CoreError: a field is missing, unknown or of the wrong type.
            CoreStopped: the core ended. If that came after the command was sent, the command may
                have been committed.
        """


class Administers(AdminOverloads, Protocol):
    """Sends admin requests, such as `{"remove": {"id": 3}}`, with `admin_request`.

    Raises:
        MembershipChangeRefused: a change of the servers was refused.
        Refused: a change of a service was refused; a subclass by refusal code.
        NoLeader: no server leads.
        OutcomeUnknown: the request may or may not have taken effect.
        CoreError: a field is missing, unknown or of the wrong type.
        CoreStopped: the core has stopped.
    """
