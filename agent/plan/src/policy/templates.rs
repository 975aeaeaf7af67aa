//! The rules for a deployer's environment templates, which an operator's `env set` or rollback renders later.

use std::collections::{BTreeMap, BTreeSet};

use super::Policy;
use super::resources::uses;
use crate::spec::Spec;
use crate::spec::environment::TemplateAuthor;
use crate::spec::stack::Stack;

impl Policy<'_> {
    /// The services whose environment a deployer's input must not decide. An operator's own stack has none.
    pub fn protected_in(&self, stack: &Stack) -> BTreeSet<String> {
        if stack.template_author == TemplateAuthor::Operator {
            return BTreeSet::new();
        }
        let services = stack.services.iter();
        let protected =
            services.filter(|(name, spec)| self.reason_to_protect(name, spec).is_some());
        protected.map(|(name, _)| name.clone()).collect()
    }

    /// Gives each protected service the last template that an operator has deployed, or else freezes its own.
    /// `earlier` has what the stack's deploys have written, the newest first.
    pub fn secure_templates(&self, stack: &mut Stack, earlier: &[Stack]) {
        for template in stack.environments.values_mut() {
            template.is_frozen = false;
        }
        for name in self.protected_in(stack) {
            let is_trusted = |source: &&Stack| match source.template_author {
                TemplateAuthor::Unknown => false,
                TemplateAuthor::Deployer => self.protected_in(source).contains(&name),
                TemplateAuthor::Operator => source.services.contains_key(&name),
            };
            let source = earlier.iter().find(is_trusted);
            let trusted = source.and_then(|source| source.environments.get(&name));
            let template = stack.environments.entry(name).or_default();
            match trusted.filter(|trusted| !trusted.is_frozen) {
                Some(trusted) => template.clone_from(trusted),
                None => template.is_frozen = true,
            }
        }
        stack.template_author = TemplateAuthor::Deployer;
    }

    /// Refuses what a deployer's templates have added to the services since `before`, such as another stack's
    /// `SERVICE_NAME`. An operator's deploy would grant it.
    pub fn check_rendered(
        &self,
        before: &BTreeMap<String, Spec>,
        stack: &Stack,
    ) -> Result<(), String> {
        if stack.template_author == TemplateAuthor::Operator {
            return Ok(());
        }
        let protected = self.protected_in(stack);
        for (name, spec) in &stack.services {
            let known = before.get(name).map_or_default(uses);
            let added = &uses(spec) - &known;
            let problem = added.iter().find_map(|used| self.problem(name, used));
            if let Some(why) = problem
                && !protected.contains(name)
            {
                return Err(format!(
                    "a deployer may have written the environment of service {name}, and with the stored variables that service {why}. Check the Compose file, and deploy it with `swarmer up`"
                ));
            }
        }
        Ok(())
    }
}
