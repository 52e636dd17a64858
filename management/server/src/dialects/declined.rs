//! The operations of AiFw that have no meaning here. They return 501 to callers who have the permission.

use crate::http::routes::{Routes, post};
use api::{ApiError, Permission};
use utoipa::openapi::path::{HttpMethod, OperationBuilder};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{Content, Ref, ResponseBuilder};

/// OpenAPI tag of these operations.
pub(crate) const TAG: &str = "declined";

/// A declined POST operation.
struct Declined {
    /// Name of the feature, used in "… is not provided".
    what: &'static str,
    needs: Permission,
    path: &'static str,
}

const DECLINED: [Declined; 3] = [
    Declined {
        what: "Enabling routing tables (they are always available on Linux)",
        needs: Permission::SystemReboot,
        path: "/api/v1/multiwan/enable-fibs",
    },
    Declined {
        what: "A route leak for management (policies never divert the node's own traffic)",
        needs: Permission::MultiwanWrite,
        path: "/api/v1/multiwan/leaks/seed-mgmt",
    },
    Declined {
        what: "Updating from a file (it would run as root; the host installs only signed packages from its repositories)",
        needs: Permission::UpdatesInstall,
        path: "/api/v1/updates/aifw/install-local",
    },
];

/// Returns the routes and OpenAPI entries of all declined paths.
pub(crate) fn routes() -> Routes {
    routes_except(&[])
}

/// Like [`routes`], without the paths in `implemented`.
pub(crate) fn routes_except(implemented: &[&str]) -> Routes {
    let mut routes = Routes::default();
    for Declined { what, needs, path } in DECLINED {
        if implemented.contains(&path) {
            continue;
        }
        let body = Content::new(Some(Ref::from_schema_name("ErrorBody")));
        let operation = OperationBuilder::new()
            .tag(TAG)
            .summary(Some(format!("{what} is not provided")))
            .response(
                "501",
                ResponseBuilder::new()
                    .description("Not provided")
                    .content("application/json", body),
            )
            .security(SecurityRequirement::new("jwt", [needs.as_str()]));
        routes.document.paths.add_path_operation(path, vec![HttpMethod::Post], operation);
        routes.router = routes
            .router
            .route(path, post(async move || ApiError::NotProvided { what: what.to_owned() }));
    }
    routes
}
