//! A link with a fixed delay, for kernels without netem.

use crate::lab::netns::thread_in;
use anyhow::Result;
use dataplane::{PacketSocket, boottime_now};
use model::Tick;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::oneshot;

/// The most frames on their way in one direction.
const FRAMES_MAX: usize = 8192;

/// Passes frames between two ports of the lab's switches until it is dropped.
pub(super) struct DelayLine {
    _stop: oneshot::Sender<()>,
}

impl DelayLine {
    pub(super) fn start(ports: [&'static str; 2], delay: Duration) -> Result<Self> {
        let (_stop, stopped) = oneshot::channel();
        thread_in("tdm-sw", "delay", async move || {
            let (a, b) = (PacketSocket::open_all(ports[0])?, PacketSocket::open_all(ports[1])?);
            let ended = tokio::select! {
                ended = pass(&a, &b, delay) => ended,
                ended = pass(&b, &a, delay) => ended,
                _ = stopped => Ok(()),
            };
            ended.inspect_err(|error| eprintln!("the delay line has failed: {error:#}"))
        })?;
        Ok(Self { _stop })
    }
}

async fn pass(from: &PacketSocket, to: &PacketSocket, delay: Duration) -> Result<()> {
    let (mut frames, mut buf) = (VecDeque::<(Tick, Vec<u8>)>::new(), [0; 2048]);
    let mut clock = tokio::time::interval(Duration::from_millis(1));
    clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        clock.tick().await;
        let now = boottime_now();
        while frames.len() < FRAMES_MAX
            && let Ok(got) = from.try_recv(&mut buf)
        {
            frames.push_back((now + delay, buf[..got.len].to_vec()));
        }
        while let Some((_, frame)) = frames.pop_front_if(|(due, _)| *due <= now) {
            to.send_async(&frame).await?;
        }
    }
}
