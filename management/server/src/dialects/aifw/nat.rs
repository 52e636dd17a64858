//! NAT rules. Port forwards and outbound rules share one list.

use super::rules::{
    Endpoints, Order, Port, Ports, address, aifw_address, change_item, is_same_or_first_port,
    non_empty, ports, protocol, reorder,
};
use super::{AifwError, AifwResult, Created, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::firewall::nat;
use api::types::firewall::{
    NatItem, NatRedirectRequest, NatRequest, NatRuleConfig, NatType, RuleProtocol, RuleStatus,
};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize)]
struct Redirect {
    address: String,
    port: Option<Ports>,
}

#[derive(Serialize)]
struct Record {
    id: String,
    nat_type: NatType,
    interface: String,
    protocol: RuleProtocol,
    src_addr: String,
    src_port: Option<Ports>,
    dst_addr: String,
    dst_port: Option<Ports>,
    redirect: Redirect,
    label: Option<String>,
    status: RuleStatus,
    /// The Unix epoch for a rule with an operator-chosen ID.
    created_at: String,
    updated_at: String,
}

impl From<NatItem> for Record {
    fn from(rule: NatItem) -> Self {
        let created = time(rule.created_at.unwrap_or_default());
        Self {
            id: rule.id,
            nat_type: rule.nat_type,
            interface: rule.interface,
            protocol: rule.protocol,
            src_addr: aifw_address(rule.src_addr),
            src_port: rule.src_port.as_deref().map(Ports::of),
            dst_addr: aifw_address(rule.dst_addr),
            dst_port: rule.dst_port.as_deref().map(Ports::of),
            redirect: Redirect {
                address: rule.redirect.address.unwrap_or_else(|| "any".to_owned()),
                port: rule.redirect.port.as_deref().map(Ports::of),
            },
            label: non_empty(rule.label),
            status: rule.status,
            created_at: created.clone(),
            updated_at: created,
        }
    }
}

#[derive(Deserialize)]
struct Form {
    nat_type: String,
    interface: String,
    protocol: String,
    #[serde(flatten)]
    endpoints: Endpoints,
    redirect_addr: String,
    redirect_port_start: Option<Port>,
    redirect_port_end: Option<Port>,
    label: Option<String>,
    status: Option<RuleStatus>,
}

impl Form {
    /// Converts the form, which replaces all fields: an omitted port means any port.
    fn request(self) -> Result<NatRequest, AifwError> {
        let nat_type = match self.nat_type.to_lowercase().as_str() {
            "snat" => NatType::Snat,
            "dnat" | "rdr" => NatType::Dnat,
            "masquerade" | "masq" => NatType::Masquerade,
            "binat" => NatType::Binat,
            "nat64" => NatType::Nat64,
            "nat46" => NatType::Nat46,
            _ => return Err(bad_request("nat_type must be snat, dnat, masquerade or binat")),
        };
        let port = ports(self.redirect_port_start.as_ref(), self.redirect_port_end.as_ref());
        let address = address(Some(&self.redirect_addr));
        let redirect = if nat_type == NatType::Masquerade {
            // Masquerading always uses the interface's address, whatever the form contains.
            NatRedirectRequest { address: Some(String::new()), port: Some(String::new()) }
        } else if address == "any" {
            NatRedirectRequest { address: Some(String::new()), port: Some(port) }
        } else {
            NatRedirectRequest { address: Some(address), port: Some(port) }
        };
        let endpoints = self.endpoints.request();
        Ok(NatRequest {
            nat_type: Some(nat_type),
            interface: Some(self.interface),
            protocol: Some(protocol(&self.protocol)?),
            src_addr: endpoints.src_addr,
            src_port: endpoints.src_port,
            dst_addr: endpoints.dst_addr,
            dst_port: endpoints.dst_port,
            redirect: Some(redirect),
            label: Some(self.label.unwrap_or_default()),
            status: self.status,
            ..NatRequest::default()
        })
    }
}

/// Returns whether the form left out the ports `before`, or all but the first of them.
fn is_omitted(before: Option<&String>, current: Option<&String>) -> bool {
    current.is_none() || is_same_or_first_port(before, current)
}

/// Keeps the ports of a rule that is only enabled or disabled. For a toggle, the UI omits them or sends only the first.
fn keep_ports(before: NatRuleConfig, rule: &mut NatRuleConfig) {
    let ports_omitted = is_omitted(before.src_port.as_ref(), rule.src_port.as_ref())
        && is_omitted(before.dst_port.as_ref(), rule.dst_port.as_ref())
        && is_omitted(before.redirect_port.as_ref(), rule.redirect_port.as_ref());
    let toggled = NatRuleConfig { enabled: rule.enabled, ..before.clone() };
    let with_old_ports = NatRuleConfig {
        src_port: before.src_port,
        dst_port: before.dst_port,
        redirect_port: before.redirect_port,
        ..rule.clone()
    };
    let is_only_toggled = rule.enabled != before.enabled && with_old_ports == toggled;
    if ports_omitted && is_only_toggled {
        *rule = toggled;
    }
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Record>>> {
    let Enveloped(list, _) = nat::list_nat(api, read(NoQuery {})).await?;
    Ok(Data(list.nat.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Record>> {
    let request = Body(form.request()?);
    let (_, Enveloped(rule, _)) = nat::create_nat_rule(caller, api, request).await?;
    Ok(Created(rule.into()))
}

async fn change(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Record>> {
    let request = form.request()?;
    let rule = change_item::<NatRuleConfig>(&api, &caller, &id, request, keep_ports).await?;
    Ok(Data(rule.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    let done = nat::delete_nat_rule(caller, api, id).await?;
    Ok(Done(done.0.to_owned()))
}

async fn move_rules(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Json(order): Json<Order>,
) -> AifwResult<Done> {
    reorder::<NatRuleConfig>(&api, &caller, &order).await?;
    Ok(Done("NAT rules reordered".to_owned()))
}

async fn list_rendered(api: State<Arc<Api>>) -> AifwResult<Data<Vec<String>>> {
    let Enveloped(rules, _) = nat::show_rendered_nat(api, read(NoQuery {})).await?;
    Ok(Data(rules.lines))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/nat", get(list).merge(post(add)))
        .route("/api/v1/nat/{id}", put(change).merge(delete(remove)))
        .route("/api/v1/nat/reorder", put(move_rules))
        .route("/api/v1/nat/pf-output", get(list_rendered))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::firewall::Item;
    use serde_json::json;

    #[test]
    fn a_toggle_keeps_omitted_ports_and_an_edit_clears_them() {
        let text = |text: &str| Some(text.to_owned());
        let before = NatRuleConfig {
            dst_port: text("8080"),
            redirect_addr: text("100.64.0.9"),
            redirect_port: text("80"),
            protocol: RuleProtocol::Tcp,
            ..NatRuleConfig::new(NatType::Dnat)
        };
        for (status, redirect_addr, want) in [
            ("disabled", "100.64.0.9", text("8080")),
            ("active", "100.64.0.9", None),
            ("disabled", "100.64.0.8", None),
        ] {
            let form = json!({
                "nat_type": "dnat", "interface": "core", "protocol": "tcp", "src_addr": "any",
                "dst_addr": "any", "redirect_addr": redirect_addr, "redirect_port_start": 80, "status": status
            });
            let form: Form = serde_json::from_value(form).unwrap();
            let mut rule = before.clone();
            rule.apply(form.request().unwrap()).unwrap();
            keep_ports(before.clone(), &mut rule);
            assert_eq!(rule.dst_port, want, "{status} {redirect_addr}");
            assert_eq!(rule.redirect_port, text("80"));
        }
    }

    #[test]
    fn an_outbound_rule_gets_the_address_of_its_interface() {
        for redirect_addr in ["interface", "any", "203.0.113.1", ""] {
            let form = json!({
                "nat_type": "masquerade", "interface": "core", "protocol": "any",
                "src_addr": "100.64.0.0/10", "redirect_addr": redirect_addr
            });
            let form: Form = serde_json::from_value(form).unwrap();
            let mut rule = NatRuleConfig::new(NatType::Masquerade);
            rule.apply(form.request().unwrap()).unwrap();
            assert_eq!((rule.redirect_addr, rule.redirect_port), (None, None));
        }
    }
}
