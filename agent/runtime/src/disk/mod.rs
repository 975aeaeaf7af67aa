//! The data folder: its lock, its version, the node's id, free space, and atomic replacement of files.
//!
//! One agent at a time uses a folder. A file is replaced whole or not at all, and is durable (fsync)
//! when the call returns. Every file carries the version that wrote it; files of a newer version are
//! refused. No error quotes content, which may be secret. All calls block.

mod atomic;
mod error;
mod folder;
mod lock;
mod secret;
pub mod space;
mod versioned;

pub use atomic::{make_folder, read, remove, replace, replace_user_file};
pub use error::DiskError;
pub use folder::DataDir;
pub use secret::read_secret;
pub use space::{Space, space};
