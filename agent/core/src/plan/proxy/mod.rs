//! Decisions for the HTTPS reverse proxy: which host names are routed to which services, who may access them, and
//! which certificates they need. `agent/proxy` serves the requests, and `agent/node/src/proxy` sends it the
//! configuration that is computed here.

mod certificates;
mod labels;
mod names;
mod outlook;
mod protocol;
mod setting;
mod sites;
mod sync;
mod tasks;
mod traefik;

pub use certificates::{
    ACCOUNTS, BY_HAND, CERTIFICATES, CHALLENGES, Certificate, Due, covers, due, is_by_hand,
    is_replaced, key_context, outdated, renewal, wanted,
};
pub use labels::{CREATED, REPLICAS, is_ours, network};
pub use names::{DOMAIN, Place, Zones};
pub use outlook::Outlook;
pub use protocol::{AgentMessage, Answers, Credentials, Keys, PORT, Peer, ProxyMessage, Trouble};
pub use setting::{CLUSTER, SETTING, Setting};
pub use sites::{Login, Problem, Site, Sites, find, sites};
pub use sync::{Ask, News};
pub use tasks::{Task, instances};
pub use traefik::{file as traefik_file, is_rule, of_traefik};
