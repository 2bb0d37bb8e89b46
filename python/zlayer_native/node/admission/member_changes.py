"""A worker's changes to its node's labels and name, and a client's question for its token."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from zlayer_native.api.operations.nodes import NodeOperations
from zlayer_native.errors import InvalidRequest, LabelNotPermitted, NodeNotFound, ProofRefused
from zlayer_native.identity import proof
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.node.admission.admission import check_labels, label_not_permitted
from zlayer_native.node.admission.control_state import ControlState
from zlayer_native.node.admission.node_proof import NodeProofs


@dataclass(frozen=True)
class SignedBy:
    """The unverified signature of a change request, with its nonce and DER certificate."""

    certificate: bytes
    nonce: bytes
    signature: bytes


class MemberChanges:
    """Handles workers' requests to change their nodes' labels and names."""

    def __init__(
        self, state: ControlState, proofs: NodeProofs, *, now: Callable[[], float]
    ) -> None:
        self._state = state
        self._proofs = proofs
        self._now = now

    async def change_labels(
        self, signed: SignedBy, new: Mapping[str, str], unset: Sequence[str]
    ) -> tuple[int, dict[str, str]]:
        """Return the node's id and its labels after the change. A repeat changes nothing.

        Raises:
            ProofRefused: the certificate is not this cluster's, has expired, or the proof is
                invalid.
            EnrollmentError: code ABORTED for a stale nonce.
            RateLimited: this node sends too many requests.
            NodeNotFound: the node was removed.
            LabelNotPermitted: the node's token does not allow it.
            InvalidRequest: a label is malformed, or there are too many.
        """
        node = await self._authenticate(signed, proof.label_change(new, unset), proof.LABELS)
        token = self._token(node, instead="zlayerd node label")
        check_labels(new, token)
        for key in unset:
            if key in token["labels"]:
                raise label_not_permitted(key, "the join token fixes its value")
            if key not in token["labels_allowed"]:
                raise label_not_permitted(key, "the token does not allow changing it")
        await self._operations_as(node).label(node["id"], new, unset)
        kept = {key: value for key, value in node["labels"].items() if key not in unset}
        return node["id"], {**kept, **new}

    async def change_name(self, signed: SignedBy, name: str) -> int:
        """Rename the node and return its id. Raises as `change_labels`."""
        node = await self._authenticate(signed, name.encode(), proof.NAME)
        self._token(node, instead="zlayerd node rename")
        if not is_name(name):
            raise InvalidRequest(f"name: expected {NAME_EXPECTED}", code="invalid")
        await self._operations_as(node).rename(node["id"], name)
        return int(node["id"])

    async def token_id(self, signed: SignedBy) -> str:
        """Return the id of the token that enrolled a client. Raises as `change_labels`."""
        client_id = self._proofs.check(
            signed.certificate, b"", signed.nonce, signed.signature, proof.TOKEN_ID
        ).node_id
        await self._state.read_barrier()
        client = self._state.client(client_id)
        if client is None:
            raise NodeNotFound(f"there is no client {client_id}", code="node_not_found")
        return str(client["token_jti"])

    async def _authenticate(
        self, signed: SignedBy, content: bytes, domain: bytes
    ) -> dict[str, Any]:
        """Return the node whose worker has signed the content."""
        worker = self._proofs.check(
            signed.certificate, content, signed.nonce, signed.signature, domain
        )
        if datetime.fromtimestamp(self._now(), UTC) > worker.not_after:
            raise ProofRefused(
                f"the certificate of node {worker.node_id} has expired", code="UNAUTHENTICATED"
            )
        await self._state.read_barrier()
        node = self._state.node(worker.node_id)
        if node is None:
            raise NodeNotFound(f"there is no node {worker.node_id}", code="node_not_found")
        return node

    def _token(self, node: dict[str, Any], *, instead: str) -> dict[str, Any]:
        """Return the token that admitted a node. If it is revoked or gone, suggest `instead`."""
        token = self._state.token(node["token_jti"])
        if token is None or token["revoked"]:
            raise LabelNotPermitted(
                f"the token of this node was revoked, or is no longer kept: use `{instead}`",
                code="label_not_permitted",
            )
        return token

    def _operations_as(self, node: dict[str, Any]) -> NodeOperations:
        return NodeOperations(self._state, f"node {node['id']}")
