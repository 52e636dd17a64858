//! `If-Match` at every operation: it is kept, or refused as without meaning.

use crate::http_access::stock::{Stock, in_order, refusal};
use crate::support::operations::operations;

#[tokio::test(flavor = "multi_thread")]
async fn every_write_takes_a_version_or_says_that_it_has_none() {
    let mut node = Stock::start().await;
    let (admin, mut versioned) = (node.admin.clone(), 0);
    let others = operations().into_iter().filter(|operation| operation.needs().is_none());
    for operation in others.chain(in_order()) {
        // Whoever watches a node is not asked for anything.
        if operation.is_declined() || ["/metrics", "/api/v1/health"].contains(&&*operation.path) {
            continue;
        }
        let row = operation.name();
        let before = (operation.method != "GET").then(|| node.standing());
        let old = node.perform(&operation, &admin, &[("if-match", "\"1\"")]).await;
        let want = if operation.is_versioned() {
            (412, "precondition_failed")
        } else {
            (400, "bad_request")
        };
        let (status, code, words) = refusal(&old);
        assert_eq!((status, code), want, "{row}: {words}");
        versioned += usize::from(operation.is_versioned());
        if let Some(before) = before {
            let new = node.perform(&operation, &admin, &[("if-none-match", "*")]).await;
            assert_eq!(refusal(&new).1, "bad_request", "{row}");
            node.is_as_before(&before);
            if operation.needs().is_some() {
                // Later ones are about what it makes, or can do without what it removes.
                node.perform(&operation, &admin, &[]).await;
            }
        }
    }
    assert!(versioned > 50, "{versioned}");
}
