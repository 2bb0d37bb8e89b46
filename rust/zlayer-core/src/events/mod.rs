//! The cluster's events, and the incidents that workers cause.

pub mod incident;
pub mod record;
