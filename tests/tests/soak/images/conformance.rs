//! The long tests that belong to [`crate::cluster::images::conformance`].

use anyhow::Result;

use crate::cluster::images::conformance::conforms;

#[test]
#[ignore = "a worker passes the same requests on to a server: make soak"]
fn a_server_s_registry_conforms_to_the_oci_distribution_specification() -> Result<()> {
    conforms("s2")
}
