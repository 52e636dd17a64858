//! Generates valid and mutated requests from the OpenAPI document.

use super::http::Request;
use crate::support::operations::{Operation, operations};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_pcg::Pcg64;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Number of values remembered per field.
const KNOWN_MAX: usize = 24;
/// Maximum nesting of schemas.
const DEPTH_MAX: usize = 6;

/// Strings that no request may contain: they could lock the test out, or make the node contact other hosts.
const FORBIDDEN: &[&str] = &["admin", "http://", "https://"];

/// Operations that would let a default URL take effect, such as that of Let's Encrypt.
const REACH_THE_INTERNET: [&str; 5] = [
    "PUT /api/v1/acme/account",
    "POST /api/v1/acme/account",
    "POST /api/v1/acme/dns-providers",
    "PUT /api/v1/acme/dns-providers/{id}",
    "GET /api/v1/auth/oauth/{provider}/callback",
];

const TEXTS: &[&str] = &[
    "",
    " ",
    "1",
    "0",
    "-1",
    "x",
    "nobody",
    "south",
    "true",
    "null",
    "*",
    "..",
    "a/b",
    "ä",
    "\u{0}",
    "'",
    "\"",
    "99999999999999999999",
    "1.5",
    "1e400",
    "127.0.0.1",
    "127.0.0.0/8",
    "0.0.0.0/0",
    "::1",
    "100.65.0.200",
    "100.64.0.2-100.64.0.1",
    "02:00:00:00:00:01",
    "ff:ff:ff:ff:ff:ff",
    "10mbit",
    "2020-01-01T00:00:00Z",
    "session.up",
    "$(id)",
    "; ls",
    "%s%n",
];

/// Plausible values by field name, since the schema often says only "string".
const PLAUSIBLE: &[(&str, &str)] = &[
    ("address", "100.65.0.200"),
    ("code", "123456"),
    ("events", "session.up"),
    ("interface", "port1"),
    ("ip", "100.65.0.200"),
    ("mac", "02:00:00:00:00:09"),
    ("name", "south-1"),
    ("network", "198.51.100.0/24"),
    ("password", "tandem-dev-2"),
    ("path", "pppoe.lcp_echo_interval"),
    ("permissions", "subscribers:read"),
    ("role", "viewer"),
    ("scope", "icmp"),
    ("username", "uma"),
    // Nothing listens at this URL.
    ("url", "https://127.0.0.1:1/x"),
];

/// The OpenAPI document, and the ids and names learned from responses.
pub(crate) struct Generator {
    document: Value,
    operations: Vec<Operation>,
    /// Values seen, keyed by request path (empty for any) and the last word of the field name.
    known: BTreeMap<(String, String), VecDeque<Value>>,
}

/// Returns the last word of a field name, such as `address` for `ip_address`.
fn last_word(name: &str) -> &str {
    name.rsplit('_').next().unwrap_or(name)
}

impl Generator {
    pub(crate) fn new() -> Self {
        let document = serde_json::to_value(server::http::openapi()).unwrap();
        let mut operations = operations();
        operations.retain(|operation| !REACH_THE_INTERNET.contains(&operation.name().as_str()));
        Self { document, operations, known: BTreeMap::new() }
    }

    /// Returns the operations that have accepted no request.
    pub(crate) fn never_accepted(&self, accepted: &BTreeSet<String>) -> Vec<String> {
        let all = self.operations.iter().map(Operation::name);
        all.filter(|operation| !accepted.contains(operation)).collect()
    }

    /// Returns the reads that need no id. Their responses supply existing ids for later requests.
    pub(crate) fn readable(&self) -> Vec<String> {
        let operations = self.operations.iter();
        let plain = operations.filter(|operation| {
            let Operation { method, path, .. } = operation;
            let ours = operation.credentials().any(|(name, _)| name == "jwt");
            method == "GET" && ours && !path.contains('{') && !path.contains("/events/")
        });
        plain.map(|operation| operation.path.clone()).collect()
    }

    /// Remembers the values in the response to `target`.
    pub(crate) fn learn(&mut self, target: &str, body: &Value) {
        let path = target.split('?').next().unwrap_or_default();
        self.learn_field(path, "", body);
    }

    fn learn_field(&mut self, path: &str, name: &str, value: &Value) {
        match value {
            Value::Object(fields) => {
                fields.iter().for_each(|(name, value)| self.learn_field(path, name, value));
            }
            Value::Array(items) => {
                items.iter().take(8).for_each(|value| self.learn_field(path, name, value));
            }
            Value::String(text)
                if text.len() > 300 || FORBIDDEN.iter().any(|t| text.contains(t)) => {}
            Value::String(_) | Value::Number(_) => {
                for pointer in [path, ""] {
                    let key = (pointer.to_owned(), last_word(name).to_owned());
                    let known = self.known.entry(key).or_default();
                    if !known.contains(value) {
                        known.push_back(value.clone());
                    }
                    if known.len() > KNOWN_MAX {
                        known.pop_front();
                    }
                }
            }
            Value::Null | Value::Bool(_) => {}
        }
    }

    /// Returns a value seen under this field name, preferably in the list at `path`.
    fn recall(&self, path: &str, name: &str, rng: &mut Pcg64) -> Option<Value> {
        let of = |path: &str| self.known.get(&(path.to_owned(), last_word(name).to_owned()));
        let known = of(path).or_else(|| of(""))?;
        known.get(rng.random_range(0..known.len())).cloned()
    }

    /// Generates a random request without a credential.
    pub(crate) fn request(&self, rng: &mut Pcg64) -> Request {
        let chosen = self.operations.choose(rng).unwrap();
        let Operation { method, path: template, document: operation } = chosen;
        let mut request = Request {
            operation: chosen.name(),
            method: method.clone(),
            target: template.clone(),
            slow: rng.random_ratio(1, 60),
            ..Request::default()
        };
        let mut query = Vec::new();
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            let name = parameter["name"].as_str().unwrap();
            // `/things/{id}` takes the ids that `/things` lists.
            let list = template.split("/{").next().unwrap_or_default();
            let listed = self.recall(list, name, rng).filter(|_| rng.random_ratio(3, 4));
            let value = listed.unwrap_or_else(|| self.value(name, &parameter["schema"], rng, 0));
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            match parameter["in"].as_str().unwrap() {
                "path" => {
                    request.target =
                        request.target.replace(&format!("{{{name}}}"), &encode(&value));
                }
                "query" if rng.random_ratio(1, 3) => {
                    query.push(format!("{}={}", encode(name), encode(&value)));
                }
                "header" if rng.random_ratio(1, 3) => {
                    request.headers.push(header(name, &value, rng))
                }
                _ => {}
            }
        }
        if !query.is_empty() {
            request.target += &format!("?{}", query.join("&"));
        }
        let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
        if !schema.is_null() {
            let body = self.value("", schema, rng, 0);
            request.body =
                if rng.random_ratio(1, 2) { mutated(body, rng) } else { to_bytes(&body) };
            let kind = if rng.random_ratio(1, 30) { "text/plain" } else { "application/json" };
            request.headers.push(("content-type", kind.to_owned()));
        }
        request
    }

    fn resolved<'a>(&'a self, schema: &'a Value) -> &'a Value {
        match schema["$ref"].as_str().and_then(|reference| reference.strip_prefix('#')) {
            Some(pointer) => self.document.pointer(pointer).unwrap(),
            None => schema,
        }
    }

    /// Generates a value that matches the schema, or narrowly misses it.
    fn value(&self, name: &str, schema: &Value, rng: &mut Pcg64, depth: usize) -> Value {
        let schema = self.resolved(schema);
        if let Some(values) = schema["enum"].as_array() {
            return values.choose(rng).cloned().unwrap_or_default();
        }
        let example =
            [&schema["example"], &schema["examples"][0]].into_iter().find(|e| !e.is_null());
        if let Some(example) = example.filter(|e| allowed(e) && rng.random_ratio(1, 2)) {
            return example.clone();
        }
        for several in ["oneOf", "anyOf"] {
            if let Some(one) = schema[several].as_array().and_then(|all| all.choose(rng)) {
                return self.value(name, one, rng, depth + 1);
            }
        }
        if let Some(parts) = schema["allOf"].as_array() {
            let parts = parts.iter().map(|part| self.value(name, part, rng, depth + 1));
            let fields = parts.filter_map(|part| part.as_object().cloned()).flatten();
            return Value::Object(fields.collect());
        }
        let kind = match &schema["type"] {
            Value::Array(kinds) => kinds.choose(rng).and_then(Value::as_str),
            Value::String(kind) => Some(kind.as_str()),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => None,
        };
        match kind {
            Some("object") if depth < DEPTH_MAX => self.object(schema, rng, depth),
            Some("array") if depth < DEPTH_MAX => {
                let count = rng.random_range(0..4);
                (0..count).map(|_| self.value(name, &schema["items"], rng, depth + 1)).collect()
            }
            Some("object") => json!({}),
            Some("array") => json!([]),
            Some("integer" | "number") => {
                let bound = |name: &str, or: i64| schema[name].as_i64().unwrap_or(or);
                let (low, high) = (bound("minimum", 0), bound("maximum", 100_000));
                let edges = [low, high, low.saturating_sub(1), high.saturating_add(1), i64::MAX];
                if rng.random_ratio(3, 4) {
                    json!(rng.random_range(low..=high.max(low)))
                } else {
                    json!(edges.choose(rng))
                }
            }
            Some("boolean") => json!(rng.random::<bool>()),
            Some("null") => Value::Null,
            Some(_) | None => self.text(name, rng),
        }
    }

    fn text(&self, name: &str, rng: &mut Pcg64) -> Value {
        let plausible = PLAUSIBLE.iter().find(|(field, _)| *field == last_word(name));
        match rng.random_range(0..5) {
            0 | 1 if plausible.is_some() => json!(plausible.map(|(_, text)| text)),
            0..=2 => self.recall("", name, rng).unwrap_or_else(|| json!("x")),
            _ => json!(TEXTS.choose(rng)),
        }
    }

    fn object(&self, schema: &Value, rng: &mut Pcg64, depth: usize) -> Value {
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        let mut fields = Map::new();
        for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
            if required.iter().any(|r| r == name) || rng.random_ratio(1, 3) {
                fields.insert(name.clone(), self.value(name, schema, rng, depth + 1));
            }
        }
        if schema["additionalProperties"].is_object() {
            let name = *TEXTS.choose(rng).unwrap();
            let value = self.value(name, &schema["additionalProperties"], rng, depth + 1);
            fields.insert(name.to_owned(), value);
        }
        Value::Object(fields)
    }
}

fn allowed(value: &Value) -> bool {
    let text = value.to_string();
    !FORBIDDEN.iter().any(|forbidden| text.contains(forbidden))
}

fn to_bytes(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn header(name: &str, value: &str, rng: &mut Pcg64) -> (&'static str, String) {
    let visible: String = value.chars().filter(|c| !c.is_control()).collect();
    match name {
        "If-Match" => {
            let present = rng.random_range(0..60);
            let tags = ["*".to_owned(), format!("\"{present}\""), "\"0\"".to_owned(), visible];
            ("if-match", tags.choose(rng).cloned().unwrap_or_default())
        }
        "Idempotency-Key" => ("idempotency-key", visible),
        _ => ("last-event-id", visible),
    }
}

fn encode(text: &str) -> String {
    let octet = |b: u8| match b {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' => char::from(b).to_string(),
        _ => format!("%{b:02X}"),
    };
    text.bytes().map(octet).collect()
}

/// Serialises the body with a random mutation.
fn mutated(mut body: Value, rng: &mut Pcg64) -> Vec<u8> {
    let nested = |n: usize| format!("{}1{}", "[".repeat(n), "]".repeat(n));
    let wrong =
        [json!(null), json!(-1), json!(u64::MAX), json!([]), json!({}), json!("x"), json!(1.5)];
    match rng.random_range(0..12) {
        0 => return vec![],
        1 => return nested(30_000).into_bytes(),
        2 => return vec![0xff; 40],
        3 => return format!("\"{}\"", "x".repeat(70_000)).into_bytes(),
        4 => {
            let mut cut = to_bytes(&body);
            cut.truncate(cut.len() / 2);
            return cut;
        }
        5 => return to_bytes(wrong.choose(rng).unwrap()),
        _ => {}
    }
    if let Some(fields) = body.as_object_mut() {
        let names: Vec<String> = fields.keys().cloned().collect();
        let name = names.choose(rng).cloned().unwrap_or_default();
        match rng.random_range(0..5) {
            0 => drop(fields.remove(&name)),
            1 => drop(fields.insert("no_such_field".to_owned(), json!(1))),
            2 => drop(fields.insert(name, json!("y".repeat(20_000)))),
            3 => drop(fields.insert(name, serde_json::from_str(&nested(100)).unwrap())),
            _ => drop(fields.insert(name, wrong.choose(rng).cloned().unwrap_or_default())),
        }
    }
    to_bytes(&body)
}
