//! Registers one service, which handles calls by their path, under the names of several gRPC services.

use std::{
    marker::PhantomData,
    task::{Context, Poll},
};

use tonic::{codegen::Service, server::NamedService};

/// The service `S` under the name of the generated server `N`.
#[derive(Clone, Debug)]
pub struct Named<N, S>(S, PhantomData<N>);

impl<N, S> Named<N, S> {
    /// Wraps a service that also answers the calls of `N`.
    pub fn new(service: S) -> Self {
        Self(service, PhantomData)
    }
}

impl<N: NamedService, S> NamedService for Named<N, S> {
    const NAME: &'static str = N::NAME;
}

impl<N, S: Service<R>, R> Service<R> for Named<N, S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: R) -> S::Future {
        self.0.call(request)
    }
}
