//! A folder in an S3 bucket. Requests are signed in their query (Signature Version 4), so errors must not quote a URL.

use super::file::Backup;
use crate::outbound::{HttpError, body, element, failure, web_client};
use api::types::config::S3BackupConfig;
use api::types::s3_backup::{S3Object, S3Test};
use api::{ApiError, ByteStream};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::{StreamExt as _, TryStreamExt as _};
use md5::{Digest as _, Md5};
use reqwest::header::CONTENT_LENGTH;
use reqwest::{RequestBuilder, Response};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use std::fmt::Display;
use std::time::Duration;

/// Timeout for sending or receiving a backup.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout for connecting, and for each other request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Validity of a signature. It allows for a server whose clock is ahead.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
/// Limits on a listing: the size of a page, and the number of pages, which have up to 1000 objects each.
const PAGE_BYTES_MAX: usize = 4 << 20;
const PAGES_MAX: usize = 20;

/// The configured folder.
pub(super) struct Folder {
    bucket: Bucket,
    credentials: Credentials,
    client: reqwest::Client,
    /// The start of its objects' keys.
    pub(super) prefix: String,
}

impl Folder {
    pub(super) fn of(config: &S3BackupConfig) -> Result<Self, ApiError> {
        let errors = config.errors(true);
        if !errors.is_empty() {
            return Err(ApiError::Invalid { errors });
        }
        let (Some(url), Some(secret)) = (config.url(), &config.secret_access_key) else {
            return Err(ApiError::Invalid { errors });
        };
        let style = if config.path_style { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let bucket = Bucket::new(url, style, config.bucket.clone(), config.region.clone());
        Ok(Self {
            bucket: bucket
                .map_err(|error| ApiError::invalid("s3_backup.endpoint", error.to_string()))?,
            credentials: Credentials::new(config.access_key_id.clone(), secret.expose().to_owned()),
            client: web_client(REQUEST_TIMEOUT, REQUEST_TIMEOUT)
                .map_err(crate::errors::internal)?,
            prefix: config.folder(),
        })
    }

    fn failure(&self, cause: impl Display) -> ApiError {
        failure(&format!("S3 bucket {}", self.bucket.base_url()), cause)
    }

    fn broken(&self, error: reqwest::Error) -> ApiError {
        self.failure(HttpError::from(error))
    }

    async fn text(&self, response: Response) -> Result<String, ApiError> {
        let body = body(response, PAGE_BYTES_MAX).await.map_err(|why| self.failure(why))?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    async fn send(&self, request: RequestBuilder) -> Result<Response, ApiError> {
        let response = request.send().await.map_err(|error| self.broken(error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let xml = self.text(response).await.unwrap_or_default();
        let details = ["Code", "Message"].into_iter().filter_map(|name| element(&xml, name));
        Err(self.failure(details.fold(status.to_string(), |text, more| format!("{text}: {more}"))))
    }

    /// A bucket with Object Lock refuses an object without a checksum.
    fn putting(&self, key: &str, md5: &[u8]) -> RequestBuilder {
        let md5 = BASE64_STANDARD.encode(md5);
        let mut action = self.bucket.put_object(Some(&self.credentials), key);
        action.headers_mut().insert("content-md5", &*md5);
        self.client.put(action.sign(SIGNATURE_LIFETIME)).header("content-md5", &md5)
    }

    fn putting_text(&self, key: &str, content: String) -> RequestBuilder {
        self.putting(key, &Md5::digest(&content)).body(content)
    }

    fn getting(&self, key: &str) -> RequestBuilder {
        self.client
            .get(self.bucket.get_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME))
    }

    pub(super) async fn upload(&self, key: &str, backup: Backup) -> Result<(), ApiError> {
        let request = self
            .putting(key, &backup.md5)
            .header(CONTENT_LENGTH, backup.bytes)
            .timeout(TRANSFER_TIMEOUT);
        self.send(request.body(reqwest::Body::wrap_stream(backup.content))).await.map(drop)
    }

    pub(super) async fn put(&self, key: &str, content: String) -> Result<(), ApiError> {
        self.send(self.putting_text(key, content).timeout(TRANSFER_TIMEOUT)).await.map(drop)
    }

    pub(super) async fn download(&self, key: &str) -> Result<ByteStream, ApiError> {
        let response = self.send(self.getting(key).timeout(TRANSFER_TIMEOUT)).await?;
        Ok(response
            .bytes_stream()
            .map_err(|error| std::io::Error::other(error.without_url()))
            .boxed())
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), ApiError> {
        let url = self.bucket.delete_object(Some(&self.credentials), key).sign(SIGNATURE_LIFETIME);
        self.send(self.client.delete(url)).await.map(drop)
    }

    /// Returns the objects whose keys begin with `start`.
    pub(super) async fn list(&self, start: &str) -> Result<Vec<S3Object>, ApiError> {
        let mut all = Vec::new();
        let mut token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(start);
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let response = self.send(self.client.get(action.sign(SIGNATURE_LIFETIME))).await?;
            let page = ListObjectsV2::parse_response(&self.text(response).await?);
            let page =
                page.map_err(|error| self.failure(format!("the listing is malformed: {error}")))?;
            all.extend(page.contents.into_iter().filter(|one| one.key.starts_with(start)).map(
                |one| S3Object {
                    key: one.key,
                    size: one.size.unwrap_or(0),
                    last_modified: one.last_modified.map(|time| time.to_string()),
                },
            ));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(all);
            }
        }
        Err(self.failure("the folder has too many objects; choose another prefix"))
    }

    /// Writes, lists, reads and deletes a small object.
    pub(super) async fn test(&self) -> S3Test {
        let key = format!("{}test-{:016x}", self.prefix, rand::random::<u64>());
        if let Err(error) = self.send(self.putting_text(&key, key.clone())).await {
            return S3Test { error: Some(error.to_string()), ..S3Test::default() };
        }
        let read = async {
            let is_listed = !self.list(&key).await?.is_empty();
            let is_same = self.text(self.send(self.getting(&key)).await?).await? == key;
            if is_listed && is_same {
                Ok(())
            } else {
                Err(self.failure("it does not return what was written"))
            }
        };
        let read = read.await;
        // The object is deleted even if it could not be read.
        let deleted = self.delete(&key).await;
        S3Test {
            write: true,
            read: read.is_ok(),
            delete: deleted.is_ok(),
            error: read.and(deleted).err().map(|e| e.to_string()),
        }
    }
}
