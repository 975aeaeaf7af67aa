//! The secrets that a stack has had in any deploy of its history, which its old output may quote (safety.md, T11).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use swarmer_plan::spec::mask::Secrets;

use super::Deploys;

/// By stack, with the digest of the newest deploy that they include. Reading them decrypts the whole history.
pub(super) type KnownSecrets = Mutex<BTreeMap<String, (String, Arc<Secrets>)>>;

impl Deploys {
    /// A deploy whose definition no server has is left out.
    pub(crate) async fn secrets(&self, stack: &str) -> Arc<Secrets> {
        let (history, _) = self.history(stack).unwrap_or_default();
        let Some(newest) = history.deploys.last() else {
            self.known_secrets.lock().remove(stack);
            return Arc::default();
        };
        if let Some((digest, secrets)) = self.known_secrets.lock().get(stack)
            && *digest == newest.content
        {
            return Arc::clone(secrets);
        }
        let mut secrets = Secrets::default();
        let mut is_complete = true;
        for deploy in &history.deploys {
            match self.content(deploy).await {
                Ok(content) => secrets.add_stack(&content.into_whole().stack),
                Err(_) => is_complete = false,
            }
        }
        let secrets = Arc::new(secrets);
        if is_complete {
            let known = (newest.content.clone(), Arc::clone(&secrets));
            self.known_secrets.lock().insert(stack.to_owned(), known);
        }
        secrets
    }
}
