//! `If-Match` on every operation: it is either enforced or rejected as unsupported.

use crate::http_access::fixture::{Fixture, in_order, refusal};
use crate::support::operations::operations;

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_enforces_or_rejects_if_match() {
    let mut node = Fixture::start().await;
    let (admin, mut versioned) = (node.admin.clone(), 0);
    let others = operations().into_iter().filter(|operation| operation.needs().is_none());
    for operation in others.chain(in_order()) {
        // The monitoring endpoints ignore the header.
        if operation.is_declined() || ["/metrics", "/api/v1/health"].contains(&&*operation.path) {
            continue;
        }
        let row = operation.name();
        let before = (operation.method != "GET").then(|| node.snapshot());
        let old = node.perform(&operation, &admin, &[("if-match", "\"1\"")]).await;
        let want = if operation.is_versioned() {
            (412, "precondition_failed")
        } else {
            (400, "bad_request")
        };
        let (status, code, message) = refusal(&old);
        assert_eq!((status, code), want, "{row}: {message}");
        versioned += usize::from(operation.is_versioned());
        if let Some(before) = before {
            let new = node.perform(&operation, &admin, &[("if-none-match", "*")]).await;
            assert_eq!(refusal(&new).1, "bad_request", "{row}");
            node.assert_unchanged(&before);
            if operation.needs().is_some() {
                // Perform the operation, since later ones may need the object that it creates.
                node.perform(&operation, &admin, &[]).await;
            }
        }
    }
    assert!(versioned > 50, "{versioned}");
}
