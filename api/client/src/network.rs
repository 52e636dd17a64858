//! Client calls for routes, BGP and DHCP reservations.

use super::{Answer, Call, Client, ClientError};
use api::ReadLevel;
use api::types::dhcp::{DhcpReservation, DhcpReservationRequest};
use api::types::network::{BgpStatus, RouteList};
use api::types::route::{StaticRouteInfo, StaticRouteList, StaticRouteRequest};
use api::types::routing::RoutingStatus;
use reqwest::Method;

const ROUTES: [&str; 3] = ["api", "v1", "routes"];

/// Routes and DHCP reservations. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// `GET /api/v1/routing/bgp/summary`.
    pub async fn bgp(&self) -> Result<Answer<BgpStatus>, ClientError> {
        let path = ["api", "v1", "routing", "bgp", "summary"];
        self.enveloped(Call::new(Method::GET, &path)).await
    }

    /// `GET /api/v1/routing/status`.
    pub async fn routing(&self) -> Result<Answer<RoutingStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "routing", "status"])).await
    }

    /// `GET /api/v1/routing/routes`.
    pub async fn kernel_routes(&self) -> Result<Answer<RouteList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "routing", "routes"])).await
    }

    /// `GET /api/v1/routes`.
    pub async fn static_routes(
        &self,
        level: ReadLevel,
    ) -> Result<Answer<StaticRouteList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &ROUTES).level(level)).await
    }

    /// `POST /api/v1/routes`.
    pub async fn add_route(
        &self,
        request: &StaticRouteRequest,
    ) -> Result<Answer<StaticRouteInfo>, ClientError> {
        self.enveloped(Call::new(Method::POST, &ROUTES).json(request)).await
    }

    /// `POST /api/v1/dhcp/v4/reservations`.
    pub async fn reserve(
        &self,
        request: &DhcpReservationRequest,
    ) -> Result<Answer<DhcpReservation>, ClientError> {
        let path = ["api", "v1", "dhcp", "v4", "reservations"];
        self.enveloped(Call::new(Method::POST, &path).json(request)).await
    }
}
