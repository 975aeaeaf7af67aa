//! Release 0.2.0 added the deploy history, the proxy, pinned volumes and rolling upgrades.

mod generate;
pub(crate) mod stored_data;

use super::fixture::Fixture;

const FIXTURE: Fixture = Fixture {
    version: "0.2.0",
    directories: &["lib/docker/swarmer-volumes", "lib/docker/volumes/shop_db"],
    shares: &[],
    files: &["acme-root.pem", "own.pem"],
};
/// The content of the volume `shop_db` on the server.
const VOLUME: &str = "/var/lib/docker/volumes/shop_db/_data";
