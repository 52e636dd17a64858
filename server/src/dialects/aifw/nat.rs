//! Address translation: port forwards and outbound rules are one list.

use super::rules::{
    Ends, Order, Port, Ports, address, begins, change_item, given, ports, protocol, reorder,
    shown_address,
};
use super::{Answer, Created, Data, Done, Json, Wrong, read, refused, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::operations::firewall::nat;
use api::types::firewall::{
    NatItem, NatRedirectRequest, NatRequest, NatRuleConfig, NatType, RuleProtocol, RuleStatus,
};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, put};
use management::caller::Caller;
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
    /// 1970 for a rule whose id an operator chose.
    created_at: String,
    updated_at: String,
}

impl From<NatItem> for Record {
    fn from(rule: NatItem) -> Self {
        let made = time(rule.created_at.unwrap_or_default());
        Self {
            id: rule.id,
            nat_type: rule.nat_type,
            interface: rule.interface,
            protocol: rule.protocol,
            src_addr: shown_address(rule.src_addr),
            src_port: rule.src_port.as_deref().map(Ports::of),
            dst_addr: shown_address(rule.dst_addr),
            dst_port: rule.dst_port.as_deref().map(Ports::of),
            redirect: Redirect {
                address: rule.redirect.address.unwrap_or_else(|| "any".to_owned()),
                port: rule.redirect.port.as_deref().map(Ports::of),
            },
            label: given(rule.label),
            status: rule.status,
            created_at: made.clone(),
            updated_at: made,
        }
    }
}

#[derive(Deserialize)]
struct Form {
    nat_type: String,
    interface: String,
    protocol: String,
    #[serde(flatten)]
    ends: Ends,
    redirect_addr: String,
    redirect_port_start: Option<Port>,
    redirect_port_end: Option<Port>,
    label: Option<String>,
    status: Option<RuleStatus>,
}

impl Form {
    /// All that a form has is replaced: a port that is left off is any.
    fn request(self) -> Result<NatRequest, Wrong> {
        let nat_type = match self.nat_type.to_lowercase().as_str() {
            "snat" => NatType::Snat,
            "dnat" | "rdr" => NatType::Dnat,
            "masquerade" | "masq" => NatType::Masquerade,
            "binat" => NatType::Binat,
            "nat64" => NatType::Nat64,
            "nat46" => NatType::Nat46,
            _ => return Err(refused("nat_type is snat, dnat, masquerade or binat")),
        };
        let port = ports(self.redirect_port_start.as_ref(), self.redirect_port_end.as_ref());
        let redirect = match (nat_type, address(Some(&self.redirect_addr))) {
            // Whatever the form says there, it is the address of the interface.
            (NatType::Masquerade, _) => (String::new(), String::new()),
            (_, any) if any == "any" => (String::new(), port),
            (_, address) => (address, port),
        };
        let ends = self.ends.request();
        Ok(NatRequest {
            nat_type: Some(nat_type),
            interface: Some(self.interface),
            protocol: Some(protocol(&self.protocol)?),
            src_addr: ends.src_addr,
            src_port: ends.src_port,
            dst_addr: ends.dst_addr,
            dst_port: ends.dst_port,
            redirect: Some(NatRedirectRequest {
                address: Some(redirect.0),
                port: Some(redirect.1),
            }),
            label: Some(self.label.unwrap_or_default()),
            status: self.status,
            ..NatRequest::default()
        })
    }
}

/// Keeps the ports of a rule that is only switched on or off: the interface leaves them off then, or sends the first one.
fn keep_ports(before: NatRuleConfig, rule: &mut NatRuleConfig) {
    let left_off = |before: &Option<String>, now: &Option<String>| {
        now.is_none() || begins(before.as_ref(), now.as_ref())
    };
    let stay = left_off(&before.src_port, &rule.src_port)
        && left_off(&before.dst_port, &rule.dst_port)
        && left_off(&before.redirect_port, &rule.redirect_port);
    let switched = NatRuleConfig { enabled: rule.enabled, ..before.clone() };
    let now = NatRuleConfig {
        src_port: before.src_port,
        dst_port: before.dst_port,
        redirect_port: before.redirect_port,
        ..rule.clone()
    };
    if stay && rule.enabled != before.enabled && now == switched {
        *rule = switched;
    }
}

async fn list(api: State<Arc<Api>>) -> Answer<Data<Vec<Record>>> {
    let Enveloped(list, _) = nat::list_nat(api, read(NoQuery {})).await?;
    Ok(Data(list.nat.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Answer<Created<Record>> {
    let request = Body(form.request()?);
    let (_, Enveloped(rule, _)) = nat::create_nat_rule(caller, api, request).await?;
    Ok(Created(rule.into()))
}

async fn change(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(form): Json<Form>,
) -> Answer<Data<Record>> {
    let request = form.request()?;
    let rule = change_item::<NatRuleConfig>(&api, &caller, &id, request, keep_ports).await?;
    Ok(Data(rule.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> Answer<Done> {
    let done = nat::delete_nat_rule(caller, api, id).await?;
    Ok(Done(done.0.to_owned()))
}

async fn move_rules(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Json(order): Json<Order>,
) -> Answer<Done> {
    reorder::<NatRuleConfig>(&api, &caller, &order).await?;
    Ok(Done("The NAT rules have this order".to_owned()))
}

async fn list_rendered(api: State<Arc<Api>>) -> Answer<Data<Vec<String>>> {
    let Enveloped(rules, _) = nat::show_rendered_nat(api, read(NoQuery {})).await?;
    Ok(Data(rules.lines))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/nat", get(list).post(add))
        .route("/api/v1/nat/{id}", put(change).delete(remove))
        .route("/api/v1/nat/reorder", put(move_rules))
        .route("/api/v1/nat/pf-output", get(list_rendered))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::firewall::Item;
    use serde_json::json;

    #[test]
    fn a_switch_keeps_the_ports_that_it_leaves_off_and_a_form_clears_them() {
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
            rule.take(form.request().unwrap()).unwrap();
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
            rule.take(form.request().unwrap()).unwrap();
            assert_eq!((rule.redirect_addr, rule.redirect_port), (None, None));
        }
    }
}
