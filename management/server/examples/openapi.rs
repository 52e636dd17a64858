//! Prints the OpenAPI document: `cargo run -p server --example openapi > docs/openapi/tandem.json`.

use std::io::Write as _;

fn main() -> std::io::Result<()> {
    let json = server::http::openapi().to_pretty_json().map_err(std::io::Error::other)?;
    writeln!(std::io::stdout(), "{json}")
}
