mod answers;
mod cache;
mod messages;
mod nodes;
mod server;
mod upstream;
mod world;
