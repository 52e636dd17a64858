//! Amazon Route 53. Requests are signed in their headers (Signature Version 4).

use super::{Change, RecordSet};
use crate::outbound::{call, element};
use hmac::{Hmac, Mac as _};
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
        let (path, query, host) = (url.path(), url.query().unwrap_or_default(), url.authority());
        let request = format!(
            "{method}\n{path}\n{query}\nhost:{host}\nx-amz-date:{time}\n\n{HEADERS}\n{}",
            digest(body)
        );
        let scope =
            format!("{}/{REGION}/{service}/aws4_request", time.get(..8).unwrap_or_default());
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", digest(&request));
        let signature = scope.split('/').chain([signed.as_str()]).fold(
            format!("AWS4{secret}").into_bytes(),
            |key, text| {
                let mac =
                    Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes keys of any length");
                mac.chain_update(text).finalize().into_bytes().to_vec()
            },
        );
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
) -> Result<String, String> {
    let url = format!("{}/2013-04-01/{path}", change.base("https://route53.amazonaws.com"));
    let url = Url::parse(&url).map_err(|error| error.to_string())?;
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
    Ok(String::from_utf8_lossy(&call(request.header("content-type", "text/xml").body(body)).await?)
        .into_owned())
}

pub(super) async fn replace(change: &Change<'_>, now: UnixMs) -> Result<(), String> {
    let Change { zone, name, ttl, records, .. } = change;
    let get = async |path: String| send(change, now, Method::GET, &path, String::new()).await;
    // A listing starts at the given name, and continues with other names if that is absent.
    let is_named = |xml: &&str, name: &str| {
        element(xml, "Name").is_some_and(|found| found.trim_end_matches('.') == name)
    };
    let mut zone_id = change.provider.zone_id.clone();
    if zone_id.is_empty() {
        let zones = get(format!("hostedzonesbyname?dnsname={zone}&maxitems=1")).await?;
        let id = element(&zones, "HostedZone")
            .filter(|xml| is_named(xml, zone))
            .and_then(|xml| element(xml, "Id")?.rsplit('/').next());
        id.ok_or("the account has no such zone")?.clone_into(&mut zone_id);
    }
    let (path, kind, values) =
        (format!("hostedzone/{zone_id}/rrset"), records.type_name(), records.values());
    let (action, set) = if values.is_empty() {
        // A deletion must repeat the records.
        let sets = get(format!("{path}?maxitems=1&name={name}&type={kind}")).await?;
        let set = element(&sets, "ResourceRecordSet")
            .filter(|xml| is_named(xml, name) && element(xml, "Type") == Some(kind));
        let Some(set) = set else { return Ok(()) };
        ("DELETE", set.to_owned())
    } else {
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
    send(change, now, Method::POST, &format!("{path}/"), body).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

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
