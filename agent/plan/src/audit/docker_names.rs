//! Replaces the IDs in the path of a request to Docker with names. A task's name has its stack and its service.

/// Docker's clients abbreviate IDs to this length.
const SHORTEST_ID: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Container,
    Service,
}

/// An ID without a known name stays. The ID of an exec session tells a reader nothing, and the request that has
/// created the session names its container.
pub fn with_names(target: &str, name_of: impl Fn(Kind, &str) -> Option<String>) -> String {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let mut previous = "";
    let parts = path.split('/').map(|part| {
        let name = match std::mem::replace(&mut previous, part) {
            _ if part.len() < SHORTEST_ID => None,
            "containers" => name_of(Kind::Container, part),
            "services" => name_of(Kind::Service, part),
            "exec" => Some("*".to_owned()),
            _ => None,
        };
        name.unwrap_or_else(|| part.to_owned())
    });
    parts.collect::<Vec<_>>().join("/") + query
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_become_names() {
        let name_of = |kind, id: &str| match (kind, id) {
            (Kind::Container, "0123456789ab") => Some("shop_web.1.x".to_owned()),
            (Kind::Service, "serviceserviceid") => Some("shop_web".to_owned()),
            _ => None,
        };
        for (target, expected) in [
            (
                "/v1.47/containers/0123456789ab/exec",
                "/v1.47/containers/shop_web.1.x/exec",
            ),
            (
                "/services/serviceserviceid/update?version=3",
                "/services/shop_web/update?version=3",
            ),
            ("/exec/ba9876543210/start", "/exec/*/start"),
            ("/containers/ba9876543210", "/containers/ba9876543210"),
            ("/containers/create?name=a", "/containers/create?name=a"),
        ] {
            assert_eq!(with_names(target, name_of), expected);
        }
    }
}
