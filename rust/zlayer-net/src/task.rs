//! Keeps the code that tokio generates for tasks small.

use futures_core::future::BoxFuture;

/// Erase the type of a future before it is spawned.
///
/// tokio compiles its task machinery up to four times for each type of future. Boxed futures with
/// the same output share one copy, for the price of an allocation. Hot paths spawn theirs unboxed.
pub fn boxed<T>(future: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
    Box::pin(future)
}
