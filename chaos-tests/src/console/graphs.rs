//! Checks that the graphs show download and upload as they are on the wire, and the use of a pool.

use super::{CALLER, PPPOE, Site};
use crate::access::PRIVATE_POOL;
use crate::access::checks::until;
use crate::lab::cluster::{GROUP, eventually};
use crate::lab::subscribers::Load;
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use serde_json::{Value, json};
use std::time::Duration;

const LOAD: Load = Load { session: CALLER, up_bps: 400_000, down_bps: 4_000_000 };
/// Addresses and port blocks of the CGNAT pool.
const PRIVATE_POOL_SIZE: [f64; 2] = [50.0, 126.0];
/// Timeout for a whole sample with the load to reach the page.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Script that returns the data of the drawn graph with this title.
const DATA: &str = "const plot = document.querySelector(`[aria-label='Graph: ${arguments[0]}']`);
    return plot.querySelector('canvas') && JSON.parse(plot.dataset.chart);";
/// Script that moves the pointer over the first graph, and returns the tooltip once it has a rate.
const POINT: &str =
    "const over = document.querySelector('.u-over'), box = over.getBoundingClientRect();
    return (async () => {
        for (let x = box.right - 1; x > box.left; x--) {
            over.dispatchEvent(new MouseEvent('mousemove', { clientX: x, clientY: box.top + 9 }));
            await new Promise(requestAnimationFrame);
            if (over.innerText.includes('bit/s')) return over.innerText;
        }
    })();";

impl Site {
    async fn graph(&self, title: &str) -> Result<Value> {
        self.browser
            .until("the graph is drawn", async |browser| {
                let data = browser.run(DATA, &json!([title])).await?;
                ensure!(data.is_object(), "no canvas");
                Ok(data)
            })
            .await
    }

    /// Checks that the latest values of a graph's two lines are within a fifth of these.
    async fn shows(&self, title: &str, values: [f64; 2]) -> Result<()> {
        let data = self.graph(title).await?;
        for (line, want) in values.into_iter().enumerate() {
            let values = data["lines"][line][1].as_array().context("a line is missing")?;
            let got = values.iter().rev().find_map(Value::as_f64).context("a line is empty")?;
            ensure!((got / want - 1.0).abs() < 0.2, "{title}: {got}, not {want}");
        }
        Ok(())
    }

    async fn shows_load(&self, title: &str) -> Result<()> {
        self.shows(title, [LOAD.down_bps as f64, LOAD.up_bps as f64]).await
    }

    pub(super) async fn sees_pool_graph(&self) -> Result<String> {
        let want = PRIVATE_POOL_SIZE.map(|total| 100.0 * PPPOE as f64 / total);
        eventually("the graph shows the pool's sessions", TIMEOUT, || async {
            self.browser.follow("Graphs").await?;
            self.shows(&format!("Pool {PRIVATE_POOL}"), want).await
        })
        .await?;
        Ok(format!("{:.1} % of the port blocks", want[1]))
    }

    /// Starts the caller's traffic, which continues afterwards, and reads it from the graphs.
    pub(super) async fn sees_graphs(&self) -> Result<String> {
        // A probe tells the sender of the download the caller's public port.
        let since = boottime_now();
        self.lab.subscribers.probe(true);
        let probed = until("the caller's probe arrives", TIMEOUT, || {
            ensure!(self.lab.subscribers.shared().seen[CALLER].up.last() > since, "none has");
            Ok(())
        });
        let probed = probed.await;
        self.lab.subscribers.probe(false);
        probed?;
        self.lab.subscribers.load(vec![LOAD]);
        eventually("the graphs show the load", TIMEOUT, || async {
            self.browser.follow("Graphs").await?;
            self.shows_load("Subscriber traffic").await?;
            self.shows_load(&format!("Group {GROUP}")).await
        })
        .await?;
        let marks = self.graph("Subscriber traffic").await?["marks"].take();
        let is_failover = |mark: &Value| mark["is_failover"] == true;
        ensure!(marks.as_array().is_some_and(|all| all.iter().any(is_failover)), "marks: {marks}");
        let tooltip = self.browser.run(POINT, &json!([])).await?;
        Ok(tooltip.as_str().context("no values under the pointer")?.replace('\n', ", "))
    }
}
