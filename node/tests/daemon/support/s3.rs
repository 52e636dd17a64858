//! A real S3 server on loopback, which checks signatures: SeaweedFS. `curl` is the test's own client.

use super::ports::free;
use super::trio::eventually;
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};

pub(crate) const SECRET: &str = "s3/secret+key";

/// The running server with its bucket, killed on drop.
pub(crate) struct S3Server {
    child: Child,
    endpoint: String,
    _dir: tempfile::TempDir,
}

impl S3Server {
    /// Starts the server, unless it is missing.
    pub(crate) async fn start() -> Option<Self> {
        let (dir, first) = (tempfile::tempdir().unwrap(), free(8).port());
        let identity = json!({
            "name": "bng", "actions": ["Admin"], "credentials": [{ "accessKey": "bng", "secretKey": SECRET }],
        });
        std::fs::write(dir.path().join("s3.json"), json!({ "identities": [identity] }).to_string())
            .unwrap();
        let services = ["s3", "master", "volume", "filer"];
        let ports = services
            .iter()
            .flat_map(|name| [format!("-{name}.port"), format!("-{name}.port.grpc")]);
        let started = Command::new("weed")
            .current_dir(dir.path())
            .args(["-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false"])
            .args([
                "-s3",
                "-s3.config=s3.json",
                "-s3.port.iceberg=0",
                "-master.volumeSizeLimitMB=16",
            ])
            .args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock", "-volume.max=32"])
            .args(ports.zip(first..).map(|(flag, port)| format!("{flag}={port}")))
            .stderr(Stdio::null())
            .spawn();
        let Ok(child) = started else {
            println!("SKIPPED: SeaweedFS's weed is not on the PATH, so no backup was stored in S3");
            return None;
        };
        let server = Self { child, endpoint: format!("http://127.0.0.1:{first}"), _dir: dir };
        eventually("the bucket is created", || server.request("PUT", "")).await;
        // A new server accepts one write, and then none for some seconds.
        let write = || server.request("PUT", "ready");
        eventually("the server accepts writes", || write().and_then(|_| write())).await;
        Some(server)
    }

    /// Sends a request for an object, or for the bucket. Returns the response's body if it succeeds.
    pub(crate) fn request(&self, method: &str, key: &str) -> Option<Vec<u8>> {
        let output = Command::new("curl")
            .args([
                "-sf",
                "-m",
                "10",
                "--noproxy",
                "*",
                "-X",
                method,
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
            ])
            .args([
                "-H",
                "x-amz-content-sha256: UNSIGNED-PAYLOAD",
                "--user",
                &format!("bng:{SECRET}"),
            ])
            .args(["--data-binary", if method == "PUT" && !key.is_empty() { "text" } else { "" }])
            .arg(format!("{}/backups/{key}", self.endpoint))
            .output()
            .unwrap();
        output.status.success().then_some(output.stdout)
    }

    /// Returns the section `s3_backup` for this server, without a key.
    pub(crate) fn settings(&self) -> Value {
        json!({
            "endpoint": self.endpoint, "bucket": "backups", "prefix": "south", "path_style": true,
            "access_key_id": "bng", "secret_access_key": SECRET,
        })
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
