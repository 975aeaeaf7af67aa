//! The long tests of `swarmer up`.

mod example;
mod shop;
