//! Extracts the files of Swagger UI that the API documentation page uses: 1.6 MB of the distribution's 11 MB.

use std::error::Error;
use std::io::Cursor;
use std::path::PathBuf;
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let mut archive = zip::ZipArchive::new(Cursor::new(SWAGGER_UI_VENDORED))?;
    for name in ["swagger-ui.css", "swagger-ui-bundle.js"] {
        let suffix = format!("/dist/{name}");
        let path = archive.file_names().flatten().find(|path| path.ends_with(&suffix));
        let path = path.ok_or_else(|| format!("Swagger UI has no {name}"))?.into_owned();
        std::io::copy(&mut archive.by_name(&path)?, &mut std::fs::File::create(out.join(name))?)?;
    }
    Ok(())
}
