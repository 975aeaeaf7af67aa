//! The long tests of deploys.

mod result_faults;
