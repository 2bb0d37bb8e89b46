//! Runs a server's essential background tasks. A panic in any of them stops the server, which
//! reports the reason.

use std::any::Any;
use std::fmt::Display;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use zlayer_net::task::boxed;

use super::common::Common;

/// Run a task on `runtime`; if it panics, stop the server permanently with a reason that has the
/// task's `name`.
pub fn supervise(
    runtime: &Handle,
    common: &Common,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let task = runtime.spawn(boxed(async move {
        task.await;
        Ok::<(), std::convert::Infallible>(())
    }));
    watch(runtime, common, name, task);
}

/// Stop the server permanently if an already running task fails or panics.
pub fn watch(
    runtime: &Handle,
    common: &Common,
    name: &'static str,
    task: JoinHandle<Result<(), impl Display + Send + 'static>>,
) {
    let common = common.clone();
    runtime.spawn(boxed(async move {
        match task.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => common.fail(format!("{name}: {error}")),
            // If the task did not panic, it was cancelled because its runtime has shut down.
            Err(ended) => {
                if let Ok(panic) = ended.try_into_panic() {
                    common.fail(format!("{name} panicked: {}", panic_text(&*panic)));
                }
            }
        }
    }));
}

/// Return the message of a panic.
pub fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let literal = panic.downcast_ref::<&str>().copied();
    literal.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
