//! DHCP reservations.

use crate::dialects::aifw::rules::non_empty;
use crate::dialects::aifw::{AifwError, AifwResult, Created, Data, Done, Json, bad_request, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::dhcp;
use api::types::dhcp::{DhcpReservation, DhcpReservationRequest};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use model::MacAddr;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Serialize)]
struct Record {
    id: String,
    subnet_id: String,
    /// Empty if the client is identified by client ID or circuit ID.
    mac_address: String,
    ip_address: Ipv4Addr,
    hostname: Option<String>,
    client_id: Option<String>,
    description: Option<String>,
    /// Not stored; always empty.
    created_at: &'static str,
}

impl From<DhcpReservation> for Record {
    fn from(reservation: DhcpReservation) -> Self {
        Self {
            id: reservation.id,
            subnet_id: reservation.subnet_id,
            mac_address: reservation.mac_address.unwrap_or_default(),
            ip_address: reservation.ip_address,
            hostname: non_empty(reservation.hostname),
            client_id: reservation.client_id,
            description: non_empty(reservation.description),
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
    /// Converts the form. Omitted fields are cleared.
    fn request(self) -> Result<DhcpReservationRequest, AifwError> {
        let mac_address = match non_empty(self.mac_address) {
            None => None,
            Some(text) => {
                let mac = text.parse::<MacAddr>();
                Some(mac.map_err(|_| bad_request(format!("{text:?} is not a MAC address")))?)
            }
        };
        Ok(DhcpReservationRequest {
            subnet_id: self.subnet_id.and_then(non_empty),
            ip_address: self.ip_address,
            mac_address,
            client_id: self.client_id.and_then(non_empty),
            circuit_id: None,
            hostname: self.hostname.unwrap_or_default(),
            description: self.description.unwrap_or_default(),
        })
    }
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Record>>> {
    let Enveloped(list, _) = dhcp::list_reservations(api, read(NoQuery {})).await?;
    Ok(Data(list.reservations.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Record>> {
    let request = Body(form.request()?);
    let (_, Enveloped(created, _)) = dhcp::create_reservation(caller, api, request).await?;
    Ok(Created(created.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<Ipv4Addr>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Record>> {
    let request = Body(form.request()?);
    let Enveloped(current, _) = dhcp::update_reservation(caller, api, id, request).await?;
    Ok(Data(current.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<Ipv4Addr>) -> AifwResult<Done> {
    let Enveloped(deleted, _) = dhcp::delete_reservation(caller, api, id).await?;
    Ok(Done(format!("Reservation {} deleted", deleted.id)))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dhcp/v4/reservations", get(list).merge(post(add)))
        .route("/api/v1/dhcp/v4/reservations/{id}", put(change).merge(delete(remove)))
}
