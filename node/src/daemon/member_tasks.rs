//! Background tasks that need the API's state or its listener.

use crate::tls::ApiTls;
use management::auth::allowlist;
use management::monitoring::live::valkey;
use management::service::Api;
use server::operations::live::record;
use std::sync::Arc;

/// Runs as long as the daemon. All but the metrics wait until the node is a member.
pub(super) async fn run(api: Arc<Api>, tls: ApiTls) {
    let as_member = async {
        let member = api.process.member.wait().await;
        let context = &member.context;
        let key = format!("tandem:{}:{}:history", member.identity.cluster_id, context.config.name);
        tokio::join!(
            tls.follow_cluster(&context.store),
            allowlist::follow(member, &api.process.connections),
            api.plugins.run(context),
            valkey::run(&api.process.live, context, &key)
        );
    };
    tokio::join!(record(api.clone()), as_member);
}
