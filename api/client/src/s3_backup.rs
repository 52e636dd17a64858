//! Backups in an S3 bucket.

use super::{Answer, Call, Client, ClientError};
use api::types::config::{EditResponse, S3BackupConfig};
use api::types::s3_backup::{S3BackupList, S3BackupStatus, S3ImportRequest, S3Object, S3Test};
use reqwest::Method;

const fn path(last: &str) -> [&str; 5] {
    ["api", "v1", "backup", "s3", last]
}

impl Client {
    /// `GET /api/v1/backup/s3/config`.
    pub async fn s3_config(&self) -> Result<Answer<S3BackupConfig>, ClientError> {
        self.enveloped(Call::new(Method::GET, &path("config"))).await
    }

    /// `PUT /api/v1/backup/s3/config`.
    pub async fn s3_set_config(
        &self,
        config: &S3BackupConfig,
    ) -> Result<Answer<S3BackupConfig>, ClientError> {
        self.enveloped(Call::new(Method::PUT, &path("config")).json(config)).await
    }

    /// `GET /api/v1/backup/s3/status`.
    pub async fn s3_status(&self) -> Result<Answer<S3BackupStatus>, ClientError> {
        self.enveloped(Call::new(Method::GET, &path("status"))).await
    }

    /// `GET /api/v1/backup/s3/list`.
    pub async fn s3_list(&self) -> Result<Answer<S3BackupList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &path("list"))).await
    }

    /// `POST /api/v1/backup/s3/test`, with the running settings.
    pub async fn s3_test(&self) -> Result<Answer<S3Test>, ClientError> {
        self.enveloped(Call::new(Method::POST, &path("test"))).await
    }

    /// `POST /api/v1/backup/s3/run`.
    pub async fn s3_backup(&self) -> Result<Answer<S3Object>, ClientError> {
        self.enveloped(Call::new(Method::POST, &path("run"))).await
    }

    /// `POST /api/v1/backup/s3/import`.
    pub async fn s3_import(
        &self,
        request: &S3ImportRequest,
    ) -> Result<Answer<EditResponse>, ClientError> {
        self.enveloped(Call::new(Method::POST, &path("import")).json(request)).await
    }
}
