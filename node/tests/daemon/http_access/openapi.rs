//! The committed OpenAPI document.

#[test]
fn the_committed_document_matches_the_code() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/openapi/tandem.json");
    let committed = std::fs::read_to_string(path).unwrap();
    let current = server::http::openapi().to_pretty_json().unwrap() + "\n";
    assert!(committed == current, "run: cargo xtask openapi");
}
