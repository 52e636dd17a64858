//! The operations of the OpenAPI document.

use serde_json::Value;

/// One operation and its entry in the document.
pub(crate) struct Operation {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) document: Value,
}

impl Operation {
    pub(crate) fn name(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    /// Returns the accepted security schemes, each with its required permissions.
    pub(crate) fn credentials(&self) -> impl Iterator<Item = (&str, &Value)> {
        let all = self.document["security"].as_array().into_iter().flatten();
        all.flat_map(|one| one.as_object().unwrap()).map(|(name, needs)| (name.as_str(), needs))
    }
}

/// Returns all operations.
pub(crate) fn operations() -> Vec<Operation> {
    let document = serde_json::to_value(server::http::openapi()).unwrap();
    let mut all = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let (method, path) = (method.to_uppercase(), path.clone());
            all.push(Operation { method, path, document: operation.clone() });
        }
    }
    assert!(all.len() > 100, "{}", all.len());
    all
}
