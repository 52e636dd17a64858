//! Route registration. A handler's `#[utoipa::path]` attribute supplies both its route and its OpenAPI description.

use crate::http::router::App;
use axum::Router;
use axum::extract::{FromRequest, Request};
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, Route, on};
use futures::future::BoxFuture;
use std::sync::Arc;
use tower::{Layer, Service};
use utoipa::openapi::OpenApi;

/// A type-erased handler. axum instantiates its service stack for each handler type; with this one type for all
/// handlers, the stack is compiled once instead of some 650 times.
#[derive(Clone)]
pub(crate) struct BoxedHandler(
    Arc<dyn Fn(Request, App) -> BoxFuture<'static, Response> + Send + Sync>,
);

/// An async function whose arguments are the tuple `Args`.
///
/// axum's `Handler` requires in its `impl` that the future is `Send`, which the compiler proves again, through all that
/// the function awaits, each time it generates code for one.
pub(crate) trait AsyncFunction<Args>: Clone + Send + Sync + 'static {
    type Future: Future;

    fn call_with(self, args: Args) -> Self::Future;
}

macro_rules! async_functions {
    ($($first:ident $($rest:ident)*)?) => {
        impl<Function, Fut: Future, $($first, $($rest),*)?> AsyncFunction<($($first, $($rest),*)?)> for Function
        where
            Function: FnOnce($($first, $($rest),*)?) -> Fut + Clone + Send + Sync + 'static,
        {
            type Future = Fut;

            #[allow(non_snake_case, reason = "the arguments are named after their types")]
            fn call_with(self, ($($first, $($rest),*)?): ($($first, $($rest),*)?)) -> Fut {
                self($($first, $($rest),*)?)
            }
        }
        $(async_functions!(@skip $first $($rest)*);)?
    };
    (@skip $first:ident $($rest:ident)*) => { async_functions!($($rest)*); };
}
async_functions!(A B C D E F G H);

/// Erases the type of a handler.
pub(crate) fn boxed<H, Args, M>(handler: H) -> BoxedHandler
where
    H: AsyncFunction<Args, Future: Send + Future<Output: IntoResponse>>,
    Args: FromRequest<App, M> + Send,
{
    BoxedHandler(Arc::new(move |request, app| {
        let handler = handler.clone();
        // With `Box::pin`, the coercion would make the compiler prove again that the future is `Send`.
        let response: Box<dyn Future<Output = Response> + Send> = Box::new(async move {
            let args = match Args::from_request(request, &app).await {
                Ok(args) => args,
                Err(rejection) => return rejection.into_response(),
            };
            handler.call_with(args).await.into_response()
        });
        Box::into_pin(response)
    }))
}

impl Handler<Self, App> for BoxedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, app: App) -> Self::Future {
        (self.0)(request, app)
    }
}

macro_rules! method_routers {
    ($($method:ident),+) => {$(
        /// Like axum's function of this name, with the handler's type erased.
        pub(crate) fn $method<H, Args, M>(handler: H) -> MethodRouter<App>
        where
            H: AsyncFunction<Args, Future: Send + Future<Output: IntoResponse>>,
            Args: FromRequest<App, M> + Send,
        {
            axum::routing::$method(boxed(handler))
        }
    )+};
}
method_routers!(get, post, put, delete);

/// A router and the OpenAPI document of its operations.
#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) router: Router<App>,
    pub(crate) document: OpenApi,
}

impl Routes {
    /// Routes each operation of `document` to the handler whose name is its `operationId`.
    pub(crate) fn new(document: OpenApi, handlers: &[(&str, BoxedHandler)]) -> Self {
        let mut router = Router::new();
        for (path, item) in &document.paths.paths {
            let operations = [
                (&item.get, MethodFilter::GET),
                (&item.post, MethodFilter::POST),
                (&item.put, MethodFilter::PUT),
                (&item.delete, MethodFilter::DELETE),
            ];
            for (operation, method) in operations {
                let Some(id) = operation.as_ref().and_then(|o| o.operation_id.as_deref()) else {
                    continue;
                };
                let (_, handler) = handlers
                    .iter()
                    .find(|(name, _)| *name == id)
                    .expect("an operationId is its function's name");
                router = router.route(path, on(method, handler.clone()));
            }
        }
        Self { router, document }
    }

    /// Appends the routes of `other`.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.document.merge(other.document);
        Self { router: self.router.merge(other.router), document: self.document }
    }

    /// Wraps all routes in a middleware layer.
    pub(crate) fn layer<L>(self, layer: L) -> Self
    where
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<!> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        Self { router: self.router.layer(layer), document: self.document }
    }
}

/// Builds [`Routes`] from functions that have the attribute `#[utoipa::path]`.
macro_rules! routes {
    ($($function:ident),+ $(,)?) => {{
        #[derive(utoipa::OpenApi)]
        #[openapi(paths($($function),+))]
        struct Document;
        $crate::http::routes::Routes::new(
            <Document as utoipa::OpenApi>::openapi(),
            &[$((stringify!($function), $crate::http::routes::boxed($function))),+],
        )
    }};
}
pub(crate) use routes;
