//! Access control: API tokens, the grants of identities, and the project scope of a request.

pub mod api_token;
pub mod grant;
pub mod scope;
