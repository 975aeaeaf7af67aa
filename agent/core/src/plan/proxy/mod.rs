//! The way in from outside: which names lead to which services, who may use them, and which certificates
//! they need. `agent/proxy` serves the requests, `node/proxy` tells it what is decided here.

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
