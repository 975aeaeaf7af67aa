//! A fake of EC2's API for discovery, which can hang or refuse.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;

use super::wire::{self, Answer};

#[derive(Clone, Debug)]
pub enum Behavior {
    /// Running instances with these addresses, whatever the tags.
    Answers(Vec<IpAddr>),
    /// This status, code and message.
    Refuses(u16, &'static str, &'static str),
    /// It accepts the request and never answers.
    Hangs,
}

#[derive(Debug)]
pub struct Ec2 {
    address: SocketAddr,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug)]
struct Shared {
    behavior: Behavior,
    asked: Vec<String>,
}

impl Ec2 {
    /// The secret in [`Ec2::source`], which must not appear in any log.
    pub const SECRET: &str = "s3cret-of-an-access-key";

    pub fn start(behavior: Behavior) -> Result<Self> {
        let asked = Vec::new();
        let shared = Arc::new(Mutex::new(Shared { behavior, asked }));
        let answering = Arc::clone(&shared);
        let address = wire::serve(move |request| {
            let mut shared = lock(&answering);
            shared.asked.push(request.body);
            answer(&shared.behavior)
        })?;
        Ok(Self { address, shared })
    }

    /// The entry of `join` for it.
    pub fn source(&self) -> String {
        let at = self.address;
        let secret = Self::SECRET;
        format!(
            "provider=aws tag_key=swarmer tag_value=test-dev region=eu-west-1 endpoint=http://{at} access_key_id=AKIATEST secret_access_key={secret}"
        )
    }

    /// Changes how it behaves from now on.
    pub fn set(&self, behavior: Behavior) {
        lock(&self.shared).behavior = behavior;
    }

    /// The bodies of all requests so far.
    pub fn requests(&self) -> Vec<String> {
        lock(&self.shared).asked.clone()
    }
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn answer(behavior: &Behavior) -> Answer {
    match behavior {
        Behavior::Answers(addresses) => Some((200, instances(addresses))),
        Behavior::Refuses(status, code, message) => Some((*status, super::refusal(code, message))),
        Behavior::Hangs => None,
    }
}

fn instances(addresses: &[IpAddr]) -> String {
    let items = addresses.iter().enumerate().map(|(number, address)| {
        let address = address.to_string();
        super::instance_item(&format!("i-{number:017x}"), "running", &address)
    });
    super::describe_instances(&items.collect::<String>())
}
