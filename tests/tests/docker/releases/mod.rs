//! Today's program opens the stored data of every release since 0.2.0, and has the interface of the last one. The
//! README of each release in `tests/fixtures` describes its data.

mod fixture;
mod interface;
pub(crate) mod release_0_2_0;
pub(crate) mod release_0_3_0;
mod release_0_4_0;
mod release_0_5_0;
pub(crate) mod release_0_6_0;
pub(crate) mod release_0_7_0;
mod release_0_8_0;
pub(crate) mod server;
