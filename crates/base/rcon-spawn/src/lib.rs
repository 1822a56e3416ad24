//! Spawns tokio tasks as trait objects.
//!
//! tokio instantiates its task machinery, over a hundred functions, for each type of future or closure that is spawned. Boxed tasks
//! share one instance for the price of an allocation. Code that spawns a task for each request or packet calls tokio directly.

mod chunk_reader;
mod chunk_writer;

use std::{
    any::Any,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll},
};

pub use chunk_reader::ChunkReader;
pub use chunk_writer::ChunkWriter;
use tokio::task::{JoinError, JoinHandle};

/// What a large operation returns to other crates. The body of an `async fn` is compiled in each crate that awaits it, and is searched
/// again for each caller that must be `Send`. A boxed one is compiled and checked once, with its own crate's optimisation level.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

type AnyOutput = Box<dyn Any + Send>;

/// Erases the type of a future, for a `JoinSet` or a `TaskTracker`.
pub fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}

/// Like [`tokio::spawn`].
pub fn task<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(future))
}

/// Like [`tokio::task::spawn_blocking`]: `work` starts at once, and continues if the result is dropped.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking(spawn_blocking(Box::new(move || Box::new(work()))), PhantomData)
}

#[inline(never)]
fn spawn_blocking(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

/// The result of [`blocking`].
pub struct Blocking<T>(JoinHandle<AnyOutput>, PhantomData<fn() -> T>);

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_ok(|output| match output.downcast() {
            Ok(output) => *output,
            Err(_) => unreachable!("the closure returns this type"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn results_and_panics_reach_the_caller() {
        assert_eq!(task(async { 7 }).await.unwrap(), 7);
        assert_eq!(blocking(|| "done").await.unwrap(), "done");
        assert!(blocking(|| -> u8 { panic!("planted") }).await.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn blocking_work_runs_without_being_awaited() {
        let (done, ran) = tokio::sync::oneshot::channel();
        drop(blocking(move || done.send(())));
        assert_eq!(ran.await, Ok(()));
    }
}
