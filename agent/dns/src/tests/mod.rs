mod answers;
mod cache;
mod messages;
mod nodes;
mod public;
mod server;
mod upstream;
mod world;
