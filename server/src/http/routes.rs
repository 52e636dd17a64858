//! Paths of the API: each comes, with its document, from the attribute of one function.

use crate::http::router::App;
use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::IntoResponse;
use axum::routing::{MethodFilter, Route, on};
use std::convert::Infallible;
use tower::{Layer, Service};
use utoipa::openapi::OpenApi;

/// Functions with the paths under which they answer, and what the document says of them.
#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) router: Router<App>,
    pub(crate) document: OpenApi,
}

impl Routes {
    /// One function, at the path and method of its document.
    pub(crate) fn one<H, T>(document: OpenApi, function: H) -> Self
    where
        H: Handler<T, App>,
        T: 'static,
    {
        let (path, item) =
            document.paths.paths.first_key_value().expect("an attribute names a path");
        let method = [
            (&item.get, MethodFilter::GET),
            (&item.post, MethodFilter::POST),
            (&item.put, MethodFilter::PUT),
            (&item.delete, MethodFilter::DELETE),
        ];
        let method = method.into_iter().find(|(operation, _)| operation.is_some());
        let (_, method) = method.expect("an attribute names one of these methods");
        Self { router: Router::new().route(path, on(method, function)), document }
    }

    /// Both, in this order.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.document.merge(other.document);
        Self { router: self.router.merge(other.router), document: self.document }
    }

    /// The same behind a layer.
    pub(crate) fn layer<L>(self, layer: L) -> Self
    where
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        Self { router: self.router.layer(layer), document: self.document }
    }
}

/// [`Routes`] of functions with the attribute `#[utoipa::path]`.
macro_rules! routes {
    ($($function:ident),+ $(,)?) => {
        $crate::http::routes::Routes::default()$(.merge({
            #[derive(utoipa::OpenApi)]
            #[openapi(paths($function))]
            struct Documented;
            $crate::http::routes::Routes::one(
                <Documented as utoipa::OpenApi>::openapi(),
                $function,
            )
        }))+
    };
}
pub(crate) use routes;
