//! What clients that were written for other products send to a node, and what they get.

mod aifw;
mod aifw_own;
mod alone;
mod freeradius;
mod purenas;
