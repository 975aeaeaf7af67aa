//! Tests of decisions on a state that commands have built.

mod failures;
mod queries;
mod records;
mod returning;
