//! Amazon Route 53. Requests are signed in their headers (Signature Version 4).

use super::error::ProviderApiError;
use super::{Change, RecordSet};
use crate::outbound::{call, element};
use hmac::{Hmac, KeyInit as _, Mac as _};
use model::UnixMs;
use reqwest::{Method, Url};
use sha2::{Digest as _, Sha256};

/// Route 53 is a global service, which signs with this region.
const REGION: &str = "us-east-1";

struct Signer<'a> {
    key_id: &'a str,
    secret: &'a str,
    service: &'a str,
    /// The time, as `20150830T123600Z`.
    time: &'a str,
}

impl Signer<'_> {
    /// Returns the `Authorization` header. The URL's query must be sorted and need no escapes.
    fn authorization(&self, method: &Method, url: &Url, body: &str) -> String {
        const HEADERS: &str = "host;x-amz-date";
        let Self { key_id, secret, service, time } = self;
        let digest = |text: &str| hex::encode(Sha256::digest(text));
        let path = url.path();
        let query = url.query().unwrap_or_default();
        let host = url.authority();
        let request = format!(
            "{method}\n{path}\n{query}\nhost:{host}\nx-amz-date:{time}\n\n{HEADERS}\n{}",
            digest(body)
        );
        let scope =
            format!("{}/{REGION}/{service}/aws4_request", time.get(..8).unwrap_or_default());
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", digest(&request));

        // The key is derived by one HMAC for each part of the scope. A last HMAC with that key gives the signature.
        let mut signature = format!("AWS4{secret}").into_bytes();
        for text in scope.split('/').chain([signed.as_str()]) {
            let mac =
                Hmac::<Sha256>::new_from_slice(&signature).expect("HMAC takes keys of any length");
            signature = mac.chain_update(text).finalize().into_bytes().to_vec();
        }
        format!(
            "AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={HEADERS}, Signature={}",
            hex::encode(signature)
        )
    }
}

async fn send(
    change: &Change<'_>,
    now: UnixMs,
    method: Method,
    path: &str,
    body: String,
) -> Result<String, ProviderApiError> {
    let url = format!("{}/2013-04-01/{path}", change.base("https://route53.amazonaws.com"));
    let url = Url::parse(&url).map_err(ProviderApiError::Url)?;
    let time = format!(
        "{}Z",
        api::types::timestamp(now).replace(['-', ':'], "").get(..15).unwrap_or_default()
    );
    let signer = Signer {
        key_id: &change.provider.key_name,
        secret: change.secret(),
        service: "route53",
        time: &time,
    };
    let authorization = signer.authorization(&method, &url, &body);
    let request = change
        .client
        .request(method, url)
        .header("x-amz-date", time)
        .header("authorization", authorization);
    let response = call(request.header("content-type", "text/xml").body(body)).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Whether an entry of a listing has this name. A listing starts at the requested name, and continues with other names.
fn is_named(xml: &str, name: &str) -> bool {
    element(xml, "Name").is_some_and(|found| found.trim_end_matches('.') == name)
}

fn id_of(xml: &str) -> Option<&str> {
    element(xml, "Id")?.rsplit('/').next()
}

/// Returns the ID of the only public zone of this name in a listing.
fn public_zone<'a>(listing: &'a str, name: &str) -> Result<&'a str, ProviderApiError> {
    let named = listing.split("<HostedZone>").skip(1).filter(|xml| is_named(xml, name));
    let public = named.filter(|xml| element(xml, "PrivateZone") != Some("true"));
    match public.filter_map(id_of).collect::<Vec<_>>()[..] {
        [only] => Ok(only),
        [] => Err(ProviderApiError::NoPublicZone),
        _ => Err(ProviderApiError::AmbiguousZone),
    }
}

/// Checks that all name servers have a change.
pub(super) async fn check_in_sync(
    change: &Change<'_>,
    now: UnixMs,
    id: &str,
) -> Result<(), ProviderApiError> {
    let info = send(change, now, Method::GET, &format!("change/{id}"), String::new()).await?;
    if element(&info, "Status") == Some("INSYNC") { Ok(()) } else { Err(ProviderApiError::Pending) }
}

/// Replaces or deletes a record set. Returns the change's ID while it is pending.
pub(super) async fn replace(
    change: &Change<'_>,
    now: UnixMs,
) -> Result<Option<String>, ProviderApiError> {
    let Change { zone, name, ttl, records, .. } = change;
    let get = async |path: String| send(change, now, Method::GET, &path, String::new()).await;
    let mut zone_id = change.provider.zone_id.clone();
    if zone_id.is_empty() {
        let zones = get(format!("hostedzonesbyname?dnsname={zone}&maxitems=100")).await?;
        public_zone(&zones, zone)?.clone_into(&mut zone_id);
    }

    let path = format!("hostedzone/{zone_id}/rrset");
    let kind = records.type_name();
    let values = records.values();
    let (action, set) = if values.is_empty() {
        // A deletion must repeat the existing records. If there are none, nothing is left to do.
        let sets = get(format!("{path}?maxitems=1&name={name}&type={kind}")).await?;
        let set = element(&sets, "ResourceRecordSet")
            .filter(|xml| is_named(xml, name) && element(xml, "Type") == Some(kind));
        let Some(set) = set else { return Ok(None) };
        ("DELETE", set.to_owned())
    } else {
        // Route 53 takes the value of a TXT record in quotes.
        let quote = if matches!(records, RecordSet::Text(_)) { "\"" } else { "" };
        let values: Vec<_> = values
            .iter()
            .map(|value| {
                format!("<ResourceRecord><Value>{quote}{value}{quote}</Value></ResourceRecord>")
            })
            .collect();
        (
            "UPSERT",
            format!(
                "<Name>{name}</Name><Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords>{}</ResourceRecords>",
                values.concat()
            ),
        )
    };

    let body = format!(
        "<ChangeResourceRecordSetsRequest xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\"><ChangeBatch><Changes><Change>\
         <Action>{action}</Action><ResourceRecordSet>{set}</ResourceRecordSet></Change></Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"
    );
    let info = send(change, now, Method::POST, &format!("{path}/"), body).await?;
    let is_pending = element(&info, "Status") == Some("PENDING");
    if is_pending { Ok(id_of(&info).map(str::to_owned)) } else { Ok(None) }
}

#[cfg(test)]
mod tests {
    use super::super::wait_until_published;
    use super::*;
    use api::types::config::DnsProviderConfig;
    use std::sync::{Arc, Mutex};

    fn zone(id: &str, name: &str, is_private: bool) -> String {
        format!(
            "<HostedZone><Id>/hostedzone/{id}</Id><Name>{name}.</Name><Config><PrivateZone>{is_private}</PrivateZone></Config></HostedZone>"
        )
    }

    #[test]
    fn a_private_or_ambiguous_zone_needs_its_id() {
        for listing in [zone("Z1", "a.net", true), zone("Z1", "a.net", false).repeat(2)] {
            assert!(public_zone(&listing, "a.net").unwrap_err().to_string().contains("zone_id"));
        }
    }

    #[tokio::test]
    async fn a_record_goes_to_the_public_zone_and_is_awaited() {
        let paths = Arc::new(Mutex::new(Vec::new()));
        let log = paths.clone();
        let respond = move |uri: axum::http::Uri| async move {
            let mut log = log.lock().unwrap();
            log.push(uri.path().replace("/2013-04-01/", ""));
            match log.len() {
                1 => [
                    zone("Z1", "a.net", true),
                    zone("Z2", "a.net", false),
                    zone("Z3", "b.net", false),
                ]
                .concat(),
                2 | 3 => "<Id>/change/C1</Id><Status>PENDING</Status>".to_owned(),
                _ => "<Id>/change/C1</Id><Status>INSYNC</Status>".to_owned(),
            }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        let provider = DnsProviderConfig { server, zone: "a.net".into(), ..Default::default() };
        let records = RecordSet::Text(vec!["proof".into()]);
        let change = Change::new(&provider, "www.a.net", 60, &records).unwrap();
        let pending = Vec::from_iter(replace(&change, UnixMs(0)).await.unwrap());
        wait_until_published(&provider, &pending, || UnixMs(0)).await.unwrap();
        let want = ["hostedzonesbyname", "hostedzone/Z2/rrset/", "change/C1", "change/C1"];
        assert_eq!(*paths.lock().unwrap(), want);
    }

    /// The case `get-vanilla-query-order-key-case` of Amazon's Signature Version 4 test suite.
    #[test]
    fn the_signature_matches_amazons_test_suite() {
        let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
        let signer =
            Signer { key_id: "AKIDEXAMPLE", secret, service: "service", time: "20150830T123600Z" };
        let url = "https://example.amazonaws.com/?Param1=value1&Param2=value2".parse().unwrap();
        assert_eq!(
            signer.authorization(&Method::GET, &url, ""),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=host;x-amz-date, \
             Signature=b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500"
        );
    }
}
