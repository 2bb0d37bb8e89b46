//! Read-only views of a rotation of the CA, as JSON.

use zlayer_core::state::State;
use zlayer_requests::answers::secrets::{CaView, RotationView};

use super::state::Admin;
use super::views::bytes;

/// The state of the CA and of its rotation, which tells this server what to do next.
pub fn ca(admin: &Admin) -> Vec<u8> {
    admin.common.state.with_state(|state| {
        let rotation = state.ca_rotation();
        bytes(&CaView {
            is_taken: rotation
                .is_some_and(|rotation| rotation.servers.contains(&admin.common.node_id)),
            rotation: rotation.map(RotationView::from),
            certificate: state.ca_certificate(),
        })
    })
}

/// The servers, nodes and tokens that block the next stage of the rotation.
pub fn ca_waiting(admin: &Admin) -> Vec<u8> {
    bytes(&admin.common.state.with_state(State::ca_waiting))
}
