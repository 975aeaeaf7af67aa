//! Finds the services that a command line names. `project` is the stack of the current directory or of `-p`.

use swarmer_core::config::distance;

use super::Obstacle;
use crate::spec::Service;
use crate::spec::one_off::is_run;

const LIST_ALL: &str = "Run `swarmer ps` to list all services.";

pub fn name(service: &Service) -> &str {
    service.name()
}

pub fn stack(service: &Service) -> Option<&str> {
    service.spec().stack()
}

/// The name in the Compose file.
fn short_name(service: &Service) -> &str {
    let short =
        stack(service).and_then(|stack| name(service).strip_prefix(stack)?.strip_prefix('_'));
    short.unwrap_or(name(service))
}

/// The shortest name under which the operator can address the service.
pub fn display_name<'s>(service: &'s Service, project: Option<&str>) -> &'s str {
    if project.is_some() && stack(service) == project {
        short_name(service)
    } else {
        name(service)
    }
}

/// A short name never selects a service of another stack, even if only one stack has such a service.
pub fn one<'s>(
    services: &'s [Service],
    project: Option<&str>,
    wanted: &str,
) -> Result<&'s Service, Obstacle> {
    let in_project =
        |service: &&Service| stack(service) == project && display_name(service, project) == wanted;
    let found = services.iter().find(in_project);
    let found = found.or_else(|| services.iter().find(|service| name(service) == wanted));
    found.ok_or_else(|| unknown(services, project, wanted))
}

/// Each name is a service or a whole stack. Without names, the result is the project's services.
pub fn several<'s>(
    services: &'s [Service],
    project: Option<&str>,
    names: &[String],
) -> Result<Vec<&'s Service>, Obstacle> {
    let of_stack = |wanted: &str| -> Vec<&'s Service> {
        let all = services.iter();
        all.filter(|service| stack(service) == Some(wanted))
            .collect()
    };
    let mut found = Vec::new();
    for wanted in names {
        match (one(services, project, wanted), of_stack(wanted)) {
            (Ok(service), _) => found.push(service),
            (Err(obstacle), members) if members.is_empty() => return Err(obstacle),
            (Err(_), members) => found.extend(members),
        }
    }
    if names.is_empty() {
        let project = project.ok_or_else(|| {
            Obstacle::new(
                "no service was named, and this directory has no Compose file",
                format!("Name a service or a stack. {LIST_ALL}"),
            )
        })?;
        found = of_stack(project);
        if found.is_empty() {
            return Err(not_deployed(project));
        }
    }
    found.sort_by(|left, other| name(left).cmp(name(other)));
    found.dedup();
    Ok(found)
}

fn not_deployed(project: &str) -> Obstacle {
    Obstacle::new(
        format!("the stack {project} is not deployed"),
        "Run `swarmer up` to deploy it. If it has another name, add -p STACK: `swarmer stack ls` lists the stacks.",
    )
}

fn unknown(services: &[Service], project: Option<&str>, wanted: &str) -> Obstacle {
    let is_own = |service: &Service| project.is_some() && stack(service) == project;
    let scored = services.iter().filter(|service| !is_run(name(service)));
    let scored = scored.filter_map(|service| {
        let spellings = [name(service), short_name(service)].into_iter();
        let edits = spellings.map(|known| (distance(wanted, known), known.len()));
        let (edits, _) = edits
            .filter(|(edits, length)| *edits <= 1 + length / 5)
            .min()?;
        Some(((!is_own(service), edits), display_name(service, project)))
    });
    let scored: Vec<_> = scored.collect();
    let best = scored.iter().map(|(score, _)| *score).min();
    let nearest = scored.iter().filter(|(score, _)| Some(*score) == best);
    let mut nearest: Vec<&str> = nearest.map(|(_, name)| *name).collect();
    let own = services.iter().filter(|service| is_own(service));
    let mut own: Vec<&str> = own.map(short_name).collect();
    nearest.sort_unstable();
    own.sort_unstable();
    let problem = match project {
        Some(project) if own.is_empty() && nearest.is_empty() => return not_deployed(project),
        Some(project) if own.is_empty() => not_deployed(project).problem,
        Some(project) => format!("the stack {project} has no service {wanted:?}"),
        None => format!("there is no service {wanted:?}"),
    };
    let next = match (nearest.is_empty(), own.is_empty()) {
        (false, _) => format!("Did you mean {}?", nearest.join(" or ")),
        (true, false) => format!("Its services are {}.", own.join(", ")),
        (true, true) => LIST_ALL.to_owned(),
    };
    Obstacle::new(problem, next)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::labels::STACK_LABEL;

    #[test]
    fn names_select_services_and_typos_get_the_nearest_name() {
        let services = ["shop_web", "shop_db", "blog_db", "blog_cache", "web"].map(|name| {
            let stack = name.split_once('_').map(|(stack, _)| stack);
            Service(json!({ "Spec": { "Name": name, "Labels": { STACK_LABEL: stack } } }))
        });
        let shop = Some("shop");
        for (project, names, expected) in [
            (shop, "web", "shop_web"),
            (None, "web", "web"),
            (shop, "", "shop_db shop_web"),
            (shop, "blog_db db shop_db", "blog_db shop_db"),
            (None, "blog", "blog_cache blog_db"),
            (shop, "wbe", "Did you mean web?"),
            (shop, "cache", "Did you mean blog_cache?"),
            (None, "db", "Did you mean blog_db or shop_db?"),
            (None, "shop_wep", "Did you mean shop_web?"),
            (shop, "postgres", "Its services are db, web."),
            (None, "postgres", LIST_ALL),
            (Some("wiki"), "", not_deployed("wiki").next.as_str()),
            (Some("wiki"), "postgres", not_deployed("wiki").next.as_str()),
        ] {
            let wanted: Vec<String> = names.split_whitespace().map(str::to_owned).collect();
            let found = match several(&services, project, &wanted) {
                Ok(found) => found.into_iter().map(name).collect::<Vec<_>>().join(" "),
                Err(obstacle) => obstacle.next,
            };
            assert_eq!(found, expected, "{project:?} {names}");
        }
        assert!(several(&services, None, &[]).is_err());
    }
}
