//! API dialects for clients written for other products: AiFw, FreeRADIUS and PureNAS.

mod aifw;
mod aifw_native;
mod freeradius;
mod no_quorum;
mod purenas;
