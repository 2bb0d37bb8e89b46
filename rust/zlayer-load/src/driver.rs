//! The parts of a load that do not depend on the kind of server. A comparison uses them for both sides, so that its
//! figures are measured in the same way.

pub use crate::clock::monotonic_ns;
pub use crate::commit_report::{Acked, CommitReport};
pub use crate::connect::{OpenPlan, open_all};
pub use crate::deliveries::{Delivered, Deliveries, Position, sent_ns, value};
pub use crate::machine_limits::allow_connections;
pub use crate::meter::{Meter, settled_rss};
pub use crate::process::Process;
pub use crate::report::{Report, Stage};
pub use crate::report_turn::{ReportTurn, Target};
pub use crate::runtime::{runtime, to_json};
pub use crate::turn_driver::{Turn, TurnFigures, TurnPlan, drive_in_turn};
pub use crate::watch_driver::{Watched, Watcher, drive};
pub use crate::watch_report::WatchReport;
