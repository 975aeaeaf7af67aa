//! The data directory: its lock, its version, the node's id, free space, and atomic replacement of files.
//!
//! Only one agent at a time uses a directory. Files are replaced atomically, and are durable (fsync) when the call
//! returns. Every file records its format version, and files of a newer version are refused. Errors never quote a
//! file's content, which may be secret. All calls block.

mod atomic;
pub mod bounded;
mod directory;
mod error;
mod lock;
pub mod reserve;
mod secret;
pub mod space;
mod versioned;

pub use atomic::{
    create_private_directory, edit, link_target, make_directory, read, remove, replace,
    replace_user_file,
};
pub use directory::DataDir;
pub use error::DiskError;
pub use secret::read_secret;
pub use space::{Space, space};
