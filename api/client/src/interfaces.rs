//! Client calls for network interfaces.

use super::{Answer, Call, Client, ClientError, query_string};
use api::types::interface::InterfaceDetailList;
use reqwest::Method;

impl Client {
    /// `GET /api/v1/interfaces/detailed`. `node` defaults to the one that responds.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn interface_details(
        &self,
        node: Option<String>,
    ) -> Result<Answer<InterfaceDetailList>, ClientError> {
        let mut call = Call::new(Method::GET, &["api", "v1", "interfaces", "detailed"]);
        call.query = query_string(&[("node", node)]);
        self.enveloped(call).await
    }
}
