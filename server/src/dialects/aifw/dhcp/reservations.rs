//! Addresses that are reserved for a client.

use crate::dialects::aifw::rules::given;
use crate::dialects::aifw::{Answer, Created, Data, Done, Json, Wrong, read, refused};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::operations::dhcp;
use api::types::dhcp::{DhcpReservation, DhcpReservationRequest};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, put};
use management::caller::Caller;
use management::service::Api;
use model::MacAddr;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Serialize)]
struct Record {
    id: String,
    subnet_id: String,
    /// Empty where the client is known by something else.
    mac_address: String,
    ip_address: Ipv4Addr,
    hostname: Option<String>,
    client_id: Option<String>,
    description: Option<String>,
    /// Nobody keeps it.
    created_at: &'static str,
}

impl From<DhcpReservation> for Record {
    fn from(reservation: DhcpReservation) -> Self {
        Self {
            id: reservation.id,
            subnet_id: reservation.subnet_id,
            mac_address: reservation.mac_address.unwrap_or_default(),
            ip_address: reservation.ip_address,
            hostname: given(reservation.hostname),
            client_id: reservation.client_id,
            description: given(reservation.description),
            created_at: "",
        }
    }
}

#[derive(Deserialize)]
struct Form {
    subnet_id: Option<String>,
    mac_address: String,
    ip_address: Ipv4Addr,
    hostname: Option<String>,
    client_id: Option<String>,
    description: Option<String>,
}

impl Form {
    /// What is left off is cleared.
    fn request(self) -> Result<DhcpReservationRequest, Wrong> {
        let mac_address = match given(self.mac_address) {
            None => None,
            Some(text) => {
                let mac = text.parse::<MacAddr>();
                Some(mac.map_err(|_| refused(format!("{text:?} is no hardware address")))?)
            }
        };
        Ok(DhcpReservationRequest {
            subnet_id: self.subnet_id.and_then(given),
            ip_address: self.ip_address,
            mac_address,
            client_id: self.client_id.and_then(given),
            circuit_id: None,
            hostname: self.hostname.unwrap_or_default(),
            description: self.description.unwrap_or_default(),
        })
    }
}

async fn list(api: State<Arc<Api>>) -> Answer<Data<Vec<Record>>> {
    let Enveloped(list, _) = dhcp::list_reservations(api, read(NoQuery {})).await?;
    Ok(Data(list.reservations.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Answer<Created<Record>> {
    let request = Body(form.request()?);
    let (_, Enveloped(made, _)) = dhcp::create_reservation(caller, api, request).await?;
    Ok(Created(made.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<Ipv4Addr>,
    Json(form): Json<Form>,
) -> Answer<Data<Record>> {
    let request = Body(form.request()?);
    let Enveloped(now, _) = dhcp::update_reservation(caller, api, id, request).await?;
    Ok(Data(now.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<Ipv4Addr>) -> Answer<Done> {
    let Enveloped(gone, _) = dhcp::delete_reservation(caller, api, id).await?;
    Ok(Done(format!("{} is no longer reserved", gone.id)))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dhcp/v4/reservations", get(list).post(add))
        .route("/api/v1/dhcp/v4/reservations/{id}", put(change).delete(remove))
}
